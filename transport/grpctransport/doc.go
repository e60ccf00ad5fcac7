// Package grpctransport carries Raft RPCs over gRPC. It is one service, defined in
// raftpb/raft.proto, over plain HTTP/2, so nodes can be connected through a proxy or a
// service mesh.
//
// Every call names the caller's cluster and node and the intended recipient, and is
// either answered by that node or refused. A connection that carries no calls is closed.
// With [rafttransport.Config.TLS], all traffic uses TLS 1.3.
//
// Every message has a checksum. Damage in transit is logged and fails the call, so Raft sends its
// request again. So does a message without one.
//
// Nodes are identified with every call because a proxy opens its own connections. Each
// peer gets two connections: on one, heartbeats would queue behind a snapshot in the
// socket buffer of a slow link.
//
// A voter keeps both open to each member: see [rafttransport.Preconnector]. Host names are dialed with
// package resolve, which remembers their addresses. If a request to a member gets no response, a
// new connection is tried, and replaces the old one if the member answers only there.
//
// A peer reports how much of a snapshot or a large request has arrived. The sender keeps only
// as much in flight as the link carries, so that heartbeats and other members do not wait behind
// it.
//
// [rafttransport.Config.Arg] accepts these optional, comma-separated settings:
//
//	timeout=DUR  how long a peer may neither answer nor read on; default 10s, and up to
//	             three times that during a snapshot
//	inflight=N   requests in one pipeline before the sender waits; by default 2, and up
//	             to 64 more where the round trip calls for them
//	message=SIZE the largest request accepted, not counting any snapshot that follows
//	             it; default 1GiB. A follower that rejects a request cannot catch up.
//
// All nodes of a cluster should use the same options, although nothing breaks while they
// differ.
package grpctransport
