package guard

import (
	"errors"

	"github.com/hashicorp/raft"
)

// A snapshot from the leader replaces a follower's whole log (Raft thesis, 5.1). A deposed leader's
// entries may never have been committed, and it would apply them, or send them to others when it
// leads again. hashicorp/raft drops the log only for a monotonic store (installSnapshot in its
// raft.go), and even then assumes that it still has entries up to the old end (hashicorp/raft#697).
// When it looks one of them up, the guard returns a placeholder with another term, so that Raft
// replaces the missing entries with its leader's.
//
// This file can be deleted when installSnapshot drops the log of every store, and updates its last
// index.

// LogStore wraps s for use by Raft, so that installing a snapshot drops the whole log. Without it, a
// deposed leader that is sent a snapshot may apply entries that were never committed, or reject all
// later ones. It is optional, and does not change the format of s.
//
// Pass the result only to raft.NewRaft, with the transport of the same guard: it returns placeholders
// for some missing entries, and relies on the transport to keep them from being replicated. Other
// code must read s itself.
func (g *Guard) LogStore(s raft.LogStore) raft.LogStore {
	return replacedLog{s, g}
}

type replacedLog struct {
	raft.LogStore
	guard *Guard
}

// IsMonotonic returns true, which makes Raft drop the log.
func (replacedLog) IsMonotonic() bool { return true }

// noEntry is the type of a placeholder. It is invalid, so that Raft cannot apply one.
const noEntry = raft.LogType(0xff)

// GetLog returns a placeholder for an entry that Raft assumes to follow the snapshot. Entries up to
// the snapshot are missing as usual, so that a leader with an empty log sends its snapshot. A follower
// does not look those up, because the guard removes applied entries from requests (appliedprefix.go).
//
// A leader gets none. It should not need any: a node that does campaigns with the last entry of the
// dropped log, which conflicts with a committed one.
func (l replacedLog) GetLog(index uint64, log *raft.Log) error {
	err := l.LogStore.GetLog(index, log)
	r := l.guard.raft.Load()
	if !errors.Is(err, raft.ErrLogNotFound) || r == nil || index <= r.AppliedIndex() || index > r.LastIndex() {
		return err
	}
	if first, failed := l.FirstIndex(); failed != nil || first > 0 || r.State() == raft.Leader {
		return err
	}
	*log = raft.Log{Index: index, Type: noEntry}
	return nil
}

// LastIndex returns the snapshot's index if the log is empty. Raft computes the distance between
// the two (shouldSnapshot in its snapshot.go), and would otherwise write another snapshot each
// time.
func (l replacedLog) LastIndex() (uint64, error) {
	last, err := l.LogStore.LastIndex()
	if r := l.guard.raft.Load(); last == 0 && err == nil && r != nil {
		return r.AppliedIndex(), nil
	}
	return last, err
}

// DeleteRange has nothing to do in an empty log.
func (l replacedLog) DeleteRange(first, last uint64) error {
	if begin, err := l.FirstIndex(); err != nil || begin == 0 {
		return err
	}
	return l.LogStore.DeleteRange(first, last)
}
