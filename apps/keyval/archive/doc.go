// Package archive implements the continuous backup. [Run] copies a cluster's committed log entries to
// a [Store], and an [Archive] replays them on top of a backup, the base. The package is importable so
// that the simulation can run it.
//
// # Layout
//
//	CLUSTER/RUN[.PARENT.INDEX]/INDEX_REVISION_TIME_RECIPIENTS_CRC.base
//	CLUSTER/RUN[.PARENT.INDEX]/AFTER_LAST_REVISION_FIRSTTIME_LASTTIME_UNTIL_HASH.log
//
// A .log object is a segment of the log. One that ends with a purge is named .purge instead. Names
// suffice to plan a restore, to resume and to prune, so the archiver needs no private key.
//
// Objects are never changed, merged or locked. Each start of the archiver is a run with a folder of its
// own, so two writers cannot collide. A run continues a parent after INDEX if the cluster still has that
// entry with the same hash. A chain of runs is a timeline.
//
// # Invariants
//
//   - A run stores its segments in order, so a crash leaves no hole.
//   - A base is stored only after the segments up to its index, so it belongs to their history.
//   - Pruning deletes only what precedes a base that it has seen, so an incomplete listing makes it
//     delete less.
//   - Within a segment, the clock never goes back by more than [fsm.ClockTolerance].
package archive
