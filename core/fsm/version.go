package fsm

import "github.com/forkbikash/keyval/core/command"

// Versions of the log's entries, and what each changed in the state machine.
const (
	version1 = 1
	// Answers by idempotency key are counted, and remembered without large values.
	version2 = 2
	// Adds users, who own leases, sessions and answers, and per-client request limits.
	// Adds the steps from plain text to TLS.
	version3 = 3
	// Adds permanent nonvoters, drained members and the removal of silent members. Clients can
	// choose lease ids, and lossless compactions are remembered.
	version4 = 4
	// Records which settings were set explicitly, and allows colons in names. Transactions can read
	// and compare more, select keys, and reject a revision as etcd does.
	version5 = 5
	// Members are bound to a key pair, and join tokens end with their owner's permission or their authority.
	version6 = 6
	// The history is held beyond its default limits for a client that compacts it.
	version7 = 7
	// Revisions have a time, an author and a message. Adds the journal, reverts and purges.
	version8 = 8
	// The history follows a clock that goes back, keeps a year of times, and records restores and the
	// ends of leases. A revert can target a span. A restore into another cluster skips revisions.
	// Members can be announced, and have ids and URLs for etcd's API.
	// A user can have a second password hash, for etcd.
	// Adds quotas for prefixes, and the reserve.
	version9 = 9
	// A restore or recovery keeps the recent history of the state that it continues.
	// A restore can be exact. That of another cluster's backup records which past it has discarded.
	// Aborting an upload leaves other uploads alone, and a restore drops the upload inside a backup.
	// Commands carry their credential, and tokens record whose password they derive from. A password change
	// through etcd's API revokes those, and gives no password to a user who was added without one.
	// Deleting a user through that API revokes them too.
	// Records how far clients have compacted, and adds the setting hide_compacted.
	// Using a lease without an owner needs permission to write its keys.
	// The allowances of a prefix's quota are fractions of it, and no longer grow with the number of keys.
	// Adds the reports about archives, and the right archive.
	version10 = 10
	// A forwarded write is valid only in the term of its tag.
	// An announcement keeps the role of a member that is being replaced.
	// The time that a lease has used carries over to later leaders, and its id never repeats a generation.
	// A report about an archive names the earlier cluster, and a restore inherits the archives of the backup.
	version11 = 11
	// A revert can undo one revision. A bulk transaction can write any number of keys.
	version12 = 12
	// Limits the values that a transaction compares, sorts or keeps, and the ranges that it reads at a revision.
	// A restore omits the keys of locks that have ended since the backup.
	// A compaction removes the plain versions of what Kubernetes has encrypted from the journal.
	version13 = 13

	newest = command.Version
)

// since reports whether an entry of the given version or a later one has been applied, including
// the current entry. Any change to what a command does, what the checksum covers or what a snapshot
// holds must check it, and keep the old behavior until then.
//
// The log decides, not the build: all replicas switch at the same entry, even when they replay it
// after a restart or start from an earlier snapshot. A node of an older release agrees with them up
// to that entry, and stops there. Entries of an older version may follow, from a leader that had
// not yet applied the version change; they do not undo the switch.
func (s *State) since(version uint32) bool { return s.version >= version }

// Version returns the highest version of the entries that were applied. It can exceed [State.MinVersion],
// which rises only once all members have reported their versions.
func (s *State) Version() uint32 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.version
}

// upgradeTo enables the behavior of all versions up to the given one.
func (s *State) upgradeTo(version uint32) {
	if s.since(version) {
		return
	}
	if !s.since(version2) {
		s.dedup.countAnswers()
	}
	if !s.since(version9) && version >= version9 {
		s.clock.completeVersion8()
		s.journal.leaseEnds = s.knownLeaseEnds()
	}
	if !s.since(version10) && version >= version10 && s.history.oldest > 0 {
		s.history.compacted = min(s.history.oldest+1, s.revision) // as far as a client may have
	}
	if !s.since(version10) && version >= version10 {
		s.noteInitialSizes()
	}
	s.version = version
}
