package node

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// Once all members can read the newest version, they write it, and admit no member that is older.
func TestClusterUsesTheNewestVersionOfAll(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		net.cluster(3)
		leader := net.leader()
		net.await("the newest version", func() bool { return leader.Status().MinVersion == command.Version })
		net.put(leader, "k", "v")
		last, err := leader.cfg.Store.LastIndex()
		if err != nil {
			t.Fatal(err)
		}
		var l raft.Log
		if err := leader.cfg.Store.GetLog(last, &l); err != nil || command.VersionOf(l.Data) != command.Version {
			t.Errorf("the write is of version %d, %v, want %d", command.VersionOf(l.Data), err, command.Version)
		}

		if got := versionIn(leader.cfg.Store); got != command.Version {
			t.Errorf("after a restart it would write version %d before it has applied its log, want %d", got, command.Version)
		}
		if got := versionIn(raft.NewInmemStore()); got != 1 {
			t.Errorf("with an empty log it would write version %d, want 1", got)
		}

		var refused *Refusal
		_, err = leader.Join(t.Context(), JoinRequest{ID: "old", RaftAddr: "old", Incarnation: 99, CommandVersion: command.Version - 1})
		if !errors.As(err, &refused) || refused.Code != api.RefusedTooOld {
			t.Errorf("an older release may join: %v", err)
		}
	})
}

// A setting that a new cluster is given at startup counts as explicit.
func TestFirstSettingIsExplicit(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		net.cluster(1)
		leader := net.leader()
		_, err := leader.Propose(t.Context(), command.Configure(&pb.Settings{MaxValueBytes: new(uint64(1 << 20))}))
		if err != nil || leader.State().HasDefault("max_value_bytes") {
			t.Errorf("got %v, and the setting is explicit: %v", err, !leader.State().HasDefault("max_value_bytes"))
		}
	})
}

// slowSnapshots take a second for each piece of a snapshot.
type slowSnapshots struct{ raft.SnapshotStore }

type slowSink struct{ raft.SnapshotSink }

func (s slowSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(v, index, term, c, at, t)
	return slowSink{sink}, err
}

func (s slowSink) Write(b []byte) (int, error) {
	time.Sleep(time.Second)
	return s.SnapshotSink.Write(b)
}

// A closing node does not wait for a large snapshot to finish.
func TestCloseAbortsSnapshot(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		cfg := net.config("n0")
		cfg.Bootstrap, cfg.Snapshots = true, slowSnapshots{cfg.Snapshots}
		n := net.start(cfg)
		net.leader()
		for i := range 30 {
			net.put(n, fmt.Sprint(i), string(make([]byte, 1<<20)))
		}
		written := make(chan error, 1)
		go func() { written <- n.raft.Snapshot().Error() }()
		time.Sleep(time.Second / 2)
		began := time.Now()
		if err := n.Close(); err != nil {
			t.Error(err)
		}
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("it took %v", took)
		}
		if err := <-written; err == nil {
			t.Error("the snapshot was whole: this tests nothing")
		}
		if all, err := cfg.Snapshots.List(); err != nil || len(all) != 0 {
			t.Errorf("there are %d snapshots, %v", len(all), err)
		}
	})
}

// cachingSnapshots counts the blocks that are looked up in its sinks.
type cachingSnapshots struct {
	MemorySnapshots
	lookups atomic.Int32
}

func (s *cachingSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.MemorySnapshots.Create(v, index, term, c, at, t)
	return cachingSink{sink, &s.lookups}, err
}

type cachingSink struct {
	raft.SnapshotSink
	lookups *atomic.Int32
}

func (s cachingSink) CachedBlock([]byte) []byte {
	s.lookups.Add(1)
	return nil
}

func TestSnapshotUsesBlockCacheOfSink(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		cfg, snapshots := net.config("n0"), new(cachingSnapshots)
		cfg.Bootstrap, cfg.Snapshots = true, snapshots
		n := net.start(cfg)
		net.put(net.leader(), "k", "v")
		if err := n.raft.Snapshot().Error(); err != nil || snapshots.lookups.Load() == 0 {
			t.Errorf("got %d lookups and error %v, want a lookup for each block", snapshots.lookups.Load(), err)
		}
	})
}
