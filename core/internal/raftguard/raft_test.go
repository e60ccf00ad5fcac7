package raftguard

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestForgetDropsOneMember(t *testing.T) {
	r := new(Raft)
	for _, id := range []raft.ServerID{"gone", "kept"} {
		r.NoteReport(id, time.Now(), raft.RPCHeader{Addr: r.newReport()})
		r.budgets.Store(id, minRequestBytes)
	}
	r.Forget("gone")
	for id, want := range map[raft.ServerID]bool{"gone": false, "kept": true} {
		_, reported := r.DiskOf(id)
		if _, budget := r.budgets.Load(id); budget != want || !reported.IsZero() != want {
			t.Errorf("%s has a budget: %t, and a report: %t; want %t", id, budget, !reported.IsZero(), want)
		}
	}
}
