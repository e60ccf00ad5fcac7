package guard

import "github.com/hashicorp/raft"

// A follower may commit only the entries that the same request proves to match the
// leader's log (Raft thesis, figure 3.1: the index of the last new entry). hashicorp/raft
// commits everything in its log up to the leader's commit index (appendEntries in its
// raft.go), and a leader may advance that index after it has chosen a request's entries.
// So a deposed leader that rejoins could commit and apply entries that no other node has.
//
// The bound is enforced when sending, for followers without this guard, and when
// receiving, for leaders without it. This file can be deleted once appendEntries enforces
// the bound on every node of a cluster.

// ProvenCommit returns the highest index that the receiver of request may commit. The
// guard caps the commit index at this value.
func ProvenCommit(request *raft.AppendEntriesRequest) uint64 {
	if fixDisabled("commit-bound") {
		return request.LeaderCommitIndex
	}
	proven := request.PrevLogEntry
	if n := len(request.Entries); n > 0 {
		proven = request.Entries[n-1].Index
	}
	return min(request.LeaderCommitIndex, proven)
}

// boundCommit enforces the bound on an outgoing request. hashicorp/raft builds each
// request for one receiver, so it can be modified, except for heartbeats, which are
// resent while the receiver may still hold them. A request that proves nothing is left
// unchanged, because it would turn into a heartbeat.
func boundCommit(request *raft.AppendEntriesRequest) {
	if bound := ProvenCommit(request); 0 < bound && bound < request.LeaderCommitIndex {
		request.LeaderCommitIndex = bound
	}
}

// withinProof returns request with the bound enforced.
func withinProof(request *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	bound := ProvenCommit(request)
	if request.LeaderCommitIndex == bound {
		return request
	}
	bounded := *request // an in-process transport may share it with the sender
	bounded.LeaderCommitIndex = bound
	return &bounded
}
