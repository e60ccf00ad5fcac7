// Package stall reports a log store whose disk hangs, and stops its node if that lasts.
//
// hashicorp/raft has no timeout for log store writes. Its main loop blocks while
// heartbeats continue from other goroutines. So a leader whose disk neither works nor
// fails keeps its followers but completes no writes for as long as the disk hangs
// (hashicorp/raft#503). [Wrap] times every call to a store with one shared timer, and
// needs no support from Raft. [WrapWith] can also report the latency of each call.
//
// # When a call hangs
//
// [Detector.Err] reports a call that is slow. If it returns in time, the store continues as
// if nothing had happened.
//
// A call counts as hung once it has run for the timeout (plus at most one eighth of it).
// Three things then happen in order: the store is poisoned, so that no current or future
// call succeeds; onFail is called once with an [Error]; and only then may the hung call
// return, if the disk ever lets it. Its data may reach the disk then or later. That is
// safe, because the write was not acknowledged and Raft handles unacknowledged entries as
// it does after a crash. onFail is responsible for ending the process, and must not wait
// for Raft or the store.
//
// Reads are timed too, because they also block Raft's main loop. So is DeleteRange, whose
// duration depends on the engine; the timeout must exceed the longest healthy call.
//
// # What does not count
//
// Time during which the process is not running does not count: it may be stopped, or the
// machine suspended, in the middle of a write. So the [Detector] counts its own ticks,
// at least eight for the timeout. Open and Close are not timed: the node cannot be leader
// yet during Open, and the caller of Close sets its own deadline.
//
// While the store's Scrub runs, calls may take up to 60 times as long, because they wait for
// it on a healthy disk. That never extends the limit beyond 15 minutes.
//
// A hung call is not abandoned. That would take a goroutine per call, and leave the engine
// reading entries that Raft may have released.
package stall
