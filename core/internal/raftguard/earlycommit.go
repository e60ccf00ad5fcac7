package raftguard

import "github.com/hashicorp/raft"

// A leader of keyval tells of a commit at once, with a request without entries, which may
// overtake the entry that it builds on.

// isEarlyCommit says whether a request is such a one. Raft would answer the same, with a warning in
// the log each time.
func (r *Raft) isEarlyCommit(request *raft.AppendEntriesRequest) bool {
	if len(request.Entries) > 0 || request.PrevLogEntry <= r.LastIndex() || !r.guard.Settle() {
		return false
	}
	return request.PrevLogEntry > r.LastIndex() && request.Term == r.CurrentTerm() && r.State() == raft.Follower
}
