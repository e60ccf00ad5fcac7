// Command kubernetes measures keyval and etcd as the store of Kubernetes.
//
//	kubernetes control-plane  a real control plane creates nodes and pods
//	kubernetes pods           one member stores and updates large pods
//	kubernetes flood          other writes while one prefix sends five times the capacity
//
// Unless noted, a store has three members. They start with the same etcd flags and serve etcd's
// client. The stores take turns, each turn on a new cluster. The command prints each turn
// in Go's benchmark format, and then a Markdown table of the medians.
package main
