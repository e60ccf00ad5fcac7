package node

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// These tests cover behavior of hashicorp/raft that keyval relies on.

// Duplicated or delayed entries do not truncate later ones.
func TestLateEntriesDoNotTruncateLog(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		n := net.cluster(3)[1]
		time.Sleep(time.Second)
		net.isolate(n)
		_, trans := raft.NewInmemTransport("raft-n0")
		trans.Connect(n.trans.LocalAddr(), n.trans)
		last, term := n.raft.LastIndex(), n.Term()
		send := func(count uint64) {
			t.Helper()
			request := &raft.AppendEntriesRequest{
				ProtocolVersion: 3, ID: []byte("n0"), Addr: []byte("raft-n0"),
				Term: term, PrevLogEntry: last, PrevLogTerm: term,
			}
			for i := range count {
				request.Entries = append(request.Entries, &raft.Log{Index: last + 1 + i, Term: term, Type: raft.LogNoop})
			}
			var resp raft.AppendEntriesResponse
			if err := trans.AppendEntries("n1", n.trans.LocalAddr(), request, &resp); err != nil || !resp.Success {
				t.Fatalf("%d entries: %+v, %v", count, resp, err)
			}
		}
		send(5)
		send(2)
		if got := n.raft.LastIndex(); got != last+5 {
			t.Errorf("the log ends at %d, want %d", got, last+5)
		}
	})
}

// slowFollower is a store that is slow while its node is a follower.
type slowFollower struct {
	Store
	node *atomic.Pointer[testNode]
}

func (s slowFollower) StoreLogs(logs []*raft.Log) error {
	if n := s.node.Load(); n != nil && n.raft.State() == raft.Follower {
		time.Sleep(300 * time.Millisecond)
	}
	return s.Store.StoreLogs(logs)
}

// A leader changes the membership only once an entry of its term is committed. Until then, an
// earlier leader's change that it has never seen may conflict.
func TestMembershipWaitsForTheTerm(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		var stores []slowFollower
		for i := range 3 {
			cfg := net.config(fmt.Sprintf("n%d", i))
			stores = append(stores, slowFollower{cfg.Store, new(atomic.Pointer[testNode])})
			cfg.Store, cfg.Bootstrap = stores[i], i == 0
			if cfg.Bootstrap {
				net.start(cfg)
			} else {
				net.join(cfg)
			}
		}
		former := net.leader()
		for i, s := range stores {
			s.node.Store(net.nodes[fmt.Sprintf("raft-n%d", i)])
		}
		former.HandOver()
		leader := former
		for leader == former {
			time.Sleep(time.Millisecond)
			for _, n := range net.nodes {
				if n.raft.State() == raft.Leader {
					leader = n
				}
			}
		}
		first := leader.raft.LastIndex()
		for l := new(raft.Log); leader.raft.Log.GetLog(first-1, l) == nil && l.Term == leader.Term(); first-- {
		}
		added := leader.raft.AddNonvoter("n9", "raft-n9", 0, 0)
		for len(leader.servers()) == len(stores) {
			time.Sleep(time.Millisecond)
		}
		if commit := leader.raft.CommitIndex(); commit < first {
			t.Errorf("the membership changed when %d was committed, and the leader's first entry is %d", commit, first)
		}
		if err := added.Error(); err != nil {
			t.Error(err)
		}
	})
}

// An uncommitted membership change is undone with its entry, even on a node that was restarted with
// it.
func TestUncommittedMembershipIsUndone(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		net.cluster(3)
		old := net.leader()
		net.isolate(old)
		if err := old.raft.AddNonvoter("n9", "raft-n9", 0, 0).Error(); err == nil {
			t.Fatal("the change was committed")
		}
		net.kill(old)
		net.put(net.leader(), "k", "v")
		old = net.start(old.cfg)
		if got := len(old.servers()); got != 4 {
			t.Fatalf("it starts with %d members, want 4", got)
		}
		net.awaitKey(old, "k", "v")
		if got := len(old.servers()); got != 3 {
			t.Errorf("%d members, want 3", got)
		}
	})
}

// A member that has reached a later term on its own rejoins: the leader learns of the term, and the
// others may elect a leader for it.
func TestMemberOfALaterTermReturns(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		net.cluster(3)
		leader := net.leader()
		n := net.nodes["raft-n1"]
		if n == leader {
			n = net.nodes["raft-n2"]
		}
		net.isolate(n)
		_, candidate := raft.NewInmemTransport("raft-n9")
		candidate.Connect(n.trans.LocalAddr(), n.trans)
		later := leader.Term() + 5
		if err := candidate.RequestVote(raft.ServerID(n.ID()), n.trans.LocalAddr(), &raft.RequestVoteRequest{
			ProtocolVersion: 3, Addr: []byte("raft-n9"), Term: later, LeadershipTransfer: true,
		}, new(raft.RequestVoteResponse)); err != nil {
			t.Fatal(err)
		}
		net.heal(n)
		net.await("a leader of that term or a later one", func() bool { return net.leader().Term() >= later })
		net.put(net.leader(), "k", "v")
		net.awaitKey(n, "k", "v")
	})
}

// slowly is a snapshot that takes a second to arrive.
type slowly struct{ io.Reader }

func (s slowly) Read(b []byte) (int, error) {
	time.Sleep(time.Second)
	return s.Reader.Read(b)
}

// Delayed entries arrive while the snapshot that replaced them is being installed.
func TestEntriesOvertakenBySnapshot(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		cfg := net.config("n0")
		cfg.Bootstrap, cfg.Timing.TrailingLogs = true, 1
		leader := net.start(cfg)
		net.leader()
		cfg = net.config("n1")
		cfg.Store = contiguous{cfg.Store} // which rejects entries after a gap
		n := net.join(cfg)
		net.join(net.config("n2"))
		time.Sleep(5 * time.Second)
		net.isolate(n)
		late := &raft.AppendEntriesRequest{
			ProtocolVersion: 3, ID: []byte(leader.ID()), Addr: []byte(leader.cfg.RaftAddr),
			Term: leader.Term(), PrevLogEntry: n.raft.LastIndex() - 1, PrevLogTerm: leader.Term(),
		}
		for i := range 10 {
			net.put(leader, fmt.Sprint(i), "v")
		}
		for i := late.PrevLogEntry + 1; i <= late.PrevLogEntry+5; i++ {
			l := new(raft.Log)
			if err := leader.raft.Log.GetLog(i, l); err != nil {
				t.Fatal(err)
			}
			late.Entries = append(late.Entries, l)
		}
		if err := leader.raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		metas, err := leader.cfg.Snapshots.List()
		if err != nil {
			t.Fatal(err)
		}
		meta, data, err := leader.cfg.Snapshots.Open(metas[0].ID)
		if err != nil {
			t.Fatal(err)
		}
		_, trans := raft.NewInmemTransportWithTimeout("raft-n0", time.Minute)
		trans.Connect(n.trans.LocalAddr(), n.trans)
		installed := make(chan error, 1)
		go func() {
			installed <- trans.InstallSnapshot("n1", n.trans.LocalAddr(), &raft.InstallSnapshotRequest{
				RPCHeader: late.RPCHeader, SnapshotVersion: meta.Version, Term: leader.Term(),
				LastLogIndex: meta.Index, LastLogTerm: meta.Term, Size: meta.Size,
				Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex,
			}, new(raft.InstallSnapshotResponse), slowly{data})
		}()
		time.Sleep(100 * time.Millisecond)
		var resp raft.AppendEntriesResponse
		if err := trans.AppendEntries("n1", n.trans.LocalAddr(), late, &resp); err != nil {
			t.Fatal(err)
		}
		if err := <-installed; err != nil {
			t.Fatal(err)
		}
		net.put(leader, "last", "v")
		net.heal(n)
		net.awaitKey(n, "last", "v")
	})
}

// heldStore blocks writes while the test holds its turn.
type heldStore struct {
	Store
	turn chan struct{}
}

func (s heldStore) StoreLogs(logs []*raft.Log) error {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	return s.Store.StoreLogs(logs)
}

// A write is acknowledged only once the leader's disk has it, even if the follower had it long before.
// Neither shows it sooner.
func TestWriteWaitsForLeadersDisk(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		cfg := net.config("n0")
		disk := heldStore{cfg.Store, make(chan struct{}, 1)}
		cfg.Store, cfg.Bootstrap = disk, true
		leader := net.start(cfg)
		follower := net.join(net.config("n1"))
		net.put(leader, "k", "old")
		net.awaitKey(follower, "k", "old")

		disk.turn <- struct{}{}
		last := follower.raft.LastIndex()
		put := make(chan struct{})
		go func() {
			defer close(put)
			net.put(leader, "k", "new")
		}()
		net.await("the entry at the follower", func() bool { return follower.raft.LastIndex() > last })
		time.Sleep(time.Second)
		select {
		case <-put:
			t.Error("the write is acknowledged, and not on the leader's disk")
		default:
		}
		for _, n := range []*testNode{leader, follower} {
			if got := n.Get([]byte("k")).Value; got.String() != "old" {
				t.Errorf("%s shows %q, which is not on the leader's disk", n.ID(), got)
			}
		}
		<-disk.turn
		<-put
		net.awaitKey(follower, "k", "new")
	})
}

// fullDisk is a store that cannot save a term once it is full.
type fullDisk struct {
	Store
	full *atomic.Bool
}

var errFull = errors.New("no space left")

func (s fullDisk) SetUint64(key []byte, value uint64) error {
	if s.full.Load() {
		return errFull
	}
	return s.Store.SetUint64(key, value)
}

// hashicorp/raft panics if it cannot save a term. A node instead reports why it must stop, and can
// still be closed.
func TestFailureToSaveTermStopsNode(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		cfg, full := net.config("n0"), new(atomic.Bool)
		cfg.Store, cfg.Bootstrap = fullDisk{cfg.Store, full}, true
		n := net.start(cfg)
		net.leader()
		for _, id := range []string{"n1", "n2"} {
			net.join(net.config(id))
		}
		full.Store(true)
		n.HandOver()
		net.await("the node to fail", func() bool { return len(n.failures()) > 0 })
		if got := n.failures(); !errors.Is(got[0], errFull) {
			t.Errorf("it failed with %v", got)
		}
		net.kill(n)

		cfg.Bootstrap = false
		if _, err := net.tryStart(cfg); err == nil || !strings.Contains(err.Error(), errFull.Error()) {
			t.Errorf("started again it says %v", err)
		}
	})
}
