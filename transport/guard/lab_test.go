package guard

import (
	"bytes"
	"encoding/json"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
	"github.com/forkbikash/keyval/transport/internal/testbed"
)

// lab has one node that runs Raft, called node, and peers whose messages the test controls.
type lab struct {
	*testing.T
	net     *memtransport.Network
	plain   bool // whether nothing is guarded
	sender  bool // whether the test's nodes are guarded
	guarded bool // whether the Raft node is guarded
	stable  bool // whether its StableStore is guarded too
	logs    bool // and its LogStore
}

// ways are the guarded configurations in which a scenario runs.
type ways map[string]lab

// fault runs a scenario with plain hashicorp/raft, where it must show the fault, and in
// each guarded way, where it must not.
func fault(t *testing.T, guarded ways, shows func(*lab) bool) {
	t.Helper()
	each(t, guarded, func(l *lab) {
		if got := shows(l); got != l.plain {
			l.Errorf("the fault shows: got %t, want %t", got, l.plain)
		}
	})
}

// each runs a scenario with plain hashicorp/raft and in each guarded way, in virtual time.
func each(t *testing.T, guarded ways, scenario func(*lab)) {
	t.Helper()
	run := func(name string, l lab) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l.T, l.net = t, new(memtransport.Network)
				scenario(&l)
			})
		})
	}
	run("plain", lab{plain: true})
	for name, l := range guarded {
		run(name, l)
	}
}

var (
	receiver = ways{"guarded": {guarded: true}}
	sender   = ways{"guarded": {sender: true}}
)

// node runs Raft. It votes, and starts an election when it hears from no leader.
type node struct {
	*raft.Raft
	state *testbed.Register
	log   *raft.InmemStore
	guard *Guard // nil if there is none
}

// setup holds a scenario's overrides.
type setup struct {
	config func(*raft.Config)
	wire   func(raft.Transport) raft.Transport
	log    func(raft.LogStore) raft.LogStore
	stable func(raft.StableStore) raft.StableStore
	hooks  Hooks
}

// start starts node in a cluster with the others, which its first log entry lists.
func (l *lab) start(s setup, others ...string) *node {
	l.Helper()
	c := raft.DefaultConfig()
	c.LocalID, c.Logger = "node", hclog.NewNullLogger()
	if s.config != nil {
		s.config(c)
	}
	n := &node{state: &testbed.Register{}, log: raft.NewInmemStore()}
	var logs raft.LogStore = n.log
	var stable raft.StableStore = n.log
	if s.log != nil {
		logs = s.log(logs)
	}
	if s.stable != nil {
		stable = s.stable(stable)
	}
	var wire raft.Transport = l.open("node")
	if s.wire != nil {
		wire = s.wire(wire)
	}
	g := (*Guard)(nil)
	if l.guarded {
		wire, g = WrapWith(wire, s.hooks)
		n.guard = g
	}
	if l.stable {
		stable = g.StableStore(stable)
	}
	if l.logs {
		logs = g.LogStore(logs)
	}
	var servers []raft.Server
	for _, id := range append([]string{"node"}, others...) {
		servers = append(servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	snapshots := raft.NewInmemSnapshotStore()
	if err := raft.BootstrapCluster(c, n.log, n.log, snapshots, wire, raft.Configuration{Servers: servers}); err != nil {
		l.Fatal(err)
	}
	var err error
	if n.Raft, err = raft.NewRaft(c, n.state, logs, stable, snapshots, wire); err != nil {
		l.Fatal(err)
	}
	if g != nil {
		g.Attach(n.Raft)
	}
	l.Cleanup(func() {
		if err := n.Shutdown().Error(); err != nil {
			l.Error(err)
		}
	})
	return n
}

func (l *lab) open(id string) rafttransport.Transport {
	l.Helper()
	wire, err := l.net.Open(rafttransport.Config{ID: id, Bind: id})
	if err != nil {
		l.Fatal(err)
	}
	return wire
}

// peer is a node that the test controls.
type peer struct {
	*lab
	raft.Transport
	id string
}

// peer opens a peer. If answer is not nil, it handles the peer's requests.
func (l *lab) peer(id string, answer func(raft.RPC)) peer {
	l.Helper()
	wire := l.open(id)
	done := make(chan struct{})
	if answer != nil {
		go func() {
			for {
				select {
				case rpc := <-wire.Consumer():
					answer(rpc)
				case <-done:
					return
				}
			}
		}()
	}
	p := peer{l, wire, id}
	if l.sender {
		var g *Guard
		p.Transport, g = Wrap(wire)
		g.attach(agreeable{})
	}
	l.Cleanup(func() {
		close(done)
		if err := p.Transport.(raft.WithClose).Close(); err != nil {
			l.Error(err)
		}
	})
	return p
}

func (p peer) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(p.id), Addr: []byte(p.id)}
}

// append sends node an AppendEntries request, and reports whether it was accepted.
func (p peer) append(request raft.AppendEntriesRequest) bool {
	p.Helper()
	request.RPCHeader = p.header()
	var resp raft.AppendEntriesResponse
	if err := p.AppendEntries("node", "node", &request, &resp); err != nil {
		p.Fatal(err)
	}
	return resp.Success
}

// entries returns commands of a term, from index first on.
func entries(term, first uint64, data ...string) []*raft.Log {
	var all []*raft.Log
	for i, d := range data {
		all = append(all, &raft.Log{Index: first + uint64(i), Term: term, Data: []byte(d)})
	}
	return all
}

// snapshot sends node a snapshot up to index, with the term of its last entry.
func (p peer) snapshot(term, index, lastTerm uint64, applied ...string) (raft.InstallSnapshotResponse, error) {
	data, err := json.Marshal(applied)
	if err != nil {
		p.Fatal(err)
	}
	return p.install(term, index, lastTerm, len(data), bytes.NewReader(data))
}

func (p peer) install(term, index, lastTerm uint64, size int, data io.Reader) (raft.InstallSnapshotResponse, error) {
	request := &raft.InstallSnapshotRequest{
		RPCHeader: p.header(), SnapshotVersion: 1, Term: term, LastLogIndex: index, LastLogTerm: lastTerm, Size: int64(size),
		Configuration:      raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "node", Address: "node"}, {ID: "a", Address: "a"}}}),
		ConfigurationIndex: 1,
	}
	var resp raft.InstallSnapshotResponse
	err := p.InstallSnapshot("node", "node", request, &resp, data)
	return resp, err
}

// soon is long enough for a message to arrive and be applied, and too short for an election.
func soon() { time.Sleep(100 * time.Millisecond) }
