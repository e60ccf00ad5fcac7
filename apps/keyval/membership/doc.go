// Package membership handles a node's membership requests to its cluster over HTTP. A [Client]
// finds the cluster and asks for admission, and a [Keeper] maintains the membership while the node
// runs.
package membership
