// Package kubernetes holds keyval to what an API server of Kubernetes needs: its tests store objects
// through the code with which one does, while leaders are killed, and run a real control plane while
// nodes are killed and cut off.
package kubernetes
