// Package kubernetes tests keyval as the store of a Kubernetes API server. Its tests store
// objects through the API server's storage code while leaders are killed, and run a real
// control plane while nodes are killed and partitioned. Others let kubeadm add and replace
// members, restore a backup, and move a control plane from etcd and back.
package kubernetes
