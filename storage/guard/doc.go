// Package guard is production middleware for a Raft log store. It adds atomic votes,
// fail-stop on the first write error, checksums, and a high-water mark that distinguishes
// lost acknowledged entries from entries that were never written. [Opener] adds all four
// to a store on disk; [Wrap] adds the first two to a store in memory.
//
// # The vote
//
// hashicorp/raft saves a vote in two writes: the term, then the candidate. A crash
// between them leaves the new term paired with the old candidate, which Raft treats as a
// vote it has cast. If the old candidate requests a vote in the new term, Raft grants it
// without comparing logs, and an acknowledged entry can be lost (hashicorp/raft#661).
// The guard buffers the term until the candidate arrives and writes both as one value
// under one key, so a crash leaves either the old pair or the new one.
//
// As a result, LastVoteTerm becomes durable only once LastVoteCand is set, which Raft
// does before it responds. Both keys are read from the pair. CurrentTerm is stored in the
// same checksummed format. Values that an unguarded store saved under Raft's own keys are
// imported when the guard is enabled.
//
// # Fail-stop
//
// After a failed write the state of the disk is unknown, and a retried sync may succeed
// even though pages were lost. Raft continues after such an error with an incorrect view
// of its log. The guard reports the first write error through OnFail before returning it.
// From then on no write reaches the store: each returns an error that wraps the first.
// Reads still work. OnFail is responsible for ending the process. An entry that is damaged
// or cannot be read, or a failure to write the mark, counts as a failed write.
//
// # The checksum
//
// Each entry is stored as a copy whose Extensions end in a CRC-32C of all its fields.
// Unless the store is one of keyval's, they also hold AppendedAt, which a store may round
// or drop. That takes up to 22 bytes, which count toward a store's limit for an entry.
// GetLog verifies and strips all that. A mismatch is an error that names the index.
// It is never raft.ErrLogNotFound, which Raft would interpret as an entry compacted after
// a snapshot. Opening a store for writing reads every entry after the newest snapshot, so
// that damage is found before the node starts; Raft itself would panic on it. Entries
// covered by a snapshot are needed only by lagging followers and are verified when read.
// The index of a damaged entry is recorded, and the store does not open again until that
// entry is intact.
//
// The mark records which indexes must be present with a checksum: all those since the
// guard was enabled, except for the gaps Raft left when it installed a snapshot. This
// allows the guard to be enabled on an existing store, and it detects entries missing
// from the middle of the log. If an entry needs no checksum but has a valid one, the
// checksum is stripped as usual.
//
// A store that panics while it is being opened and verified, as bbolt does on a damaged
// page, is also reported as damaged. The guard cannot recover a panic on one of the store's
// own goroutines, which ends the process. bbolt rebuilds its freelist on such a goroutine,
// so packages boltstore and walstore validate their bbolt files before opening them.
//
// # The high-water mark
//
// A crash may tear off an unacknowledged tail of the log, and every store tolerates that.
// But a store whose last file or block is damaged mistakes acknowledged entries for such
// a tail, and losing them breaks Raft's durability guarantee. So the guard records the
// first and last acknowledged index in a separate file ([FileName]) and refuses to open a
// store that lacks any entry between them. It also records the term of the last entry,
// because a store that loses its latest writes may still hold entries that were since
// replaced. Finally it records the latest term and vote, because a node that forgets
// either may vote twice in one term.
//
// Syncing the mark on every append would double the cost of an append. With [On] it is
// written in the background, 50 ms after the first append that it lacks, and so at most
// every 50 ms. No append is acknowledged while the mark lacks an entry acknowledged
// 100 ms earlier. This leaves a window: entries acknowledged in the last 100 ms before a
// crash can be lost undetected. If a sync takes over 50 ms, the window is two syncs: the
// write of the mark that is in progress, and the next one.
//
// There is no such window with [Strict], nor for terms and votes, which reach the mark
// before they are acknowledged. The mark is updated durably before any truncation, so it
// never expects more than the log holds. Its own file keeps it from blocking the store's
// writes. In BenchmarkGuardedAppend of package storage, the median append takes 0.99 to
// 1.02 times as long as without the guard, and 1.7 to 2.1 times with Strict.
//
// The file holds two checksummed records, written alternately. If the newer one is
// damaged, as after a crash during a write, the older one is used, and the mark may lag
// by one more write. A store records that it is guarded, and refuses to open if its mark
// is missing.
//
// # After an unclean stop
//
// A killed process may leave data in the page cache that never reached the disk. A node
// that acknowledged such data could lose it in a later power failure. So Close records a
// clean shutdown. If that record is absent, all files and directories of the store, and
// those in Options.AlsoSync, are synced before the store is opened.
//
// # Other middleware
//
// The guard works around or below raft.LogCache and raft-wal's verifier, and under
// go-raftchunking. The store may report a missing key with the error "not found" or with
// an empty value.
//
// The verifier needs the Extensions of entries to be the same on all nodes. If the opened
// store contains one, the guard passes entries on unchanged, and keeps the checksums of
// the newest 262,144 in the file guard.sums (4 MiB), which is synced with the mark. It finds the
// verifier by following struct fields that hold a log store. If the verifier is hidden
// otherwise, or all entries need a checksum, wrap the verifier around the guard instead.
//
// # Turning the guard off
//
// To stop guarding a store, open it with [Off] rather than without this package. Off
// rewrites the entries without their checksums, writes the term and vote back to Raft's
// own keys, and stops maintaining the mark. Once that open has succeeded, any program can
// use the store. Fail-stop stays enabled, because Raft is unsafe without it. The caller
// must record that a directory's store is guarded, from before the guard is first enabled
// until the store has been opened with Off.
//
// The rewrite verifies every entry, and needs free space for a copy of the log, in the
// files guard.journal.*, and for what the store allocates to truncate, such as a segment.
// If an entry is damaged or the copy does not fit, the open fails
// and the log is unchanged. A damaged entry that Options.Snapshot covers is dropped instead,
// with those before it. If the rewrite is interrupted later, even by a power failure,
// the next open for writing finishes it, in any mode. Until then the store lacks entries,
// and must not be used without the guard. The guard cannot repair a store's own faults in a
// crash: plain raft-wal may refuse every append after one, which package walstore fixes.
package guard
