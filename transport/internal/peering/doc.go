// Package peering has what the transports share about the other end of a connection: its address, its
// identity and certificate, whether it is present, and what to say if it is no node.
package peering
