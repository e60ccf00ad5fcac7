// Package cluster runs a whole cluster in one process to show Raft at work: real nodes from
// core/node, on an in-memory network and disks into which the user can inject faults.
// Everything that happens is recorded.
//
// The nodes are unaware of the demo. The recording uses only what a node exposes anyway: its
// network trace, its log store calls and its status.
package cluster
