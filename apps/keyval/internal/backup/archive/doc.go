// Package archive implements the continuous backup. [Run] copies a cluster's committed log entries to
// a [Store], and an [Archive] replays them on top of a backup, the base. The package is importable so
// that the simulation can run it.
//
// # Layout
//
//	CLUSTER/RUN_NUMBER[.PARENT.INDEX]/INDEX_REVISION_TIME_RECIPIENTS_CRC.base
//	CLUSTER/RUN_NUMBER[.PARENT.INDEX]/AFTER_LAST_REVISION_FIRSTTIME_LASTTIME_UNTIL_HASH.log
//	CLUSTER/RUN_NUMBER[.PARENT.INDEX]/0-KIND_VALUES.note
//
// A .log object is a segment of the log. One that ends with a purge is named .purge instead. Names
// suffice to plan a restore, to resume and to prune, so the archiver needs no private key.
//
// Objects are never changed, merged or locked. Each start of the archiver is a run with folders of its
// own, so two writers cannot collide. It begins a folder for each base. A folder continues a parent after
// INDEX if the cluster still has that entry with the same hash. A chain of folders is a timeline.
//
// # Losses
//
// Notes are empty objects. They record the archiver's settings, the periods that could be restored, and
// those that were given up on purpose. A period is lost if the notes, the cluster's last report or the
// running archiver know of it, and it is neither listed, given up nor expired. That is computed from each
// listing, so a loss ends when its objects return.
//
// # Histories
//
// Rolled-back disks and clones keep the cluster's id, and a rebuild changes it. So each survey and each
// verification compares the ends of the other timelines with the running cluster. An end is the cluster's own if
// its log has that entry. If the log begins later, the names decide, and then the times of the revisions in a
// backup. A backup also shows whether a restore or a recovery has continued from that end.
//
// A segment names no revision if it ends within a response, or while the archiver catches up. The comparison then
// uses the last named revision with its own time, and the time of the end. What these do not disprove is a gap,
// unless a verification, which replays the segments, shows otherwise.
//
// An end that the cluster lacks is reported, and stops all automatic pruning until a note settles it. The
// archiver also notes it as foreign, so that a reader without a cluster does not take a fork for a gap. A cluster
// that shares no past with the running one, and was archived at the same time, is noted as a neighbor and ignored,
// until one of them restores the other's backup.
//
// # Invariants
//
//   - A run stores its segments in order, so a crash leaves no hole.
//   - A base is stored only after the segments up to its index, so it belongs to their history.
//   - Pruning deletes only what precedes a base that it has seen, so an incomplete listing makes it
//     delete less.
//   - Within a segment, the clock never goes back by more than [fsm.ClockTolerance], and never leaps.
package archive
