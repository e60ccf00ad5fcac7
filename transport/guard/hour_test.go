package guard_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
	"github.com/forkbikash/keyval/transport/guard"
	"github.com/forkbikash/keyval/transport/internal/testbed"
)

// snapshots holds the newest complete snapshot in memory.
type snapshots struct {
	mu    sync.Mutex
	whole *raft.InmemSnapshotStore
	index uint64
}

// Create writes to a separate store, because raft's exposes incomplete snapshots.
func (s *snapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, tr raft.Transport) (raft.SnapshotSink, error) {
	own := raft.NewInmemSnapshotStore()
	sink, err := own.Create(v, index, term, c, at, tr)
	return &writing{sink, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if index >= s.index { // one that was installed meanwhile is newer
			s.whole, s.index = own, index
		}
	}}, err
}

func (s *snapshots) store() *raft.InmemSnapshotStore {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.whole
}

func (s *snapshots) List() ([]*raft.SnapshotMeta, error) { return s.store().List() }

func (s *snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	return s.store().Open(id)
}

type writing struct {
	raft.SnapshotSink
	publish func()
}

func (w *writing) Close() error {
	w.publish()
	return w.SnapshotSink.Close()
}

// member is a node of a cluster, with the state that survives its restarts.
type member struct {
	id        string
	log       *raft.InmemStore
	snapshots *snapshots
	guarded   bool

	raft  *raft.Raft
	state *testbed.Register
}

func (m *member) start(t *testing.T, net *memtransport.Network) {
	t.Helper()
	var wire raft.Transport
	wire, err := net.Open(rafttransport.Config{ID: m.id, Bind: m.id})
	if err != nil {
		t.Fatal(err)
	}
	c := raft.DefaultConfig()
	c.LocalID, c.Logger = raft.ServerID(m.id), hclog.NewNullLogger()
	// Long timeouts mean fewer messages in an hour.
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = 5*time.Second, 5*time.Second, 4*time.Second
	c.CommitTimeout = 500 * time.Millisecond
	c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs = time.Minute, 50, 1000
	m.state = &testbed.Register{}
	attach, stable := func(*raft.Raft) {}, raft.StableStore(m.log)
	if m.guarded {
		c.TrailingLogs = 10 // so that snapshots are sent, which can roll back hashicorp/raft's state
		guarded, g := guard.Wrap(wire)
		wire, attach, stable = guarded, g.Attach, g.StableStore(m.log)
	}
	if m.raft, err = raft.NewRaft(c, m.state, m.log, stable, m.snapshots, wire); err != nil {
		t.Fatal(err)
	}
	attach(m.raft)
}

// stop stops the node. Raft closes the transport.
func (m *member) stop(t *testing.T) {
	t.Helper()
	if err := m.raft.Shutdown().Error(); err != nil {
		t.Error(err)
	}
}

type cluster []*member

func startCluster(t *testing.T, net *memtransport.Network, size int, guarded bool) cluster {
	t.Helper()
	var all cluster
	var servers []raft.Server
	for i := range size {
		m := &member{id: fmt.Sprint("node", i), log: raft.NewInmemStore(), snapshots: &snapshots{whole: raft.NewInmemSnapshotStore()}, guarded: guarded}
		m.start(t, net)
		all = append(all, m)
		servers = append(servers, raft.Server{ID: raft.ServerID(m.id), Address: raft.ServerAddress(m.id)})
	}
	if err := all[0].raft.BootstrapCluster(raft.Configuration{Servers: servers}).Error(); err != nil {
		t.Fatal(err)
	}
	return all
}

// apply proposes entry to any node that considers itself leader, and reports whether it
// was acknowledged soon.
func (c cluster) apply(entry string) bool {
	const patience = 10 * time.Second
	for _, m := range c {
		if m.raft.State() != raft.Leader {
			continue
		}
		f, done := m.raft.Apply([]byte(entry), time.Second), make(chan error, 1)
		go func() { done <- f.Error() }()
		select {
		case err := <-done:
			if err == nil {
				return true
			}
		case <-time.After(patience):
		}
	}
	return false
}

// lossy is a link with occasional faults of every kind.
var lossy = memtransport.Link{Jitter: 20 * time.Millisecond, Drop: 0.02, Duplicate: 0.05, Reorder: 0.05, Late: 10 * time.Second}

// lossyForRaft spares snapshots, because hashicorp/raft treats a late one as new, and rolls back to it
// (installSnapshot in raft.go).
func lossyForRaft() memtransport.Link {
	l := lossy
	l.Only = func(m memtransport.Message) bool { return m.Kind() != "InstallSnapshot" }
	return l
}

// hazards breaks and repairs something at random.
func hazards(t *testing.T, net *memtransport.Network, all cluster, usual memtransport.Link, rng *rand.Rand) {
	t.Helper()
	a, b := all[rng.IntN(len(all))], all[rng.IntN(len(all))]
	switch rng.IntN(8) {
	case 0:
		net.Partition(a.id, memtransport.Any)
	case 1:
		net.Cut(a.id, memtransport.Any)
	case 2:
		net.Cut(a.id, b.id)
	case 3:
		// Raft's largest request must pass in less than the timeout.
		net.SetLink(a.id, b.id, memtransport.Link{Latency: 100 * time.Millisecond, BytesPerSecond: 100_000})
	case 4:
		a.stop(t)
		time.Sleep(time.Duration(rng.IntN(20)) * time.Second)
		a.start(t, net)
	default:
		net.Heal()
		net.SetLink(memtransport.Any, memtransport.Any, usual)
	}
}

// TestHourOfFaults runs a cluster for an hour of virtual time, with continuous faults.
func TestHourOfFaults(t *testing.T) {
	t.Run("hashicorp/raft", func(t *testing.T) { hourOfFaults(t, 7, false, lossyForRaft()) })
	t.Run("guarded", func(t *testing.T) { hourOfFaults(t, 7, true, lossy) })
}

func hourOfFaults(t *testing.T, seed uint64, guarded bool, usual memtransport.Link) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		seen := map[memtransport.Fate]int{}
		net := &memtransport.Network{Seed: seed, Trace: func(e memtransport.Event) {
			mu.Lock()
			defer mu.Unlock()
			seen[e.Fate]++
		}}
		net.SetLink(memtransport.Any, memtransport.Any, usual)
		all := startCluster(t, net, 3, guarded)
		rng := rand.New(rand.NewPCG(seed, 0))
		began, acknowledged := time.Now(), []string{}
		for i := 0; time.Since(began) < time.Hour; i++ {
			if rng.IntN(10) == 0 {
				hazards(t, net, all, usual, rng)
			}
			if entry := fmt.Sprint("entry ", i); all.apply(entry) {
				acknowledged = append(acknowledged, entry)
			}
			time.Sleep(time.Duration(rng.IntN(2000)) * time.Millisecond)
		}

		net.Heal()
		net.SetLink(memtransport.Any, memtransport.Any, memtransport.Link{})
		for !all.apply("last") {
			time.Sleep(time.Second)
		}
		time.Sleep(time.Minute) // let delayed messages arrive
		want := all[0].state.All()
		for _, m := range all {
			if got := m.state.All(); !slices.Equal(got, want) {
				t.Errorf("%s has %d entries, %s has %d, or others", m.id, len(got), all[0].id, len(want))
			}
			if n := m.state.Rollbacks(); n > 0 && guarded {
				t.Errorf("the state of %s went back %d times", m.id, n)
			}
			m.stop(t)
		}
		for _, entry := range acknowledged {
			if !slices.Contains(want, entry) {
				t.Errorf("%s was acknowledged and is lost", entry)
			}
		}
		mu.Lock()
		defer mu.Unlock()
		t.Logf("%d entries acknowledged; messages: %v", len(acknowledged), seen)
		for _, fate := range []memtransport.Fate{memtransport.Held, memtransport.Copied, memtransport.Dropped, memtransport.Cut, memtransport.Refused} {
			if seen[fate] == 0 {
				t.Errorf("no message was %s", fate)
			}
		}
	})
}
