package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
)

// Whatever happens to a cluster with short logs, all members eventually follow and have the same
// state. Snapshots coincide with leaders partitioned in the middle of many writes much more often
// here than in the simulation.
func TestRandomFaultsConverge(t *testing.T) {
	for range 12 {
		seed := rand.Uint64()
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble(t, func(t *testing.T, net *network) {
				l := life{net: net, rand: rand.New(rand.NewPCG(seed, 0))}
				l.begin()
				for range 40 {
					l.happen()
					time.Sleep(time.Duration(l.rand.IntN(1500)) * time.Millisecond)
				}
				l.end(t)
			})
		})
	}
}

// life is the random history of a cluster of three or five nodes.
type life struct {
	net     *network
	rand    *rand.Rand
	members []string // their Raft addresses
	writes  int
}

func (l *life) begin() {
	trailing, threshold := uint64(1+l.rand.IntN(30)), uint64(5+l.rand.IntN(60))
	for i := range 3 + 2*l.rand.IntN(2) {
		cfg := l.net.config(fmt.Sprintf("n%d", i))
		cfg.Timing = Timing{TrailingLogs: trailing, SnapshotThreshold: threshold, SnapshotInterval: 2 * time.Second}
		if l.rand.IntN(2) == 0 {
			cfg.Timing.LogCache = -1
		}
		if l.rand.IntN(2) == 0 {
			cfg.Store = contiguous{cfg.Store}
		}
		if l.rand.IntN(3) == 0 {
			cfg.Store = slowStore{cfg.Store, time.Duration(1+l.rand.IntN(20)) * time.Millisecond}
		}
		if cfg.Bootstrap = i == 0; cfg.Bootstrap {
			l.net.start(cfg).cfg.Bootstrap = false // on its next start
		} else {
			l.net.join(cfg)
		}
		l.members = append(l.members, cfg.RaftAddr)
	}
}

func (l *life) member() *testNode { return l.net.nodes[l.members[l.rand.IntN(len(l.members))]] }

func (l *life) happen() {
	switch n, what := l.member(), l.rand.IntN(9); {
	case what < 3:
		for _, m := range l.members {
			if n := l.net.nodes[m]; n.up && n.raft.State() == raft.Leader {
				l.write(n)
			}
		}
	case !n.up:
		l.net.start(n.cfg)
	case what < 5:
		l.net.isolate(n)
	case what < 7:
		l.net.heal(n)
	case what == 7:
		l.net.kill(n)
	default: // one way
		if other := l.member(); other != n && other.up {
			n.trans.Connect(other.trans.LocalAddr(), other.trans)
		}
	}
}

// write proposes many writes at once, whether or not n can still commit them.
func (l *life) write(n *testNode) {
	for range l.rand.IntN(40) {
		l.writes++
		c := command.Write(command.Put(fmt.Appendf(nil, "k%d", l.writes%97), fmt.Append(nil, l.writes)))
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			_, _ = n.Propose(ctx, c)
		}()
		time.Sleep(time.Duration(l.rand.IntN(6)) * time.Millisecond)
	}
}

func (l *life) end(t *testing.T) {
	for _, m := range l.members {
		if n := l.net.nodes[m]; n.up {
			l.net.heal(n)
		} else {
			l.net.start(n.cfg)
		}
	}
	l.net.put(l.net.leader(), "last", "v")
	for _, m := range l.members {
		l.net.awaitKey(l.net.nodes[m], "last", "v")
	}
	time.Sleep(5 * time.Second) // until the leader has nothing more to send
	want := l.net.nodes[l.members[0]].Status()
	for _, m := range l.members {
		n := l.net.nodes[m]
		if got := n.Status(); got.Checksum != want.Checksum || got.Revision != want.Revision {
			t.Errorf("%s is at revision %d with checksum %x, %s at %d with %x", n.ID(), got.Revision, got.Checksum, want.Self.ID, want.Revision, want.Checksum)
		}
		if errs := n.failures(); len(errs) > 0 {
			t.Errorf("%s failed: %v", n.ID(), errs)
		}
	}
}

// contiguous is a store that, like raft-wal, rejects entries that leave a gap.
type contiguous struct{ Store }

func (contiguous) IsMonotonic() bool { return true }

func (s contiguous) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s contiguous) StoreLogs(logs []*raft.Log) error {
	if last, err := s.LastIndex(); err != nil || last > 0 && logs[0].Index != last+1 {
		return errors.Join(err, fmt.Errorf("entry %d does not follow %d", logs[0].Index, last))
	}
	return s.Store.StoreLogs(logs)
}
