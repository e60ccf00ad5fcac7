// Package unixsock carries Raft RPCs between nodes on one machine, over Unix
// sockets. An address is the path of a socket, which only its owner may connect to.
//
// Each request uses its own connection. That is cheap on one machine and keeps the rest
// simple: no request waits behind another, no state carries over between requests, and a
// deadline affects exactly one. Both ends use gob:
//
//	caller    the magic, and a hello: who it is, whom it wants, what it will ask
//	called    a verdict: go on, or why not
//	caller    the request, and behind an InstallSnapshot the snapshot
//	called    a verdict: Raft's error, if it has one; else the answer
//
// The transport reports that it has no pipelines, so Raft waits for each response before
// it sends more entries.
package unixsock
