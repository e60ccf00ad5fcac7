package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// restartAlone stops all nodes and starts one of them, which then has no quorum.
func (net *network) restartAlone(cfg Config) *testNode {
	net.t.Helper()
	net.stop()
	n := net.start(cfg)
	time.Sleep(electionGrace * n.Node.cfg.Timing.ElectionTimeout)
	return n
}

func TestRestartedNodeReplaysIntoCopy(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.cluster(2)
		leader := net.leader()
		for i := range 6 {
			if net.put(leader, fmt.Sprint("key", i), "value"); i == 2 {
				if err := leader.raft.Snapshot().Error(); err != nil {
					t.Fatal(err)
				}
			}
		}
		before := leader.Status()
		if !leader.Replayed() {
			t.Error("a node that has never restarted waits for its log")
		}

		n := net.restartAlone(leader.cfg)
		s, err := n.StoredStatus(t.Context())
		if err != nil || s.Revision != 6 || s.Keys != 6 || s.StateBytes != before.StateBytes || s.AppliedIndex < before.AppliedIndex {
			t.Errorf("got %+v, %v, want the numbers of %+v", s, err, before)
		}
		view, err := n.StoredView(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer view.Release()
		if got := slices.Collect(view.Keys()); len(got) != 6 {
			t.Errorf("the copy has %v, want 6 keys", got)
		}
		if n.Replayed() || n.Revision() != 3 {
			t.Errorf("the live state is at revision %d, want that of the snapshot, 3", n.Revision())
		}

		net.start(nodes[1-slices.Index(nodes, leader)].cfg)
		net.await("the log to be replayed", n.Replayed)
		if n.Revision() != 6 {
			t.Errorf("replayed, the node is at revision %d, want 6", n.Revision())
		}
	})
}

func TestNoCopyWhileAnElectionIsLikely(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		cfg := net.cluster(2)[0].cfg
		net.stop()
		if _, err := net.start(cfg).StoredStatus(t.Context()); !errors.Is(err, ErrNotCaughtUp) {
			t.Errorf("got %v, want ErrNotCaughtUp", err)
		}
	})
}

func TestCopyIsRefused(t *testing.T) {
	for want, change := range map[string]func(*network, *Config){
		"memory":  func(_ *network, c *Config) { c.MemoryBytes = 10_000 },
		"joining": func(net *network, c *Config) { *c = net.config(c.ID) }, // it has lost its disk
	} {
		t.Run(want, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *network) {
				cfg := net.cluster(2)[0].cfg
				net.put(net.leader(), "key", strings.Repeat("v", 10_000))
				change(net, &cfg)
				if _, err := net.restartAlone(cfg).StoredView(t.Context()); !errors.Is(err, ErrNoCopy) || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v, want ErrNoCopy because of %s", err, want)
				}
			})
		})
	}
}
