// Package check verifies a history of client operations: that the calls are linearizable,
// and that the cluster kept its other guarantees.
//
// A [History] records what clients observed: calls with their results and times, watch
// events, lease renewals and node checksums. It does not refer to a cluster, so it can
// come from nodes in virtual time or from real processes. [History.Check] reports the
// violations in it.
//
// Every written value must be unique, so that a write that was applied twice can be
// distinguished from two writes. A value may start with a number followed by '#': see
// [History.Sum] and [History.Lock].
//
// Two kinds of check complement each other. Porcupine (github.com/anishathalye/porcupine)
// searches for a linearization of the calls on each key and does not trust revisions. The
// change log that the watches reported gives the state at every revision, and each
// response names its revision. So every read, however stale, has exactly one correct
// result, and revisions must follow real-time order.
package check
