// Package node wires hashicorp/raft to keyval's state machine: proposals,
// reads, membership, leadership, shutdown.
//
// A node is given its log store, snapshot store and transport, and does not know their
// implementations. It deals only with Raft: HTTP, files and flags belong to other packages.
package node
