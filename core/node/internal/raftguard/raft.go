package raftguard

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/invariants"
	"github.com/forkbikash/keyval/core/tick"
	"github.com/forkbikash/keyval/transport/guard"
)

// Store holds a node's log and vote.
type Store interface {
	raft.LogStore
	raft.StableStore
}

// Config configures a [Raft]. All fields except the last group are required.
type Config struct {
	Raft      *raft.Config
	Address   raft.ServerAddress // where others reach Transport
	FSM       raft.BatchingFSM
	Store     Store
	Snapshots raft.SnapshotStore
	Transport raft.Transport
	Logger    *slog.Logger

	// Verify checks that a snapshot from another node is intact.
	Verify func(io.Reader) error
	// OnLeaderCommit is called with each commit index received from the leader of a term, and a time
	// at which the leader had no higher one. That time is zero if it is unknown.
	OnLeaderCommit func(term, commit uint64, asOf time.Time)
	// LedUntil returns the latest time, up to now, by which no term after the given one can have had a
	// leader, if follower is still in that term. It is zero if there is none. Only [Raft.Stamp] calls it.
	LedUntil func(term uint64, follower raft.ServerID) time.Time
	// Probe returns an error if a member's process does not answer. Nil turns early elections off.
	Probe func(raft.ServerID, raft.ServerAddress) error
	// Received is called with the requests that arrive, except perhaps heartbeats. It may be nil.
	Received func(request any)
	// CheckSender returns an error if Raft must not see a request. Nil accepts all, even from other clusters.
	CheckSender func(request any) error
	// Hears reports whether this node is in contact with a member. That is the Success of the response
	// to the member's reachability probe. It may be nil.
	Hears func(raft.ServerID) bool
	// Committed is called when Raft considers the entries to apply committed, although this node
	// may not have stored them yet. It may be nil.
	Committed func()
	// Fail is called when the node cannot continue because its disk failed.
	Fail func(error)
	// Appending is called on the leader with its new entries, before they are stored or sent. It may
	// be nil.
	Appending func(logs []*raft.Log)
	// Stored is called on the leader with the index up to which its own disk has the log. It may be
	// nil.
	Stored func(index uint64)
	// StateBytes returns the size of the state, which determines the size limit of the log.
	StateBytes func() uint64
	// Yields reports whether this node should leave leadership to others.
	Yields func() bool
	// MayVote reports whether this node may take part in elections. Nil means always.
	MayVote func() bool
	// Positions returns, on the leader, the members to keep the log for, each with the entry after
	// which it needs the log. It may be nil.
	Positions func() map[raft.ServerID]uint64
	// LinksPassed reports whether this node's links have just passed the test that a leader asked for. It
	// may be nil.
	LinksPassed func() bool
	// CannotForward reports whether this node cannot forward requests to its leader. It may be nil.
	CannotForward func() bool
	// HasSpace reports whether the log's disk has room for that many more bytes. It may be nil.
	HasSpace func(bytes uint64) bool

	ClusterID     string // requests of other clusters are refused, unless it is empty
	Bootstrap     bool   // creates a cluster with this node as its only member
	LogCache      int    // newest entries held in memory; none below 1
	SnapshotBytes int64  // bytes of new entries that trigger a snapshot; 0 for the default, negative for no limit

	ScaleSnapshots bool // Raft's SnapshotThreshold and TrailingLogs grow with the state

	ClockError time.Duration // is added to the wall clock, for tests
}

// Raft is a node's hashicorp/raft.
type Raft struct {
	*raft.Raft // set once Start has returned

	// Log is the log, including a leader's entries that are not stored yet. It may be empty after a
	// snapshot was installed.
	Log raft.LogStore
	// Transport is the transport that Raft sends its requests on. Callers may use it too.
	Transport raft.Transport

	config      Config
	guard       *guard.Guard
	stored      leaderLog
	disk        timedStore
	size        logSize
	snapshots   repairedSnapshots
	last        lastCandidate
	competitors competitors
	detector    detector
	promises    promises
	followers   followers
	unstamped   arrivals
	ballot      ballot
	budgets     sync.Map              // bytes for the next request that catches up, by server id
	sent        sync.Map              // sentRequest by server id, if invariants are enabled
	withheld    atomic.Uint64         // the term in which the last vote was withheld; 0 if it was saved
	reloadMu    sync.Mutex            // held while Raft's configuration is changed
	refused     atomic.Pointer[error] // why the newest snapshot was not restored at the start

	forgottenLease time.Duration // see forgottenleader.go

	cluster       clusterTag
	warnedForeign atomic.Pointer[time.Time] // when a request of another cluster was last logged
	warnedDropped atomic.Bool               // whether a dropped field was logged

	ctx     context.Context // for this package's background work
	cancel  context.CancelFunc
	began   time.Time
	run     uint64      // see reading
	started atomic.Bool // whether Raft is set
	stopped chan struct{}
	work    sync.WaitGroup
}

// New returns a Raft that has yet to be started.
func New(c Config) *Raft {
	r := &Raft{config: c, cluster: tagOf(c.ClusterID), stopped: make(chan struct{})}
	r.run = r.cluster.newRun()
	r.size.overdue = make(chan struct{}, 1)
	r.disk.Store = c.Store
	r.ballot.supporters, r.ballot.awaited = map[raft.ServerID]time.Time{}, map[raft.ServerID]uint64{}
	r.stored.Store, r.stored.fail, r.stored.onStored = &r.disk, c.Fail, c.Stored
	r.stored.idle, r.stored.stopped = make(chan struct{}), r.stopped
	r.stored.leads = func() bool { return r.started.Load() && r.State() == raft.Leader }
	r.stored.check, r.stored.onAppend = r.checkQueued, c.Appending
	r.Log = &r.stored
	if c.LogCache > 0 {
		r.Log = &logCache{LogStore: r.Log, maxEntries: c.LogCache}
	}
	r.Transport, r.guard = guard.WrapWith(c.Transport, guard.Hooks{Sending: r.sending, Received: r.received})
	return r
}

// Start starts Raft from the contents of its stores. This package's background work ends with ctx,
// or when Raft is stopped.
func (r *Raft) Start(ctx context.Context) error {
	r.ctx, r.cancel = context.WithCancel(ctx)
	r.began = time.Now()
	c := &r.config
	if err := CheckVersion(); err != nil {
		c.Logger.Warn("this hashicorp/raft is untested: select "+raftVersion+" in go.mod, and rebuild the program", "reason", err)
	}
	r.detector.init(c.Raft.HeartbeatTimeout)
	snaps, err := repairStoredState(c.Snapshots, c.Store, c.Logger)
	if err != nil {
		return err
	}
	defer snaps.release()
	if err := r.loadLease(); err != nil {
		return err
	}
	if c.Bootstrap {
		self := raft.Server{ID: c.Raft.LocalID, Address: c.Address}
		err := raft.BootstrapCluster(c.Raft, c.Store, withoutFirstTerm{c.Store}, snaps, r.Transport, raft.Configuration{Servers: []raft.Server{self}})
		if err != nil {
			return fmt.Errorf("bootstrap the cluster: %w", err)
		}
	}
	r.snapshots.SnapshotStore, r.snapshots.raft, r.snapshots.suspect = snaps, r, make(chan struct{}, 1)
	terms := termStore{ballotStore{&r.stored, r}, r.started.Load, c.Fail}
	r.Raft, err = newRaft(c.Raft, breakable(stateMachine{c.FSM, r}), retainedLog{r.guard.LogStore(r.Log), r}, voteStore{r.guard.StableStore(terms), r}, sizedSnapshots{&r.snapshots, r}, r.sized(r.Transport))
	if refused := r.refused.Load(); refused != nil {
		if err == nil {
			_ = Wait(r.Shutdown().Error, stopTimeout) // the restore error matters more
		}
		return restoreError{*refused}
	}
	if err != nil {
		return fmt.Errorf("start Raft: %w", err)
	}
	r.RegisterObserver(raft.NewObserver(nil, false, r.endElection))
	r.started.Store(true)
	r.guard.Attach(r.Raft)
	stored := r.LastIndex()
	r.work.Go(func() { r.boundLog(stored) })
	if c.ScaleSnapshots {
		r.work.Go(r.scaleThreshold)
	}
	r.work.Go(r.snapshots.run)
	r.work.Go(r.noticeSilence)
	r.work.Go(r.campaignIfRemoved)
	r.work.Go(r.shortenSavedLease)
	if c.Probe != nil {
		r.work.Go(r.watchLeader)
	}
	return nil
}

// Header returns the header for this node's own requests.
func (r *Raft) Header() raft.RPCHeader {
	id := r.config.Raft.LocalID
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: r.config.Transport.EncodePeer(id, r.config.Address)}
}

// Forget drops what this node knows about a member that has left, moved or been replaced: its clocks,
// its disk, and the size of request that its link carries.
func (r *Raft) Forget(id raft.ServerID) {
	r.followers.forget(id)
	r.budgets.Delete(id)
	r.sent.Delete(id)
}

// sending is called with each AppendEntries request before transport/guard bounds it.
func (r *Raft) sending(request *raft.AppendEntriesRequest) {
	if invariants.Enabled {
		checkNoPlaceholders(request)
		r.checkVoteSaved(request.Term)
	}
	r.stored.hideCommit(request)
	attachCommit(request)
}

// received prepares a request for Raft, and reports whether Raft may have it now. Otherwise the
// request has been answered here, or is delivered later.
func (r *Raft) received(rpc *raft.RPC) bool {
	if r.TurnAway(*rpc) {
		return false
	}
	if r.config.Received != nil {
		r.config.Received(rpc.Command)
	}
	switch request := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		if request.Term == 0 { // no leader has term 0: this is a reachability probe
			heard := r.config.Hears != nil && r.config.Hears(raft.ServerID(request.ID))
			rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: r.Header(), LastLog: r.LastIndex(), Success: heard}, nil)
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
		if IsHeartbeat(request) { // the transport has no handler for them
			go r.report(divert(rpc))
		}
		r.config.OnLeaderCommit(request.Term, attachedCommit(request), r.sendTime(request))
	case *raft.InstallSnapshotRequest:
		if applied := r.AppliedIndex(); request.LastLogIndex <= applied { // transport/guard skips it
			r.config.Logger.Info("skipping a snapshot that is already applied", "index", request.LastLogIndex, "applied", applied)
			return true
		}
		rpc.Reader = &receivedSnapshot{Reader: rpc.Reader, verify: r.config.Verify}
	case *raft.RequestVoteRequest:
		vote, done := r.voteEarly(request)
		rpc.Command = vote
		d := divert(rpc)
		go func() {
			defer done()
			r.report(d)
		}()
		return r.deliverAfter(*rpc, r.untilVote(vote), func() {})
	case *raft.TimeoutNowRequest:
		r.noteInvitation()
	case *raft.RequestPreVoteRequest:
		if request.Term == 0 {
			rpc.Respond(r.answerPoll(request), nil)
			return false
		}
		if !r.mayVote() || r.ballot.isBusy() {
			rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: r.Header(), Term: r.CurrentTerm()}, nil)
			return false
		}
		r.noteCandidate(request)
		wait, before := r.untilVote(request), func() {}
		if r.leaderInDoubt() {
			wait, before = max(wait, 1), r.awaitLeaderVerdict
		}
		return r.deliverAfter(*rpc, wait, before)
	}
	return true
}

// deliverAfter reports whether Raft may have a request now. If wait is positive, it instead
// delivers the request after that delay and after first has returned.
func (r *Raft) deliverAfter(later raft.RPC, wait time.Duration, first func()) (now bool) {
	if wait <= 0 {
		return true
	}
	go func() { // ends with the transport
		tick.Sleep(r.ctx, wait)
		first()
		r.guard.Enqueue(later)
	}()
	return false
}

// IsHeartbeat reports whether r is a heartbeat, by hashicorp/raft's definition (decodeRPC in its
// net_transport.go).
func IsHeartbeat(r *raft.AppendEntriesRequest) bool {
	return r.PrevLogEntry == 0 && r.PrevLogTerm == 0 && len(r.Entries) == 0 && r.LeaderCommitIndex == 0
}

// TryApply is like Apply, but reports at once if the timeout has passed before Raft's main loop took
// the entry. The future cannot be asked, because it blocks otherwise.
func (r *Raft) TryApply(data []byte, timeout time.Duration) (future raft.ApplyFuture, ok bool) {
	future = r.Apply(data, timeout)
	resolved := reflect.TypeOf(future).Kind() != reflect.Pointer // errorFuture in hashicorp/raft's future.go
	return future, !resolved || !errors.Is(future.Error(), raft.ErrEnqueueTimeout)
}

// stateMachine wraps the node's state machine for Raft.
type stateMachine struct {
	raft.BatchingFSM
	raft *Raft
}

// ApplyBatch waits until the entries are on a majority of disks before applying them; see leaderLog.
func (m stateMachine) ApplyBatch(logs []*raft.Log) []any {
	if m.raft.config.Committed != nil {
		m.raft.config.Committed()
	}
	if err := m.raft.stored.awaitDurable(logs[len(logs)-1].Index); err != nil {
		m.raft.config.Fail(err)
	}
	m.raft.size.add(logs)
	return m.BatchingFSM.ApplyBatch(logs)
}

// Snapshot waits until the applied entries are on this node's disk, so that a crash cannot leave a
// snapshot beyond the end of the log.
func (m stateMachine) Snapshot() (raft.FSMSnapshot, error) {
	if err := m.raft.stored.awaitReplicated(); err != nil {
		return nil, err
	}
	m.raft.size.beginSnapshot()
	return m.BatchingFSM.Snapshot()
}

// Restore makes the first failure final while Raft starts. hashicorp/raft would go on to try older
// snapshots (restoreSnapshot in its api.go), and the entries in between would be lost.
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
