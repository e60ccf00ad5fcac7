// Package membership handles a node's membership requests to its cluster over HTTP. A [Client]
// finds the cluster and asks for admission, and a [Keeper] maintains the membership while the node
// runs.
//
// Each request uses a new connection, because a name may resolve to the wrong node for a while
// after a move. Package core/node describes the leader's side.
package membership
