// Package inflight finds out from the log what became of a write whose response was lost, so that a
// node can answer it, or send it again without applying it twice.
//
// Each attempt is bound to one term. A leader's own entry has a term and an index. A forwarded write
// gets a [Tag] with the leader's term, and the state machine rejects it in an entry of any other.
// Terms never decrease along the log, so a node that applies every entry learns one of two things:
//
//   - It applies the attempt, and has the same result as the leader.
//   - It applies an entry of a later term first. The attempt can then never take effect.
//
// A snapshot skips entries, so it makes the outcome of all open attempts unknown. Nothing is stored:
// an attempt ends with its call, and calls end with the process.
//
// A follower gets the result in the same way if the leader's answer would take too much memory.
//
// A leader may propose a rejected command again with the same tag, for example after it has raised a
// limit. A rejection changes nothing, so it leaves the attempt open.
package inflight
