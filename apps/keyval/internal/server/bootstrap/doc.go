// Package bootstrap lets nodes that start together, in any order, form exactly one cluster.
//
// Each node knows the others' addresses and how many there are, and polls all of them. If one
// belongs to a cluster, the node joins it. Once all answer and none has a cluster, the node with
// the smallest ID bids for the others' promises. Each promises to join that cluster and no other, and writes
// the promise to disk before it answers. With all promises the bidder founds the cluster, and the
// others join it in the usual way.
//
// Two rules prevent a second cluster. A node is bound to one bid at a time, and only the bidder
// can release it, so two clusters would need twice the expected number of nodes. And a node that
// restarts with an empty directory finds at least one other node either in the cluster or
// unreachable, so it founds none.
//
// Promises choose the founder, not each node's own view, because a name may resolve differently on
// each node. The cluster id names its founder, so a node knows which node can release its promise.
//
// With etcd's flags, a node knows only the others' Raft addresses, and asks there for the HTTP
// address. The transport cannot open without a cluster id, so package server answers with a
// temporary one until then.
//
// Nodes that replace the members of an etcd cluster have [Data]. The one with the newest data then
// takes the place of the smallest ID, and they join no cluster but its own. It founds none if its keys
// were not those of the others at their checkpoints.
//
// The package does no I/O: the caller sends the greetings and stores the promise.
package bootstrap
