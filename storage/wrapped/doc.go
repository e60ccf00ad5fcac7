// Package wrapped opens a Raft log store with its middleware: a guard, a stall detector
// and, when another store is being evaluated, a shadow. [Open] is the only place that
// stacks them; a node adds three more wrappers between Raft and these. From Raft down to
// the disk, the order is:
//
//   - The guard (package guard) comes first. It changes what is stored, so every layer
//     below it sees the same data.
//   - The stall detector (package stall) is below the guard, where each call is a single
//     engine call. When one hangs, the guard sees the detector's error as a failed write
//     and stops all further writes. It also times the guard's own writes. The same
//     wrapper reports latencies.
//   - The shadow (package shadow) is next to the store. Its candidate receives exactly
//     what the store receives, and both latencies measure the engines alone.
//   - The check of the store's files is below the stall detector, because it can hang too.
//
// It imports no engine, so it works with any [logstore.Opener].
package wrapped
