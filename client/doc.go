// Package client is the Go client for keyval. It depends only on the standard library.
//
// A [Client] is created with the addresses of some of the cluster's nodes. It sends reads to
// them round-robin and writes to the leader, and fails over when a node is down. Its retries
// are safe: each write carries an idempotency key, so the cluster applies it once however
// often it arrives. The cluster remembers only recent writes. If it may have forgotten a write
// by the time of a retry, it does not apply the write again, and the call returns
// [ErrUnknownOutcome].
//
// A client with several endpoints does not wait for a timeout when a node freezes. It pings a node
// that is silent, and moves its calls and watches as soon as another node leads.
//
// Concurrent and recurring calls are multiplexed over one connection per node. For throughput, share
// one client among goroutines and let them read and write concurrently.
//
// Every response carries the revision of the store that it reflects. A read sees every write that
// was acknowledged before it, whichever node answers: see [ReadOption].
//
// A client's state belongs to one cluster. If a different cluster answers at the same address,
// or the cluster was restored to an older state, the client resets that state automatically. A
// call that depends on the old cluster, such as a write with [IfUnchanged], fails with
// [ErrReplaced].
//
// If the cluster requires authentication, set credentials in [Options], or use [ReadLogin] to
// reuse those of the command line.
//
// A [Lease] ties keys to the lifetime of their writer. Package recipes builds locks and
// elections on leases.
package client
