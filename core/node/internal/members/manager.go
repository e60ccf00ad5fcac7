package members

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/outcome"
	"github.com/forkbikash/keyval/core/node/internal/peers"
)

// Log is the replicated log, with the state and the configuration that result from it. Its methods
// are called concurrently.
type Log interface {
	// State returns the applied state. A snapshot replaces it, so callers must not keep it.
	State() *fsm.State
	// Version returns the newest version that the cluster lets this node write.
	Version() uint32
	// Propose returns once c is applied. Its errors are those of node.Node.Propose, and the reason
	// why the state machine has rejected c.
	Propose(ctx context.Context, c *pb.Command) error
	// Configuration returns Raft's latest configuration, which may not be committed yet.
	Configuration() []raft.Server
	// Reconfigure returns once a change of the configuration is committed, or has timed out.
	Reconfigure(change raft.ConfigurationChangeCommand, id raft.ServerID, addr raft.ServerAddress) error
	LastIndex() uint64
	CommitIndex() uint64
}

// Leadership tells whether this node leads and has applied the entries of its predecessors.
type Leadership interface {
	// Await returns nil once that is so, and an error if the node does not lead.
	Await(ctx context.Context) error
	// Holds reports whether it is so now. It does not block.
	Holds() bool
	// Redirect returns the error for a request while it is not. It waits for a transfer to end, so the
	// caller must hold no lock.
	Redirect(ctx context.Context) error
	// Since returns when it last became so. It is valid once Await or Holds has succeeded.
	Since() time.Time
	// Resign transfers leadership. It always returns an error, which names the next leader if possible.
	Resign(ctx context.Context) error
}

// Config configures a [Manager]. Fields without a comment are as in node.Config.
type Config struct {
	ID, RaftAddr, HTTPAddr, ClusterID string
	SharedHTTPAddrs                   bool
	HeartbeatTimeout, ElectionTimeout time.Duration
	ChangeTimeout                     time.Duration // for a nonvoter to catch up before it is promoted
	Logger                            *slog.Logger
	OnRemoveSilent                    func(member string, silent time.Duration)

	// These are required. They may be called under the membership lock.
	Self      func() JoinRequest         // returns this node's current record
	NameOf    func(etcdID uint64) string // returns "" if no member has that id
	OnForget  func(raft.ServerID)        // a member has left, moved or been replaced
	OnRemoved func()                     // this node has removed itself
}

// A Manager makes one change of the membership at a time. Its only goroutines that outlive a call
// are promotions; see [Manager.Lead].
type Manager struct {
	cfg    Config
	log    *slog.Logger
	raft   Log
	leader Leadership
	peers  *peers.Tracker

	locked chan struct{} // the membership lock
	joins  joins
}

// New returns a manager. It starts nothing.
func New(cfg Config, log Log, leader Leadership, tracker *peers.Tracker) *Manager {
	return &Manager{cfg: cfg, log: cfg.Logger, raft: log, leader: leader, peers: tracker, locked: make(chan struct{}, 1)}
}

// Lead lets promotions run until ctx ends, which it must when leadership is lost. The caller must then
// call wait.
func (mg *Manager) Lead(ctx context.Context) (wait func()) {
	mg.joins.start(ctx)
	return mg.joins.end
}

// SyncPeers updates the tracker from the membership, on any node. It returns false if ctx ends first.
func (mg *Manager) SyncPeers(ctx context.Context) bool {
	if !mg.lock(ctx) {
		return false
	}
	defer mg.unlock()
	mg.syncPeers()
	return true
}

// lock waits until no other change is under way. It returns false if ctx ends first.
func (mg *Manager) lock(ctx context.Context) bool {
	select {
	case mg.locked <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (mg *Manager) unlock() { <-mg.locked }

// lockAsLeader is lock for a request. It fails if the node lost leadership, or lost and regained it,
// while it waited for the lock.
func (mg *Manager) lockAsLeader(ctx context.Context) error {
	if !mg.lock(ctx) {
		return fmt.Errorf("%w: another membership change is under way", outcome.ErrBusy)
	}
	if ctx.Err() != nil {
		mg.unlock()
		return errEndedEarly
	}
	if !mg.leader.Holds() {
		mg.unlock()
		return mg.leader.Redirect(ctx)
	}
	return nil
}

// lockEstablished takes the membership lock once this node leads and knows the members.
func (mg *Manager) lockEstablished(ctx context.Context) error {
	if err := mg.leader.Await(ctx); err != nil {
		return err
	}
	return mg.lockAsLeader(ctx)
}

func (mg *Manager) raftID() raft.ServerID { return raft.ServerID(mg.cfg.ID) }

func (mg *Manager) servers() []raft.Server { return WithoutMarks(mg.raft.Configuration()) }

func (mg *Manager) peerState(id raft.ServerID) peers.Peer { return mg.peers.Get(id, time.Now()) }

// record returns the cluster's record of member id, or nil.
func (mg *Manager) record(id string) *pb.Member {
	if m, ok := mg.raft.State().Member(id); ok {
		return m
	}
	return nil
}

func (mg *Manager) httpAddr(id string) string {
	if id == mg.cfg.ID {
		return mg.cfg.HTTPAddr
	}
	return mg.record(id).GetHttpAddr()
}
