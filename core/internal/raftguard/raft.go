package raftguard

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/await"
	"github.com/forkbikash/keyval/transport/guard"
)

// Store is what a node keeps its log and its vote in.
type Store interface {
	raft.LogStore
	raft.StableStore
}

// Config is what a [Raft] is made of. All but the last group is required.
type Config struct {
	Raft      *raft.Config
	Address   raft.ServerAddress // where others reach Transport
	FSM       raft.BatchingFSM
	Store     Store
	Snapshots raft.SnapshotStore
	Transport raft.Transport
	Logger    *slog.Logger

	// Verify says whether a snapshot that another node sends is whole.
	Verify func(io.Reader) error
	// Told is called with what the leader of a term says that is committed.
	Told func(term, commit uint64)
	// Committed is called when enough members have what is to be applied, of which this one may
	// not be. Nil for nobody.
	Committed func()
	// Fail is told why the node cannot go on: its disk failed.
	Fail func(error)
	// Stored is told up to which index the own disk has what was written while this node
	// leads. Nil tells nobody.
	Stored func(index uint64)
	// StateBytes is the size of the state, on which that of the log depends.
	StateBytes func() uint64
	// Yields says whether others are to lead rather than this node.
	Yields func() bool

	Bootstrap     bool  // founds a cluster of this node alone
	LogCache      int   // newest entries held in memory; none below 1
	SnapshotBytes int64 // of entries that make a snapshot worthwhile; 0 for a default, negative for any number
}

// Raft is a node's hashicorp/raft.
type Raft struct {
	*raft.Raft // there once Start has returned

	// Log is the log as Raft reads it.
	Log raft.LogStore
	// Transport is what Raft sends its requests by. Others may, too.
	Transport raft.Transport

	config   Config
	guard    *guard.Guard
	stored   leaderLog
	size     logSize
	last     lastCandidate
	reloadMu sync.Mutex            // held while an election is hurried
	refused  atomic.Pointer[error] // why the newest snapshot was not restored at the start

	ctx     context.Context // of what this package does by itself
	cancel  context.CancelFunc
	began   time.Time
	started atomic.Bool // whether Raft is there
	stopped chan struct{}
	work    sync.WaitGroup
}

// New returns a Raft that has yet to be started.
func New(c Config) *Raft {
	r := &Raft{config: c, stopped: make(chan struct{})}
	r.size.overdue = make(chan struct{}, 1)
	r.stored.Store, r.stored.fail, r.stored.onStored = c.Store, c.Fail, c.Stored
	r.stored.leads = func() bool { return r.started.Load() && r.State() == raft.Leader }
	r.Log = &replacedLog{LogStore: &r.stored, end: func() uint64 {
		if !r.started.Load() {
			return 0
		}
		return r.LastIndex()
	}}
	if c.LogCache > 0 {
		r.Log = &logCache{LogStore: r.Log, maxEntries: c.LogCache}
	}
	r.Transport, r.guard = guard.WrapWith(c.Transport, guard.Hooks{Sending: r.sending, Received: r.received})
	return r
}

// Start has Raft begin with what its stores hold. What this package does by itself ends
// with ctx, or when Raft is stopped.
func (r *Raft) Start(ctx context.Context) error {
	r.ctx, r.cancel = context.WithCancel(ctx)
	r.began = time.Now()
	c := &r.config
	snaps, err := repairHistory(c.Snapshots, c.Store, c.Logger)
	if err != nil {
		return err
	}
	if c.Bootstrap {
		self := raft.Server{ID: c.Raft.LocalID, Address: c.Address}
		err := raft.BootstrapCluster(c.Raft, c.Store, withoutFirstTerm{c.Store}, snaps, r.Transport, raft.Configuration{Servers: []raft.Server{self}})
		if err != nil {
			return fmt.Errorf("found the cluster: %w", err)
		}
	}
	terms := termStore{&r.stored, r.started.Load, c.Fail}
	r.Raft, err = newRaft(c.Raft, breakable(stateMachine{c.FSM, r}), r.Log, r.guard.StableStore(terms), sizedSnapshots{snaps, r}, r.Transport)
	if refused := r.refused.Load(); refused != nil {
		if err == nil {
			_ = Wait(r.Shutdown().Error, stopTimeout) // what it was refused for counts
		}
		return fmt.Errorf("the newest snapshot cannot be restored: restore it, or let this node join again with an empty data directory: %w", *refused)
	}
	if err != nil {
		return fmt.Errorf("start Raft: %w", err)
	}
	r.started.Store(true)
	r.guard.Attach(r.Raft)
	r.work.Go(r.boundLog)
	r.work.Go(r.noticeSilence)
	r.work.Go(r.campaignIfRemoved)
	return nil
}

// Header is that of this node's own requests.
func (r *Raft) Header() raft.RPCHeader {
	id := r.config.Raft.LocalID
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: r.config.Transport.EncodePeer(id, r.config.Address)}
}

// sending is called with each request for entries before transport/guard bounds it.
func (r *Raft) sending(request *raft.AppendEntriesRequest) {
	r.stored.hideCommit(request)
	attachCommit(request)
}

// received makes a request such that Raft can take it, and says whether it may now. One
// that it may not is answered, or waits for its time.
func (r *Raft) received(rpc *raft.RPC) bool {
	switch request := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		if request.Term == 0 { // no leader has that term: somebody asks whether this node is there
			rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: r.Header(), LastLog: r.LastIndex()}, nil)
			return false
		}
		if !IsHeartbeat(request) && r.stored.flush(r.stopped) != nil {
			rpc.Respond(new(raft.AppendEntriesResponse), raft.ErrRaftShutdown)
			return false
		}
		if r.isEarlyCommit(request) {
			rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: r.Header(), Term: request.Term, LastLog: r.LastIndex(), NoRetryBackoff: true}, nil)
			return false
		}
		r.config.Told(request.Term, attachedCommit(request))
	case *raft.InstallSnapshotRequest:
		if applied := r.AppliedIndex(); request.LastLogIndex <= applied { // transport/guard does so
			r.config.Logger.Info("skipping a snapshot of what is applied already", "index", request.LastLogIndex, "applied", applied)
			return true
		}
		rpc.Reader = &receivedSnapshot{Reader: rpc.Reader, verify: r.config.Verify}
	case *raft.RequestVoteRequest:
		return r.deliverAfter(*rpc, r.untilVote(request), func() {})
	case *raft.RequestPreVoteRequest:
		r.noteCandidate(request)
		wait, before := r.untilVote(request), func() {}
		if r.leaderInDoubt() {
			wait, before = max(wait, 1), r.awaitLeaderVerdict
		}
		return r.deliverAfter(*rpc, wait, before)
	}
	return true
}

// deliverAfter says whether Raft may have a request now. If it is to wait, Raft gets it after that time and
// whatever comes first then.
func (r *Raft) deliverAfter(later raft.RPC, wait time.Duration, first func()) (now bool) {
	if wait <= 0 {
		return true
	}
	go func() { // ends with the transport
		await.Sleep(r.ctx, wait)
		first()
		r.guard.Enqueue(later)
	}()
	return false
}

// IsHeartbeat tells a heartbeat as hashicorp/raft does (decodeRPC in its
// net_transport.go).
func IsHeartbeat(r *raft.AppendEntriesRequest) bool {
	return r.PrevLogEntry == 0 && r.PrevLogTerm == 0 && len(r.Entries) == 0 && r.LeaderCommitIndex == 0
}

// stateMachine is a node's, as Raft has it.
type stateMachine struct {
	raft.BatchingFSM
	raft *Raft
}

// ApplyBatch waits until this node has on its disk what it applies: see leaderLog.
func (m stateMachine) ApplyBatch(logs []*raft.Log) []any {
	if m.raft.config.Committed != nil {
		m.raft.config.Committed()
	}
	if err := m.raft.stored.await(logs[len(logs)-1].Index, nil); err != nil {
		m.raft.config.Fail(err)
	}
	m.raft.size.add(logs)
	return m.BatchingFSM.ApplyBatch(logs)
}

// Snapshot implements raft.FSM.
func (m stateMachine) Snapshot() (raft.FSMSnapshot, error) {
	m.raft.size.pin()
	return m.BatchingFSM.Snapshot()
}

// Restore has the first failure be final while Raft starts. hashicorp/raft tries older
// snapshots then (restoreSnapshot in its api.go), and what lies between would be lost.
func (m stateMachine) Restore(rc io.ReadCloser) error {
	if refused := m.raft.refused.Load(); refused != nil {
		_ = rc.Close() // nothing was read
		return *refused
	}
	err := m.BatchingFSM.Restore(rc)
	if err == nil {
		m.raft.size.restored()
	} else if !m.raft.started.Load() {
		m.raft.refused.Store(&err)
	}
	return err
}
