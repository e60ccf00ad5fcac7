// Package server runs a node. [Flags] build its [Config]. [Serve] opens the ports, the data
// directory, the log store and the transport, ordered so that a mistake costs least, finds the
// cluster, and closes everything again on shutdown. Package identity decides whether the node may serve,
// and as which member. Listeners, certificates and their checks are in package ports.
//
// # Graceful shutdown
//
// Shutdown reverses startup, with a timeout for each step:
//
//  1. A leader transfers leadership and waits for the election. Commands already proposed are
//     answered first; later ones wait and go to the new leader.
//  2. The node stops accepting requests and finishes those in flight. Watches end and notify their
//     clients.
//  3. Raft, the transport, the log store and the data directory are closed.
package server
