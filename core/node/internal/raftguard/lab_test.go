package raftguard

import (
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// lab has nodes that run Raft, and peers that the test controls.
type lab struct {
	*testing.T
	plain bool // whether hashicorp/raft runs unmodified
	wires map[string]*raft.InmemTransport
}

// fault runs a scenario in virtual time twice: with unmodified hashicorp/raft, where it must show
// the fault, and with the fix, where it must not.
func fault(t *testing.T, shows func(*lab) bool) {
	t.Helper()
	for name, plain := range map[string]bool{"plain": true, "mended": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if got := shows(newLab(t, plain)); got != plain {
					t.Errorf("the fault shows: got %t, want %t", got, plain)
				}
			})
		})
	}
}

// mended runs a scenario in virtual time, with the fixes only.
func mended(t *testing.T, scenario func(*lab)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { scenario(newLab(t, false)) })
}

func newLab(t *testing.T, plain bool) *lab {
	t.Cleanup(func() { time.Sleep(2 * time.Second) }) // closing raft's transport does not end its requests
	return &lab{t, plain, map[string]*raft.InmemTransport{}}
}

// wire opens the transport of a node, and connects it to all others.
func (l *lab) wire(id string) *raft.InmemTransport {
	_, wire := raft.NewInmemTransportWithTimeout(raft.ServerAddress(id), time.Second)
	l.wires[id] = wire
	l.heal(id)
	return wire
}

func (l *lab) heal(id string) {
	for other, wire := range l.wires {
		if other != id {
			l.wires[id].Connect(wire.LocalAddr(), wire)
			wire.Connect(l.wires[id].LocalAddr(), l.wires[id])
		}
	}
}

func (l *lab) isolate(id string) {
	l.wires[id].DisconnectAll()
	for _, wire := range l.wires {
		wire.Disconnect(l.wires[id].LocalAddr())
	}
}

// node is a node that runs Raft.
type node struct {
	*raft.Raft
	id      string
	state   *register
	freed   atomic.Uint64 // of setup.state
	stop    func() error
	guarded *Raft // nil if hashicorp/raft runs unmodified
}

// setup holds a node's stores. Zero fields default to empty in-memory ones.
type setup struct {
	store     Store
	snapshots raft.SnapshotStore
	wire      func(*raft.InmemTransport) raft.Transport
	config    func(*raft.Config)
	bytes     int64  // Config.SnapshotBytes
	state     uint64 // its size; sets Config.ScaleSnapshots
	mayVote   func() bool
	positions func() map[raft.ServerID]uint64
}

// start starts a node in a cluster of voters. Its first log entry lists them, unless it already has a
// log.
func (l *lab) start(id string, s setup, voters ...string) *node {
	l.Helper()
	n, err := l.tryStart(id, s, voters...)
	if err != nil {
		l.Fatal(err)
	}
	return n
}

func (l *lab) tryStart(id string, s setup, voters ...string) (*node, error) {
	l.Helper()
	c := raft.DefaultConfig()
	c.LocalID, c.Logger, c.ShutdownOnRemove = raft.ServerID(id), hclog.NewNullLogger(), false
	if s.config != nil {
		s.config(c)
	}
	if s.store == nil {
		s.store = raft.NewInmemStore()
	}
	if s.snapshots == nil {
		s.snapshots = raft.NewInmemSnapshotStore()
	}
	var wire raft.Transport = l.wire(id)
	if s.wire != nil {
		wire = s.wire(l.wires[id])
	}
	var terms raft.StableStore = s.store
	if !l.plain {
		terms = withoutFirstTerm{s.store}
	}
	if used, err := raft.HasExistingState(s.store, terms, s.snapshots); err != nil {
		l.Fatal(err)
	} else if !used {
		if err := raft.BootstrapCluster(c, s.store, terms, s.snapshots, wire, members(voters...)); err != nil {
			return nil, err
		}
	}
	n := &node{id: id, state: &register{}}
	n.stop = func() error { return n.Shutdown().Error() }
	var err error
	if l.plain {
		n.Raft, err = raft.NewRaft(c, n.state, s.store, s.store, s.snapshots, wire)
	} else {
		r := New(Config{
			Raft: c, Address: wire.LocalAddr(), FSM: n.state, Store: s.store, Snapshots: s.snapshots,
			Transport: wire, Logger: slog.New(slog.DiscardHandler), SnapshotBytes: s.bytes, Positions: s.positions, MayVote: s.mayVote,
			Verify: func(r io.Reader) error { return new(register).read(r) }, OnLeaderCommit: func(uint64, uint64, time.Time) {},
			Fail: func(err error) { l.Errorf("%s fails: %v", id, err) }, StateBytes: func() uint64 { return s.state - n.freed.Load() }, Yields: func() bool { return false },
			ScaleSnapshots: s.state > 0,
		})
		err = r.Start(l.Context())
		n.Raft, n.stop, n.guarded = r.Raft, sync.OnceValue(r.Stop), r
	}
	if err != nil {
		return nil, err
	}
	l.Cleanup(func() {
		if err := n.stop(); err != nil {
			l.Error(err)
		}
	})
	return n, nil
}

func members(ids ...string) (c raft.Configuration) {
	for _, id := range ids {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	return c
}

// leader waits for a leader.
func (l *lab) leader(nodes ...*node) *node {
	l.Helper()
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(time.Millisecond) {
		for _, n := range nodes {
			if n.State() == raft.Leader {
				return n
			}
		}
	}
	l.Fatal("no leader")
	return nil
}
