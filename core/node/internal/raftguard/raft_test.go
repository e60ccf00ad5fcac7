package raftguard

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestForgetDropsOneMember(t *testing.T) {
	r := &Raft{config: Config{Raft: raft.DefaultConfig()}}
	for _, id := range []raft.ServerID{"gone", "kept"} {
		r.NoteReport(id, time.Now(), raft.RPCHeader{Addr: r.newReport(0)})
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

func TestRaftVersion(t *testing.T) {
	const want = raftModule + " " + raftVersion // a replacement would follow
	out, err := exec.Command("go", "list", "-m", "github.com/hashicorp/raft").Output()
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.TrimSpace(string(out)); got != want {
		t.Errorf("got %s, want %s: see \"Before an upgrade\" in doc.go", got, want)
	}
}
