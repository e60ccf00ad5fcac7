// Package fsm is keyval's replicated state: keys with their revisions and recent history, leases,
// remembered answers, member records and cluster settings.
//
// It is deterministic: it has no I/O other than the snapshot stream, no clock but the log's times and
// no observable randomness, and only [Restore] starts goroutines. Replicas that have applied the same
// entries are equal, which they can check with [State.Summary].
//
// # Writing
//
// Commands are built with package command. Each command in a log entry is applied independently and
// has its own [Result]. A command that changes keys takes the next revision for all its changes. A
// rejected command changes nothing, and its result holds the reason.
//
// A key has a create revision, a mod revision (its last write) and a version (the number of writes
// since its creation). The quota counts keys, values and leases, and rejects only writes that would
// grow the state.
//
// A compare-and-set is a transaction of one comparison and one operation:
//
//	command.Txn(
//		[]*commandpb.Compare{command.CompareModRevision(key, command.Equal, seen)},
//		[]*commandpb.Operation{command.Do(command.Put(key, value))},
//		[]*commandpb.Operation{command.Get(key)})
//
// # Quotas and the reserve
//
// A [Quota] limits a prefix. The reserve is the last part of the cluster's quota. Within it, a group of
// keys (see [GroupOf]) can grow only by as much as it leaves free, so the group that fills the cluster
// is refused at half of the reserve, and the others go on. This needs no rates: the state notes each
// group's size when it first grows into the reserve, and again each day unless the group is at its limit.
// Both kinds of limit leave an allowance for updates, because Kubernetes makes an object slightly larger
// before it deletes it. That of a quota is a fraction of it, so no sequence of writes doubles a quota.
//
// [State.Usage] takes sizes from the ordered index and rates from the history, so writes pay nothing
// for it.
//
// # Exactly once
//
// For idempotency, a command can carry an identity: a number in a session (command.InSession), or a
// key chosen by the client (command.WithKey). A command that was already applied is not applied
// again; it gets its original result, with Repeated set. Rejections are not remembered, because
// they changed nothing, so a retry is evaluated afresh.
//
// A session's answers are kept until the client acknowledges them, so a request is applied once
// however late it is retried; if the session is gone, the retry is rejected. Answers by key are
// kept in a window whose size the settings define. A request that has left the window is applied
// again, unless it says when it was first sent (command.SentAfter), in which case it is rejected.
// The fingerprint distinguishes a retry from a different request with the same identity. It is a
// hash of what the client sent, computed by the node that received it.
//
//   - A session does not expire by time; a new one evicts the longest idle (Raft thesis, 6.3).
//   - The window counts answers, not time. A window long enough for every client would be
//     unbounded.
//   - An answer holds at most 128 bytes of the values that a transaction read; the rest comes from
//     the history. Otherwise sixteen refused writes to a 1 MiB key would evict all other answers.
//     Beyond 64 KiB, the state remembers only that the transaction was applied.
//
// # Leases
//
// The state does not time leases. The leader reads [State.Leases], times each lease's TTL from when it
// first saw the lease's generation, and then proposes to revoke that generation. A renewal starts a
// new generation, so a renewal that is applied first wins. A new leader gives every lease its TTL
// again, less the time that earlier leaders have counted in the log; see leaseage.go.
// When a lease ends, its keys are deleted at one revision.
//
// # Reading
//
// [State.Get] reads the newest version. [State.GetAt], [State.List] and [State.Count] read at any
// revision in the history. To list all pages at one revision, pass each page's Revision and Next to
// the next query:
//
//	q := fsm.Query{Range: fsm.Prefix("user/")}
//	for {
//		page, err := s.List(q)
//		// ...
//		if page.Next == "" {
//			break
//		}
//		q.From, q.Revision = page.Next, page.Revision
//	}
//
// A node that serves a page keeps its revision for the next one, beyond the history if necessary
// ([State.Keep]). This is local, because replicating it would turn each read into a write. A node
// that no longer has the revision gets the page from the others.
//
// # Watching
//
// [State.Events] returns the changes in a range after a [Position], without gaps or duplicates,
// from any revision in the history. It never blocks: the code that applies entries wakes the
// watchers. Watchers read a shared log, each at its own pace, so a slow one costs no memory; if its
// position has been compacted, it gets a [CompactedError]. A [Scan] reports every key that changes,
// so watchers of unchanged keys need no history. Positions stay valid after a node restores a
// snapshot, because snapshots include the history.
//
// # Time and the journal
//
// The leader puts its time into each entry. A revision's time, author and message are stored beside
// the records, once for consecutive revisions that share them. Beyond the history, the state
// remembers the last revision of each minute, for a year.
//
// Recorded times never go back, so they can be searched. When a leader's clock does, a new era
// begins, whose offset is added to its times. Nothing is rewritten, because the state cannot tell
// which of the two clocks was wrong.
//
// The history forgets by age, so a busy key pushes out all others. The journal beside it keeps each
// change with both its versions, in one of a few queues that the key's number of versions a day
// selects, and evicts from the busiest queue first. A write thus costs an append and no lookup.
// [State.Changes] and [State.Diff] read both. Readers index the journal by key as they need it, so
// only the first page of a listing pays for its size.
//
// # A value, absent, or unknown
//
// Every question about the past goes through the comparison in past.go, in two steps.
//
// First, the moment becomes a [Span] of revisions ([State.SpanAt]). A time means several if it falls
// into a minute whose changes are no longer all kept, or if clocks showed it in several eras. A span
// that touches the gap between a backup and its restore is an error. So is one in the cluster's own
// past, once another cluster's backup has replaced that; see lineage.go.
//
// Second, each key gets one of three answers for the whole span:
//
//   - A value, if a surviving version was written by the span's first revision and was still current
//     at its last.
//   - Absent, if no surviving version was created by the last revision, and no later deletion of the
//     key can have been forgotten. For that, the journal notes the newest deletion that it has
//     evicted, by directory, and the newest of a key with a lease, by range.
//   - Unknown otherwise. This is the zero value.
//
// A listing cannot name a key of which no trace is left, so it says that it is incomplete instead. It
// reads each chunk of keys together with the journal, because a key can move from one to the other.
// TestPastAgainstModel checks all this against a record of everything.
//
// A revert names only a range and a span. Each replica derives the same writes from its own
// history and journal, which is why both are replicated. A purge removes a range's superseded
// versions from everything that a snapshot holds; see [State.Purged]. A compaction removes only the
// plain versions of what Kubernetes has encrypted; see encrypted.go.
//
// # Data structures
//
// The state serves point reads and updates, ordered listings, reads at older revisions, watches,
// and consistent snapshots during writes. A map is unordered and must be copied under the lock for
// a snapshot, and a persistent tree copies a path in every batch. The state therefore has four parts:
//
//   - A record is one version of a key, with the key and its revisions, in one immutable allocation
//     without pointers, which readers get without copying and the checksum hashes. A large [Value]
//     is compressed when its record is created, on its own: a record is shared and read without a
//     lock, so it cannot be replaced later, and a delta or a dictionary would outlive a purge.
//   - A hash index finds a key's entry, in eight bytes that the garbage collector does not scan. It
//     is extendible and splits one small segment at a time, so no write pays to grow the whole
//     table. All keys of a log entry are prefetched through it, which makes updates of a large
//     state 1.5 times as fast.
//   - An ordered index lists the keys, as four-byte slot numbers in a B+ tree that also sums keys
//     and bytes. It changes only when a key is created, deleted or resized. Deleted keys that are
//     still in the history have a second one, so that readers of a queue need not skip them.
//   - A change log holds each change with the version it superseded. It feeds the watchers, and a
//     reader at an older revision walks it backward from a key's newest change (MVCC). Skip
//     pointers make that walk logarithmic in the number of the key's changes.
//
// A call pays for its own range. The changes of a small range are found through its keys, not by
// scanning the log; see rangechanges.go.
//
// Nothing is copied per batch, and a reader never blocks a writer for longer than it takes to
// collect one chunk of records.
//
// The settings bound the history by revisions and by bytes of superseded versions. Compaction is
// part of applying an entry, so all replicas drop the same revision at the same entry. Memory is
// freed a few changes at a time.
//
// A restore keeps the backup's change log, so that undoing a restore loses no past. Only questions about
// the past read it; for watchers and listings, the history begins at the restore. That
// revision deletes the cluster's own locks that have ended since the backup; see endedlocks.go.
//
// A client that compacts the history expects it to reach back to its last compaction. Each
// compaction therefore puts a hold on the history, which replaces the limits that were never set by
// a byte budget that follows from the quota ([State.HistoryLimits]). The leader proposes what
// depends on time or memory: it releases a hold that is not renewed, and caps the budget.
//
// A range delete cuts the range out of the ordered index along one path, and is one change in the
// log. Watches and snapshots see one deletion per key, in key order. [State.Sweep] cleans up
// incrementally; until it is done, the state has no checksum. The keys of a lease are scattered, so
// a lease with more than a thousand gets its own tree, which listings merge with the others and
// which is dropped whole.
//
// # Snapshots
//
// A snapshot is a stream of zstd-compressed, checksummed blocks, and a trailer with the state's
// checksum. A damaged one is rejected with the byte offset. A restored state is built separately
// and swapped in when it is complete. Blocks are checked and turned into records in parallel, and
// added to the state in order. The new state shares the records that are equal in the old one
// ([RestoreBeside]), so only those that differ are in memory twice.
//
// A snapshot holds the state at the oldest revision in the history, and all later changes, which a
// restore replays. Entries are still applied while it is written. What the history drops meanwhile
// is retained for it, at most one version per key, and with [Snapshot.Drain] only until that is written.
//
// It also holds the cluster id, so that a node rejects another cluster's state, and the settings,
// because replicas with different limits would diverge.
//
// # Versions
//
// A change to a command's result takes effect at the first entry of the version that introduced it,
// so all replicas switch at the same entry; see since in version.go. The state has the version of
// its newest entry, and a snapshot that of its state. What the checksum covers depends on that
// version too, so nodes on different releases are comparable.
//
// Any package that drives the state machine may import this one.
package fsm
