package raftguard

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/transport/guard"
)

// A follower learns the leader's real commit index, however the guard caps it.
func TestToldCommit(t *testing.T) {
	entries := []*raft.Log{{Index: 6}, {Index: 7}}
	for _, request := range []raft.AppendEntriesRequest{
		{PrevLogEntry: 5, Entries: entries, LeaderCommitIndex: 4},
		{PrevLogEntry: 5, Entries: entries, LeaderCommitIndex: 7},
		{PrevLogEntry: 5, Entries: entries, LeaderCommitIndex: 900},
		{PrevLogEntry: 5, LeaderCommitIndex: 6},
		{PrevLogEntry: 5, LeaderCommitIndex: 5},
		{Entries: []*raft.Log{{Index: 1}}, LeaderCommitIndex: 2},
	} {
		request.Leader = []byte("10.0.0.1:12000") //nolint:staticcheck // as raft sends it
		want := request.LeaderCommitIndex
		attachCommit(&request)
		request.LeaderCommitIndex = guard.ProvenCommit(&request)
		if got := attachedCommit(&request); got != want {
			t.Errorf("%+v tells that %d is committed, want %d", request, got, want)
		}
	}
}
