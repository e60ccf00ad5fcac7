package raftguard

import (
	"errors"

	"github.com/hashicorp/raft"
)

// replacedLog drops the whole log when hashicorp/raft installs a snapshot, as the Raft thesis
// requires (section 5.1). A deposed leader's entries may never have been committed, and it would
// send them to others when it leads again. hashicorp/raft drops the log only for a monotonic store
// (installSnapshot in its raft.go), and even then assumes that it still has entries up to the old
// end (hashicorp/raft#697). When it looks one of them up, replacedLog returns a different term, so
// that Raft replaces the missing entries with its leader's.
//
// This file can be deleted when installSnapshot drops the log of every store, and updates its last
// index.
type replacedLog struct {
	raft.LogStore
	end func() uint64 // Raft's last index, of the log or the snapshot; 0 while it starts
}

// IsMonotonic returns true, which makes Raft drop the log.
func (*replacedLog) IsMonotonic() bool { return true }

// noEntry is an invalid type, so that Raft does not apply such an entry.
const noEntry = raft.LogType(0xff)

// GetLog makes up an entry of a different term only if the log is empty. A leader's log is never
// empty, so it never sends such an entry.
func (l *replacedLog) GetLog(index uint64, log *raft.Log) error {
	err := l.LogStore.GetLog(index, log)
	if !errors.Is(err, raft.ErrLogNotFound) || index > l.end() {
		return err
	}
	if first, failed := l.FirstIndex(); failed != nil || first > 0 {
		return err
	}
	*log = raft.Log{Index: index, Type: noEntry}
	return nil
}

// LastIndex returns the snapshot's index if the log is empty. Raft computes the distance between
// the two (shouldSnapshot in its snapshot.go), and would otherwise write another snapshot each
// time.
func (l *replacedLog) LastIndex() (uint64, error) {
	last, err := l.LogStore.LastIndex()
	if last == 0 && err == nil {
		return l.end(), nil
	}
	return last, err
}

// DeleteRange has nothing to do in an empty log.
func (l *replacedLog) DeleteRange(first, last uint64) error {
	if begin, err := l.FirstIndex(); err != nil || begin == 0 {
		return err
	}
	return l.LogStore.DeleteRange(first, last)
}
