package node

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm"
)

func (net *network) committed(n *testNode, index uint64, maxBytes int) (c Committed, last uint64) {
	net.t.Helper()
	c, err := n.Committed(net.t.Context(), index, maxBytes)
	if err != nil {
		net.t.Fatal(err)
	}
	return c, c.Entries[len(c.Entries)-1].Index
}

func TestCommitted(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		n := net.cluster(3)[0]
		time.Sleep(time.Minute)
		_, start := net.committed(n, 0, 1)
		net.put(n, "a", "1")
		net.put(n, "b", "1")
		if c, last := net.committed(n, start, 1); last != start+1 || !c.More || c.Checksum != 0 {
			t.Errorf("a short page: got %+v, want one new entry, more, and no checksum", c)
		}
		if c, last := net.committed(n, start, 1<<20); last != start+2 || c.More || c.Checksum != n.Status().Checksum {
			t.Errorf("got %+v, want two new entries and the state's checksum", c)
		}
		time.AfterFunc(entryWait/2, func() { net.put(n, "c", "1") })
		if _, last := net.committed(n, start+2, 1<<20); last != start+3 {
			t.Errorf("got the entries up to %d, want to wait for %d", last, start+3)
		}

		net.isolate(n)
		go n.Propose(t.Context(), command.Noop()) //nolint:errcheck // it is never committed
		if _, last := net.committed(n, start+3, 1<<20); last != start+3 {
			t.Errorf("got the uncommitted entry %d", last)
		}
		if _, err := n.Committed(t.Context(), start+4, 1); !errors.Is(err, ErrLogGone) {
			t.Errorf("beyond the end: got %v, want %v", err, ErrLogGone)
		}
	})
}

// A snapshot replaces the state before Raft drops the log.
func TestCommittedRefusesDeposedLeadersLog(t *testing.T) {
	store := raft.NewInmemStore()
	if err := store.StoreLogs([]*raft.Log{{Index: 1, Term: 1}, {Index: 2, Term: 1}, {Index: 3, Term: 1}}); err != nil {
		t.Fatal(err)
	}
	for _, state := range []position{{3, 2}, {9, 2}} {
		if c, err := readCommitted(&fixedLog{store, t.Context(), state}, 1, 1); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("with the state at %v: got %+v, %v, want no entries", state, c, err)
		}
	}
}

func TestPurgeWaitsBrieflyForLogReader(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		n := net.found()
		net.put(n, "password", "leaked")
		_, before := net.committed(n, 0, 1)
		index := net.purge("password")
		time.Sleep(1500 * time.Millisecond)
		net.committed(n, before, 1) // and never gets further
		net.awaitPurged(n, index)
		if _, err := n.Committed(t.Context(), before, 1); !errors.Is(err, ErrLogGone) {
			t.Errorf("after the purge: got %v, want %v", err, ErrLogGone)
		}
	})
}

func TestLogBaseIncludesUpload(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		n := net.found()
		time.Sleep(time.Minute)
		if err := n.propose(t.Context(), command.StageBackup(7, 0, []byte("part"))); err != nil {
			t.Fatal(err)
		}
		base, err := n.LogBase(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer base.Release()
		var file bytes.Buffer
		if _, err := base.WriteTo(&file); err != nil {
			t.Fatal(err)
		}
		if got, err := fsm.Restore(&file); err != nil || got.Summary() != n.State().Summary() {
			t.Errorf("the base differs from the state, or is invalid: %v", err)
		}
	})
}
