package guarded_test

import (
	"encoding/json"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/examples/guarded"
)

// A replica is a node whose state is the list of the commands that it has applied.
type replica struct {
	raft *raft.Raft
	wire *raft.InmemTransport

	mu       sync.Mutex
	commands []string
}

func (r *replica) Apply(l *raft.Log) any {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.commands = append(r.commands, string(l.Data))
	return nil
}

func (r *replica) Restore(from io.ReadCloser) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return json.NewDecoder(from).Decode(&r.commands)
}

func (r *replica) state() list {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.commands)
}

func (r *replica) Snapshot() (raft.FSMSnapshot, error) { return r.state(), nil }

type list []string

func (l list) Persist(sink raft.SnapshotSink) error { return json.NewEncoder(sink).Encode(l) }
func (list) Release()                               {}

// connect disconnects all replicas, and connects some of them to each other.
func connect(all []*replica, some ...*replica) {
	for _, r := range all {
		r.wire.DisconnectAll()
	}
	for _, from := range some {
		for _, to := range some {
			from.wire.Connect(to.wire.LocalAddr(), to.wire)
		}
	}
}

// A deposed leader keeps uncommitted entries on raft-boltdb, and then gets a snapshot. When it leads
// again, it must not send them to a member that lags behind (hashicorp/raft#697).
func TestDeposedLeaderDropsUncommittedEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		start := func(id raft.ServerID, trailing uint64) *replica {
			r, c := new(replica), raft.DefaultConfig()
			c.LocalID, c.Logger, c.TrailingLogs = id, hclog.NewNullLogger(), trailing
			_, r.wire = raft.NewInmemTransport(raft.ServerAddress(id))
			node, store, err := guarded.Start(c, r, raft.NewInmemSnapshotStore(), r.wire, t.TempDir(), func(err error) { t.Error(err) })
			must(err)
			t.Cleanup(func() {
				must(node.Shutdown().Error())
				must(store.Close())
			})
			r.raft = node
			return r
		}
		settle := func() { time.Sleep(time.Minute) }
		leader := func(some ...*replica) *raft.Raft {
			t.Helper()
			settle()
			i := slices.IndexFunc(some, func(r *replica) bool { return r.raft.State() == raft.Leader })
			if i < 0 {
				t.Fatal("no leader")
			}
			return some[i].raft
		}
		a, b, c, lagging := start("a", 1000), start("b", 1), start("c", 1), start("d", 1)
		all := []*replica{a, b, c, lagging}
		connect(all, all...)
		must(a.raft.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}}}).Error())
		must(leader(a).AddVoter("b", "b", 0, 0).Error())
		must(a.raft.AddVoter("c", "c", 0, 0).Error())
		must(a.raft.AddNonvoter("d", "d", 0, 0).Error())
		settle()

		connect(all)
		for range 100 {
			a.raft.Apply([]byte("uncommitted"), 0)
		}
		connect(all, b, c)
		next := leader(b, c)
		for range 80 {
			must(next.Apply([]byte("committed"), 0).Error())
		}
		settle()
		must(b.raft.Snapshot().Error())
		must(c.raft.Snapshot().Error())
		connect(all, a, b, c)
		must(leader(b, c).Apply([]byte("after the snapshot"), 0).Error())
		must(leader(b, c).LeadershipTransferToServer("a", "a").Error())
		connect(all, a, b, c)
		a.wire.Connect("d", lagging.wire)
		must(leader(a).Barrier(0).Error())
		settle()

		for _, r := range all {
			if got, want := r.state(), b.state(); !slices.Equal(got, want) || slices.Contains(got, "uncommitted") {
				t.Errorf("%s applied %d commands, %q, want the %d committed ones", r.wire.LocalAddr(), len(got), slices.Compact(got), len(want))
			}
		}
	})
}
