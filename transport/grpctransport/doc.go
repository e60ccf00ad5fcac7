// Package grpctransport carries Raft RPCs over gRPC. It is one service, defined in
// raftpb/raft.proto, over plain HTTP/2, so nodes can be connected through a proxy or a
// service mesh.
//
// Every call names the caller's cluster and node and the intended recipient, and is
// either answered by that node or refused. A connection that carries no calls is closed.
// With [transport.Config.TLS], all traffic uses TLS 1.3.
//
// Nodes are identified with every call because a proxy opens its own connections. Each
// peer gets two connections: on one, heartbeats would queue behind a snapshot in the
// socket buffer of a slow link.
//
// [transport.Config.Arg] accepts these optional, comma-separated settings:
//
//	timeout=DUR  how long a peer may take to answer; default 10s
//	inflight=N   requests in one pipeline before the sender waits; default 2
//	message=SIZE the largest request accepted, not counting any snapshot that follows
//	             it; default 1GiB. Raft sends up to 64 entries per request, and a
//	             follower that rejects such a request cannot catch up.
//
// All nodes of a cluster should use the same options, although nothing breaks while they
// differ.
package grpctransport
