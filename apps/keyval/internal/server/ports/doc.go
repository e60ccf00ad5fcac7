// Package ports secures a node's two ports, for Raft and for HTTP. It holds the node's listeners and
// certificates, checks those of its peers, and rotates the cluster's CA. Package server opens a
// [Security], and calls its methods in the order of security.go.
//
// # Modes
//
// A node is in one of three modes, which implement the interface mode:
//
//   - plaintext: it has no certificates.
//   - files: the operator provides certificates for one port or both. This lasts until the node stops.
//   - clusterCA: the cluster issues the certificates, by the rules of package authority.
//
// # The peer port
//
// Nodes normally send their HTTP requests to each other's HTTP ports, where only a certificate can tell
// them from clients. With [Config.PeerPort] they send them through Raft's port instead, unless the mode
// is clusterCA: see peerport.go.
//
// # Steps
//
// A running cluster moves between plaintext and its own CA in replicated steps. Nodes at adjacent
// steps can communicate. The pure function next decides what a node does, and steps.advance does it.
//
//	step      mode       accepts  dials
//	off       plaintext  plain    plain
//	accepted  clusterCA  both     plain
//	sent      clusterCA  both     TLS
//	required  clusterCA  TLS      TLS
package ports
