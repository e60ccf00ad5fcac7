package node

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/raftguard"
)

// Node is one member of a cluster. Its methods may be called from any
// goroutine.
type Node struct {
	cfg      Config
	opened   time.Time
	log      *slog.Logger
	raft     *raftguard.Raft
	replica  *replica
	batcher  *batcher
	leaseIDs leaseIDs
	contacts contacts
	silences silences
	silent   atomic.Pointer[[]Silent] // the others, while this node leads; see Node.Silent
	looked   looked
	moved    moved
	reports  reports
	compared comparisons
	requests requests

	elections elections

	confirmed *rounds // of confirm, at the leader
	asked     *rounds // of asking the leader, elsewhere

	// membership is held by whoever changes it: one change at a time.
	membership chan struct{}
	joins      joins

	established atomic.Uint64             // the last term that this node led and applied a command of
	ledSince    atomic.Pointer[time.Time] // when it was; set before established
	handingOver chan struct{}             // held by whoever hands over
	handedOver  atomic.Uint64             // the last term in which this node asked another to lead

	atOpening openedLog
	catchUpTo atomic.Uint64           // what MarkCatchUp was told, plus one
	caughtUp  atomic.Bool             // never false again
	tail      atomic.Pointer[logTail] // see ReadAhead
	removed   chan struct{}
	encrypted atomic.Pointer[encrypted]
	removedBy sync.Once

	ctx    context.Context // ends when the node closes
	cancel context.CancelFunc
	wg     sync.WaitGroup
	close  func() error
}

// Open starts a node on what its store and snapshots hold. It returns before a
// leader is known. Neither Store nor Snapshots is closed by the node; Transport
// is, as hashicorp/raft does, when it has a Close.
func Open(cfg Config) (*Node, error) {
	cfg.Timing = cfg.Timing.withDefaults()
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.OnFail == nil {
		cfg.OnFail = func(error) {}
	}
	if err := cfg.check(); err != nil {
		return nil, err
	}
	n := &Node{
		cfg:         cfg,
		opened:      time.Now(),
		log:         cfg.Logger,
		replica:     newReplica(cfg.ClusterID, cfg.OnFail),
		membership:  make(chan struct{}, 1),
		handingOver: make(chan struct{}, 1),
		removed:     make(chan struct{}),
		compared:    comparisons{with: map[string]comparison{}},
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.confirmed, n.asked = newRounds(n.ctx), newRounds(n.ctx)
	n.close = sync.OnceValue(n.shutdown)

	n.replica.closing = n.ctx
	n.replica.version.Store(versionIn(cfg.Store))
	n.atOpening.last, _ = cfg.Store.LastIndex() // Raft says why, if there is none
	leadership := make(chan bool, 16)
	n.raft = n.newRaft(leadership)
	if err := n.raft.Start(n.ctx); err != nil {
		n.cancel()
		return nil, err
	}
	n.elections.observe(n.raft.Raft)
	n.batcher = newBatcher(n.raft.Apply, cfg.Timing.EntryCommands, &n.replica.version, &n.replica.awaited)
	n.batcher.commits.observe, n.batcher.commits.proposed = cfg.OnCommit, cfg.OnProposal
	n.replica.batcher.Store(n.batcher)
	n.wg.Go(func() { n.confirmed.run(n.ctx) })
	n.wg.Go(func() { n.asked.run(n.ctx) })
	n.wg.Go(func() { n.runLeadership(leadership) })
	if n.votes() && !n.hasOtherVoters() {
		n.raft.StandAtOnce()
	}
	n.wg.Go(n.sweep)
	return n, nil
}

func (n *Node) newRaft(leadership chan<- bool) *raftguard.Raft {
	cfg := &n.cfg
	return raftguard.New(raftguard.Config{
		Raft:      cfg.raftConfig(leadership),
		Address:   raft.ServerAddress(cfg.RaftAddr),
		FSM:       n.replica,
		Store:     cfg.Store,
		Snapshots: cfg.Snapshots,
		Transport: n.memberTransport(cfg.Transport),
		Logger:    cfg.Logger,

		Verify: fsm.Verify,
		Told:   func(term, commit uint64) { n.noteCommit(report{time.Now(), term, commit}) },
		Fail:   func(err error) { _ = n.replica.fail(err) },
		Stored: n.storedHere(),
		Committed: func() {
			if b := n.replica.batcher.Load(); b != nil && n.replica.awaited.Load() > 0 {
				b.noteQuorum()
			}
		},
		Yields: n.yields,
		StateBytes: func() uint64 {
			state := n.state()
			return state.Size() + state.HistorySize()
		},

		Bootstrap:     cfg.Bootstrap,
		LogCache:      cfg.Timing.LogCache,
		SnapshotBytes: cfg.Timing.SnapshotBytes,
	})
}

// drainTimeout is how long a node that closes waits for what it proposed.
const drainTimeout = 2 * time.Second

// Close hands leadership to another node, if there is one, and stops. What is
// in flight is answered, if need be with [ErrUnknownOutcome].
func (n *Node) Close() error { return n.close() }

func (n *Node) shutdown() error {
	n.cancel()
	// While Raft still runs: when it stops, it leaves entries unanswered that it
	// has handed to the state machine.
	drained := n.batcher.close(drainTimeout)
	n.HandOver()
	if !drained { // the state machine may wait for a slow disk
		_ = n.raft.Flush()
		n.batcher.close(drainTimeout)
	}
	err := n.raft.Stop()
	if err != nil || !n.batcher.close(drainTimeout) {
		n.batcher.abandon()
	}
	if err != nil {
		return err
	}
	n.wg.Wait()
	return nil
}

func (n *Node) hasOtherVoters() bool {
	for _, s := range n.servers() {
		if s.Suffrage == raft.Voter && s.ID != n.raftID() {
			return true
		}
	}
	return false
}

func (n *Node) raftID() raft.ServerID { return raft.ServerID(n.cfg.ID) }

// self is this node in Raft's latest configuration; false when it is not there.
func (n *Node) self() (raft.Server, bool) {
	for _, s := range n.servers() {
		if s.ID == n.raftID() {
			return s, true
		}
	}
	return raft.Server{}, false
}

// servers is Raft's latest configuration, which may not be committed yet.
func (n *Node) servers() []raft.Server {
	return n.raft.GetConfiguration().Configuration().Servers
}

func (n *Node) state() *fsm.State { return n.replica.state.Load() }

// ID is the node's own id.
func (n *Node) ID() string { return n.cfg.ID }

// Term is the current Raft term.
func (n *Node) Term() uint64 { return n.raft.CurrentTerm() }

// Removed is closed when the node learns that it was removed from the cluster.
// It cannot come back with the same data directory.
func (n *Node) Removed() <-chan struct{} { return n.removed }

// MarkRemoved notes what the cluster told about this node: it was removed.
func (n *Node) MarkRemoved() { n.removedBy.Do(func() { close(n.removed) }) }

// Record is what this node would have the cluster know of it.
func (n *Node) Record() JoinRequest {
	r := n.cfg.Record()
	if now := n.encrypted.Load(); now != nil {
		r.EncryptionChange, r.Transport = now.change, now.transport
	} else if r.EncryptionChange == 0 {
		r.EncryptionChange = n.record(r.ID).GetEncryptionChange() // it carries out the next by itself
	}
	return r
}

// encrypted is how this node has its connections, once that has changed.
type encrypted struct {
	change    uint64
	transport string
}

// Encryption is where the cluster is on its way between plain text and TLS, as this node
// knows it. Whoever runs the node carries out each change, and calls [Node.NoteEncryption].
func (n *Node) Encryption() fsm.Encryption { return n.state().Encryption() }

// NoteEncryption notes that this node has carried out a change of the cluster's encryption,
// and what its transport is called since. The leader learns it with the node's record.
func (n *Node) NoteEncryption(change uint64, transportName string) {
	n.encrypted.Store(&encrypted{change, transportName})
}

// EncryptionChanges are the last changes that the members have carried out, as this node knows
// them, by their ids. It has all members of Raft's configuration.
func (n *Node) EncryptionChanges() map[string]uint64 {
	changes := make(map[string]uint64)
	for _, s := range n.servers() {
		changes[string(s.ID)] = n.record(string(s.ID)).GetEncryptionChange()
	}
	return changes
}
