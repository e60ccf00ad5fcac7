package raftguard

import (
	"errors"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/invariants"
)

// replacedLog drops the whole log when hashicorp/raft installs a snapshot, as the Raft thesis
// requires (section 5.1). A deposed leader's entries may never have been committed, and it would
// send them to others when it leads again. hashicorp/raft drops the log only for a monotonic store
// (installSnapshot in its raft.go), and even then assumes that it still has entries up to the old
// end (hashicorp/raft#697). When it looks one of them up, replacedLog returns a different term, so
// that Raft replaces the missing entries with its leader's. Only Raft reads the log through it.
//
// This file can be deleted when installSnapshot drops the log of every store, and updates its last
// index.
type replacedLog struct {
	raft.LogStore
	raft *Raft
}

// IsMonotonic returns true, which makes Raft drop the log.
func (replacedLog) IsMonotonic() bool { return true }

// noEntry is the type of a placeholder. It is invalid, so that Raft cannot apply one.
const noEntry = raft.LogType(0xff)

func isPlaceholder(l *raft.Log) bool { return l.Type == noEntry }

// errPlaceholders answers a leader of an older release, which sends placeholders between its election
// and its first entry if its log is empty. After that it sends its snapshot.
var errPlaceholders = errors.New("the request has placeholders instead of entries")

// GetLog returns a placeholder for an entry that Raft assumes to follow the snapshot. Entries up to
// the snapshot are missing as usual, so that a leader with an empty log sends its snapshot. A follower
// does not look those up, because transport/guard removes applied entries from requests.
//
// A leader gets none. It should not need any: a node that does campaigns with the last entry of the
// dropped log, which conflicts with a committed one.
func (l replacedLog) GetLog(index uint64, log *raft.Log) error {
	err := l.LogStore.GetLog(index, log)
	r := l.raft
	if !errors.Is(err, raft.ErrLogNotFound) || !r.started.Load() || index <= r.AppliedIndex() || index > r.LastIndex() {
		return err
	}
	if first, failed := l.FirstIndex(); failed != nil || first > 0 || r.State() == raft.Leader {
		return err
	}
	*log = raft.Log{Index: index, Type: noEntry}
	return nil
}

// checkNoPlaceholders checks that a leader has not built a request from placeholders, which have term 0.
func checkNoPlaceholders(request *raft.AppendEntriesRequest) {
	if request.PrevLogEntry > 0 && request.PrevLogTerm == 0 || slices.ContainsFunc(request.Entries, isPlaceholder) {
		invariants.Violated("the request after entry %d is built from placeholders", request.PrevLogEntry)
	}
}

// LastIndex returns the snapshot's index if the log is empty. Raft computes the distance between
// the two (shouldSnapshot in its snapshot.go), and would otherwise write another snapshot each
// time.
func (l replacedLog) LastIndex() (uint64, error) {
	last, err := l.LogStore.LastIndex()
	if last == 0 && err == nil && l.raft.started.Load() {
		return l.raft.AppliedIndex(), nil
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

// lastEntry returns the index and term of the last entry, which is the snapshot's if the log is empty.
func (r *Raft) lastEntry() (index, term uint64, ok bool) {
	var last raft.Log
	err := r.Log.GetLog(r.LastIndex(), &last)
	if !errors.Is(err, raft.ErrLogNotFound) {
		return last.Index, last.Term, err == nil
	}
	all, err := r.config.Snapshots.List()
	if err != nil || len(all) == 0 {
		return 0, 0, false
	}
	return all[0].Index, all[0].Term, true
}
