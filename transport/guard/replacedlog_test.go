package guard

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

var logGuarded = ways{"guarded": {guarded: true, logs: true}}

// replaceLog gives node uncommitted entries up to index 4, and then a snapshot up to index 3.
func replaceLog(l *lab, s setup) (*node, peer) {
	n, a := l.start(s, "a"), l.peer("a", nil)
	a.append(raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: entries(2, 2, "lost", "lost", "lost")})
	if resp, err := a.snapshot(3, 3, 3, "kept"); err != nil || !resp.Success {
		l.Fatalf("the snapshot: %+v, %v", resp, err)
	}
	return n, a
}

func TestSnapshotReplacesLog(t *testing.T) {
	fault(t, logGuarded, func(l *lab) bool {
		n, _ := replaceLog(l, setup{})
		return !errors.Is(n.log.GetLog(2, new(raft.Log)), raft.ErrLogNotFound)
	})
}

type monotonic struct{ raft.LogStore }

func (monotonic) IsMonotonic() bool { return true }

// hashicorp/raft drops the log of such a store, but assumes that it still has entry 4.
func TestEntriesAfterSnapshotThatReplacedLog(t *testing.T) {
	fault(t, logGuarded, func(l *lab) bool {
		_, a := replaceLog(l, setup{log: func(s raft.LogStore) raft.LogStore { return monotonic{s} }})
		return !a.append(raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 3, PrevLogTerm: 3, Entries: entries(3, 4, "new")})
	})
}
