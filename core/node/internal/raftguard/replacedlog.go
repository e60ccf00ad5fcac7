package raftguard

import (
	"errors"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/invariants"
)

// transport/guard empties the log when a snapshot is installed, and shows Raft placeholders for the
// entries that it still assumes to have. Only Raft reads the log through it.

// checkNoPlaceholders checks that a leader has not built a request from placeholders, which have term 0.
func checkNoPlaceholders(request *raft.AppendEntriesRequest) {
	isPlaceholder := func(l *raft.Log) bool { return l.Term == 0 }
	if request.PrevLogEntry > 0 && request.PrevLogTerm == 0 || slices.ContainsFunc(request.Entries, isPlaceholder) {
		invariants.Violated("the request after entry %d is built from placeholders", request.PrevLogEntry)
	}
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
