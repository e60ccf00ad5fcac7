// Package fsm is keyval's replicated state: keys with their revisions and recent history, leases,
// remembered answers, member records and cluster settings.
//
// It is deterministic: it has no I/O other than the snapshot stream, no clock, no goroutines and no
// observable randomness. Replicas that have applied the same entries are equal, which they can
// check with [State.Summary].
//
// # Writing
//
// Commands are built with package command. Each command in a log entry is applied independently and
// has its own [Result]. A command that changes keys takes the next revision for all its changes. A
// rejected command changes nothing, and its result holds the reason.
//
// A compare-and-set is a transaction of one comparison and one operation:
//
//	command.Txn(
//		[]*commandpb.Compare{command.CompareModRevision(key, command.Equal, seen)},
//		[]*commandpb.Operation{command.Do(command.Put(key, value))},
//		[]*commandpb.Operation{command.Get(key)})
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
// # Leases
//
// The state has no clock. The leader reads [State.Leases], times each lease's TTL from when it
// first saw the lease's generation, and then proposes to revoke that generation. A renewal starts a
// new generation, so a renewal that is applied first wins. A new leader gives every lease its full
// TTL again. When a lease ends, its keys are deleted at one revision.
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
// # Watching
//
// [State.Events] returns the changes in a range after a [Position], without gaps or duplicates,
// from any revision in the history. It never blocks: the code that applies entries wakes the
// watchers. Watchers read a shared log, each at its own pace, so a slow one costs no memory; if its
// position has been compacted, it gets a [CompactedError]. A [Scan] reports every key that changes,
// so watchers of unchanged keys need no history. Positions stay valid after a node restores a
// snapshot, because snapshots include the history.
//
// # Data structures
//
// A hash table finds a key's entry. An ordered index lists the keys, and changes only when a key is
// created or deleted. An entry holds the key's newest version, an immutable record that readers get
// without copying.
//
// Each change is appended to a log, together with the version it superseded. The log feeds the
// watchers, and a reader at an older revision walks it backward from a key's newest change (MVCC).
// The settings bound the log. Changes dropped from it are gone, unless a [Snapshot] still needs
// them. Nothing is copied per batch, and a reader never blocks a writer for longer than it takes to
// collect one chunk of records.
//
// Any package that drives the state machine may import this one.
package fsm
