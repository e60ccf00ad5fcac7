package raftguard

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// hashicorp/raft truncates the log only by a number of trailing entries, counted from an end that
// moves (compactLogs in its snapshot.go). A purge needs it truncated at a given index.
//
// This file can be deleted when Raft can be asked to do so.

// DropLog deletes the entries up to index, which a snapshot must cover. applied and term identify
// the last entry that the state machine has applied.
//
// It reports false, and deletes nothing, unless the log holds an applied entry after index.
// Raft expects to find its last entry, and a log without the applied entry is about to be replaced by
// an installed snapshot.
func (r *Raft) DropLog(index, applied, term uint64) (dropped bool, err error) {
	first, err := r.Log.FirstIndex()
	if err != nil {
		return false, fmt.Errorf("read the log: %w", err)
	}
	if first == 0 || first > applied {
		return true, nil
	}
	var last raft.Log
	if err := r.Log.GetLog(applied, &last); err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		return false, fmt.Errorf("read the log: %w", err)
	}
	if last.Term != term || applied <= index {
		return false, nil
	}
	if first > index {
		return true, nil
	}
	if err := r.Log.DeleteRange(first, index); err != nil {
		return false, fmt.Errorf("delete log entries %d to %d: %w", first, index, err)
	}
	return true, nil
}
