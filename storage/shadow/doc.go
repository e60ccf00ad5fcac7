// Package shadow evaluates a log store in production without trusting it. A candidate
// store receives every write made to the primary store, and every read is compared.
//
// The candidate never serves a call and cannot affect its result. One goroutine drives it
// from a bounded queue: each call returns the primary's result as soon as the primary
// returns, and queued work is lost if the process dies. So durability depends only on the
// primary. So does latency, apart from copying each write and contention on a shared
// disk. The candidate is disabled permanently, with a logged and reported reason, when it
// returns an error, panics, takes longer than Options.Timeout for a call, or overflows
// the queue. The package cannot protect against a candidate that exits the process or
// panics on one of its own goroutines, as pebble does when it cannot write.
//
// # What is compared
//
// The candidate starts empty and does not receive the primary's existing data, because
// copying a long log would load a disk that both may share. Only newer data is compared:
// entries from the first index written since the start, keys written since then, and the
// absence of whatever the primary lacks. The whole log is compared once the primary's
// head has been truncated past that point, as happens after snapshots. The candidate
// starts over each time the primary is opened. To test what a store retains across
// restarts and power loss, use the conformance kit.
//
// A read is compared with the candidate at the same point in the write order. A read that
// overlapped a write may have seen either state, so it is counted as skipped. So are
// reads made while the queue is half full.
//
// # Why a queue, and why start empty
//
// Synchronous writes would need a timeout, and a healthy disk exceeds any timeout short
// enough to be harmless. To reuse its data from an earlier run, the candidate would have
// to tell lost writes from those still queued at a crash, and so sync a mark of its own,
// possibly on the primary's disk.
//
// # Scrubbing
//
// The store's Scrub reaches only the primary, because it would otherwise wait for the
// candidate. [Shadow.Scrub] is for the candidate.
//
// # Gaps
//
// After installing a snapshot, Raft leaves a gap in the log, unless the store is
// monotonic, in which case it empties the log first. Raft sees only the primary's
// IsMonotonic. If the candidate is monotonic and the primary is not, the candidate's log
// is emptied at a gap, as Raft would have done, and compared from there on.
package shadow
