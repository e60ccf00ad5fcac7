package guard

import (
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
	"github.com/forkbikash/keyval/transport/grpctransport"
	"github.com/forkbikash/keyval/transport/internal/testbed"
	"github.com/forkbikash/keyval/transport/tcp"
)

// opener opens the transport of each node in turn.
type opener func(id string) raft.Transport

func ours(t *testing.T, open rafttransport.Opener, bind func(id string) string) opener {
	return func(id string) raft.Transport {
		wire, err := open(rafttransport.Config{ID: id, Bind: bind(id)})
		if err != nil {
			t.Fatal(err)
		}
		return wire
	}
}

func networkTransport(t *testing.T) opener {
	return func(string) raft.Transport {
		wire, err := raft.NewTCPTransport("127.0.0.1:0", nil, 3, time.Second, io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		return wire
	}
}

// A cluster in which one node has no guard elects, commits, transfers leadership and stops, over every
// transport.
func TestMixedCluster(t *testing.T) {
	// hashicorp/raft's transport leaves incoming connections open when it closes.
	t.Cleanup(func() {
		goleak.VerifyNone(t, goleak.IgnoreAnyFunction("github.com/hashicorp/raft.(*NetworkTransport).handleConn"))
	})
	port := func(string) string { return testbed.FreeAddr(t) }
	for name, open := range map[string]opener{
		"tcp":                   ours(t, tcp.Open, port),
		"grpc":                  ours(t, grpctransport.Open, port),
		"memtransport":          ours(t, new(memtransport.Network).Open, func(id string) string { return id }),
		"raft.NetworkTransport": networkTransport(t),
		"raft.InmemTransport": func(id string) raft.Transport {
			_, wire := raft.NewInmemTransport(raft.ServerAddress(id))
			return wire
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			mixedCluster(t, open)
		})
	}
}

type member struct {
	*raft.Raft
	state *testbed.Register
}

func mixedCluster(t *testing.T, open opener) {
	t.Helper()
	var plain, wires []raft.Transport
	var guards []*Guard
	var servers []raft.Server
	for i := range 3 {
		id := fmt.Sprint("node", i)
		wire, g := open(id), (*Guard)(nil)
		plain = append(plain, wire)
		if i > 0 {
			wire, g = Wrap(wire)
		}
		wires, guards = append(wires, wire), append(guards, g)
		servers = append(servers, raft.Server{ID: raft.ServerID(id), Address: wire.LocalAddr()})
	}
	var members []member
	for i, wire := range wires {
		if w, ok := wire.(raft.WithPeers); ok {
			others := plain
			if guards[i] != nil {
				others = wires // a guarded node uses them unchanged
			}
			for _, other := range others {
				w.Connect(other.LocalAddr(), other)
			}
		}
		c := raft.DefaultConfig()
		c.LocalID, c.Logger = servers[i].ID, hclog.NewNullLogger()
		store, snapshots := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
		if err := raft.BootstrapCluster(c, store, store, snapshots, wire, raft.Configuration{Servers: servers}); err != nil {
			t.Fatal(err)
		}
		var stable raft.StableStore = store
		if guards[i] != nil {
			stable = guards[i].StableStore(store)
		}
		m := member{state: &testbed.Register{}}
		var err error
		if m.Raft, err = raft.NewRaft(c, m.state, store, stable, snapshots, wire); err != nil {
			t.Fatal(err)
		}
		if guards[i] != nil {
			guards[i].Attach(m.Raft)
		}
		members = append(members, m)
		defer func() {
			if err := m.Shutdown().Error(); err != nil {
				t.Error(err)
			}
		}()
	}
	var want []string
	for i := range members { // each is the leader once
		entry := fmt.Sprint("entry", i)
		want = append(want, entry)
		await(t, fmt.Sprintf("node%d to commit as the leader", i), func() bool {
			lead(t, members, i)
			return members[i].Apply([]byte(entry), 10*time.Second).Error() == nil
		})
	}
	for i, m := range members {
		await(t, fmt.Sprint(want, " at ", i), func() bool {
			return slices.Equal(slices.Compact(m.state.All()), want) // an entry may have been retried
		})
	}
}

// lead transfers leadership to one of the members.
func lead(t *testing.T, members []member, i int) {
	t.Helper()
	next := members[i]
	await(t, fmt.Sprintf("node%d to lead", i), func() bool {
		for _, m := range members {
			if m.Raft != next.Raft && m.State() == raft.Leader {
				_, id := m.LeaderWithID()
				for _, s := range m.GetConfiguration().Configuration().Servers {
					if s.ID != id && s.ID == raft.ServerID(fmt.Sprint("node", i)) {
						_ = m.LeadershipTransferToServer(s.ID, s.Address).Error() // retried on failure
					}
				}
			}
		}
		return next.State() == raft.Leader
	})
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !done(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("waited a minute for %s", what)
		}
	}
}
