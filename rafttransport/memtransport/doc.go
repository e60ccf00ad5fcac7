// Package memtransport carries Raft RPCs between nodes in one process, over a [Network]
// into which a test can inject faults at run time: messages can be dropped, delayed,
// duplicated or reordered, and links can be slowed or cut in one or both directions.
//
//	net := &memtransport.Network{Seed: 7}
//	a, err := net.Open(rafttransport.Config{ID: "a", Bind: "a"})
//	...
//	net.SetLink("a", memtransport.Any, memtransport.Link{Drop: 0.1, Duplicate: 0.1})
//	net.Partition("a", "b")
//	net.Heal()
//
// A request and its response are separate messages, and faults affect both: a request
// whose response is lost was still executed. A sent message arrives when it is due, even
// if its sender has since timed out or closed, or the receiver was reopened at the same
// address. Its contents are copied at both ends.
//
// Every message takes at least [MinLatency]. This lets a cluster run in a
// testing/synctest bubble, where an hour takes seconds; without latency, nodes that
// respond to each other would keep the bubble's clock from advancing. Open the network
// inside the bubble, and close all transports before it ends.
//
// The same seed yields the same faults for the nth message of each link. It does not make
// runs identical, because goroutine scheduling decides which message that is. To
// investigate a failure, record it with [Network.Trace] and rerun its seed many times.
//
// [rafttransport.Config.Arg] accepts one option, timeout=DURATION: how long a peer may
// take to respond, 500ms by default. A snapshot gets that long per 256 KiB. The default
// is short because lost messages are never retransmitted.
package memtransport
