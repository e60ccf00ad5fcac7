package raftguard

import "github.com/hashicorp/raft"

// A keyval leader broadcasts a commit immediately, in a request without entries. That request can
// overtake the entry it refers to.

// isEarlyCommit reports whether a request has overtaken its entry. Raft would give the same
// response, but log a warning each time.
func (r *Raft) isEarlyCommit(request *raft.AppendEntriesRequest) bool {
	if len(request.Entries) > 0 || request.PrevLogEntry <= r.LastIndex() || !r.guard.Settle() {
		return false
	}
	return request.PrevLogEntry > r.LastIndex() && request.Term == r.CurrentTerm() && r.State() == raft.Follower
}
