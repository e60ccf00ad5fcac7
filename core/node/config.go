package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/internal/raftguard"
)

// Store is what a node keeps its log and its vote in.
type Store interface {
	raft.LogStore
	raft.StableStore
}

// Config is what a node is opened with. The first group is required.
type Config struct {
	ID        string // unique in the cluster, and the same for the directory's life
	RaftAddr  string // where peers reach Transport
	ClusterID string // of the cluster it founds or joins
	Store     Store
	Snapshots raft.SnapshotStore
	Transport raft.Transport

	HTTPAddr      string // where clients and peers reach its HTTP interface
	Incarnation   uint64 // of its data directory; 0 means unknown
	LogStoreName  string // shown to others
	TransportName string // shown to others

	// EncryptionChange is the last change of the cluster's encryption that the node has
	// carried out; see [Node.Encryption].
	EncryptionChange uint64

	// Nonvoter has the node join as one that does not vote. A member stays what it is.
	Nonvoter bool

	// Bootstrap founds a cluster of this node alone. It is refused when Store or
	// Snapshots hold anything: see [HasState].
	Bootstrap bool

	// Raft's timings and limits; zero means the default. See [Timing].
	Timing Timing

	// Logger receives the node's and Raft's events. Nil discards them.
	Logger *slog.Logger

	// OnFail is told, once, why the node cannot go on: an entry it cannot read, a
	// snapshot of another cluster. From then on nothing is applied, and the
	// process should end. Nil ignores it.
	OnFail func(error)

	// OnCommit is told of each log entry that was proposed here and answered. It must
	// return at once. Nil ignores them.
	OnCommit func(Commit)

	// OnProposal is told what became of commands that were proposed here together, with the
	// context in which they were. It must return at once. Nil ignores them.
	OnProposal func(context.Context, Proposal)

	// OnRemoveSilent is told of a member that this node, as the leader, has removed by itself,
	// since it was silent for longer than the cluster's settings allow. Nil ignores it.
	OnRemoveSilent func(member string, silent time.Duration)

	// OnStored is told, while this node leads, of each member whose disk has the log up to an
	// index: this node by itself, and others as soon as they say so. It must return at once.
	// Nil ignores them.
	OnStored func(member string, index uint64)
}

// RaftLogger gives parts of hashicorp/raft a logger that writes to l, at l's level.
func RaftLogger(l *slog.Logger) hclog.Logger { return raftguard.Logger(l) }

// Timing holds Raft's tunables. Zero fields take the defaults.
type Timing struct {
	HeartbeatTimeout  time.Duration // silence before a follower stands for election; default 1 s
	ElectionTimeout   time.Duration // a candidate's wait for votes, at least HeartbeatTimeout; default 1 s
	CommitTimeout     time.Duration // how late a follower learns of the newest commit that could not be told at once; default 50 ms, at most half of HeartbeatTimeout
	SnapshotInterval  time.Duration // how often to consider a snapshot; default 120 s
	SnapshotThreshold uint64        // entries since the last one that make a snapshot worthwhile; default 8192
	SnapshotBytes     int64         // bytes of them that do, and bound what is kept behind it; default 64 MiB and a quarter of the state, negative for any number
	TrailingLogs      uint64        // entries kept behind a snapshot; default 10240
	LogCache          int           // newest entries held in memory, 8 MiB of them at most; default 512, negative for none
	EntryCommands     int           // commands that may share a log entry, and so a sync; default 512
}

func (t Timing) withDefaults() Timing {
	d := raft.DefaultConfig()
	or := func(v *time.Duration, def time.Duration) {
		if *v == 0 {
			*v = def
		}
	}
	or(&t.HeartbeatTimeout, d.HeartbeatTimeout)
	or(&t.ElectionTimeout, max(d.ElectionTimeout, t.HeartbeatTimeout))
	or(&t.CommitTimeout, d.CommitTimeout)
	or(&t.SnapshotInterval, d.SnapshotInterval)
	if t.SnapshotThreshold == 0 {
		t.SnapshotThreshold = d.SnapshotThreshold
	}
	if t.TrailingLogs == 0 {
		t.TrailingLogs = d.TrailingLogs
	}
	if t.LogCache == 0 {
		t.LogCache = 512
	}
	if t.EntryCommands == 0 {
		t.EntryCommands = maxEntryCommands
	}
	return t
}

// lease is how long a leader takes itself for one without hearing from a quorum. It
// ends well before a follower stands for election, so that an old leader steps down
// before a new one can be chosen.
func (t Timing) lease() time.Duration { return t.HeartbeatTimeout / 2 }

// raftConfig is c as hashicorp/raft wants it.
func (c *Config) raftConfig(notify chan<- bool) *raft.Config {
	r := raft.DefaultConfig()
	r.LocalID = raft.ServerID(c.ID)
	r.HeartbeatTimeout = c.Timing.HeartbeatTimeout
	r.ElectionTimeout = c.Timing.ElectionTimeout
	r.LeaderLeaseTimeout = c.Timing.lease()
	r.CommitTimeout = min(c.Timing.CommitTimeout, c.Timing.HeartbeatTimeout/2)
	r.SnapshotInterval = c.Timing.SnapshotInterval
	r.SnapshotThreshold = c.Timing.SnapshotThreshold
	r.TrailingLogs = c.Timing.TrailingLogs
	r.NotifyCh = notify
	r.ShutdownOnRemove = false // removal is announced by Node.Removed, and the app decides
	r.NoLegacyTelemetry = true
	r.Logger = raftguard.Logger(c.Logger)
	return r
}

func (c *Config) check() error {
	switch {
	case c.ID == "" || c.RaftAddr == "":
		return errors.New("node: ID and RaftAddr are required")
	case c.ClusterID == "":
		return errors.New("node: ClusterID is required")
	case c.Store == nil || c.Snapshots == nil || c.Transport == nil:
		return errors.New("node: Store, Snapshots and Transport are required")
	}
	if err := raft.ValidateConfig(c.raftConfig(nil)); err != nil {
		return fmt.Errorf("node: Raft settings: %w", err)
	}
	return nil
}

// Record is what a node opened with c would have the cluster know of it. Before
// it is opened, it joins with that.
func (c Config) Record() JoinRequest {
	return JoinRequest{
		Peer:           Peer{c.ID, c.RaftAddr, c.HTTPAddr},
		ClusterID:      c.ClusterID,
		Incarnation:    c.Incarnation,
		LogStore:       c.LogStoreName,
		Transport:      c.TransportName,
		CommandVersion: command.Version,

		EncryptionChange: c.EncryptionChange,
		Nonvoter:         c.Nonvoter,
	}
}

// HasState says whether store or snapshots hold anything: whether this is a
// node that ran before. What an interrupted bootstrap left does not count.
func HasState(store Store, snapshots raft.SnapshotStore) (bool, error) {
	return raftguard.HasState(store, snapshots)
}
