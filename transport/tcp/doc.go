// Package tcp carries Raft RPCs over TCP, in the wire format of hashicorp/raft's own
// network transport, and admits only peers that complete a handshake.
//
// Before any Raft traffic, both ends state their cluster and node id, and the dialer
// states which node it wants (see handshake.go for the frames). The wrong node, a node of
// another cluster or protocol version, and anything that is not a keyval node are refused
// at that point, within a deadline and with bounded memory; Raft never sees them. Empty
// ids are not compared. With [rafttransport.Config.TLS], the handshake itself runs over TLS
// 1.3.
//
// Without TLS, all data after the handshake has checksums, in tunnels too. Damage in transit is logged
// and ends the connection, so Raft sends its request again.
//
// An extra frame type lets a node ask a peer for its id and HTTP address, with the same
// encryption and admission. The same request can open a tunnel, which hands the connection to the programs at both
// ends: see [rafttransport.Tunneler].
//
// A voter keeps four unused connections to each member: see [rafttransport.Preconnector]. Host names are
// dialed with package resolve, which remembers their addresses. If a request to a member gets no response, a
// new connection is tried, and replaces the old one if the member answers only there.
//
// [OpenOn] runs the transport on a listener and a dialer of the program, for a port that Raft
// shares with other protocols.
//
// A peer reports how much of a snapshot or a large request has arrived. The sender keeps only
// as much in flight as the link carries, so that heartbeats and other members do not wait behind
// it.
//
// [rafttransport.Config.Arg] accepts these optional, comma-separated settings:
//
//	pool=N       idle connections kept for each peer, besides one for heartbeats; default 3
//	timeout=DUR  how long a peer may neither answer nor read on; default 10s, and up to
//	             three times that during a snapshot
//	inflight=N   requests in one pipeline before the sender waits; by default 2, and up
//	             to 64 more where the round trip calls for them
//	message=SIZE the largest request accepted, not counting any snapshot that follows
//	             it; default 1GiB. A follower that rejects a request cannot catch up.
//
// All nodes of a cluster should use the same options, although nothing breaks while they
// differ.
package tcp
