// Package migrate copies one Raft log store to another of any kind, and verifies the
// copy.
//
// Neither store may have another writer during the copy. If a copy is interrupted by an
// error or a crash, the next [Copy] resumes it: it compares the target's contents with
// the source, truncates what differs, and copies the rest. [Copy] alone does not prove
// what reached the disk; [Verify] reads both stores in full.
//
// # What is copied
//
// From the log, a [Span] without gaps is copied. A store that allows gaps has one
// wherever Raft installed a snapshot, and [Newest] returns the entries above the last
// gap. Entries below it are covered by the snapshot and no longer needed; the caller must
// make sure that the snapshot exists.
//
// A raft.StableStore cannot list its keys, so the values that hashicorp/raft keeps are
// copied by name: the current term, and the last vote with its term. The vote is written
// as Raft would write it, term first, so that a store wrapped by package guard saves it
// as one record. Both stores must therefore be opened with the wrappers they normally
// use. The values that a keyval node keeps beside Raft's are copied and verified too.
//
// The package works with any logstore.Store and imports none. It is meant for offline
// tools only.
package migrate
