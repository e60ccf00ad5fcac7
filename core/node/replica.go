package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/await"
	"github.com/forkbikash/keyval/core/internal/blockcache"
	"github.com/forkbikash/keyval/core/internal/inflight"
	"github.com/forkbikash/keyval/core/internal/throttle"
	"github.com/forkbikash/keyval/core/node/internal/expiry"
	"github.com/forkbikash/keyval/core/node/internal/purge"
	"github.com/forkbikash/keyval/core/tick"
)

// replica adapts the state machine to hashicorp/raft. Its index is the one that readers see; Raft's
// own AppliedIndex counts entries handed over, not entries applied.
type replica struct {
	state     atomic.Pointer[fsm.State]
	version   atomic.Uint32 // newest version that the cluster lets this node write
	changed   await.Signal  // when state has changed
	clusterID string
	onFail    func(error)
	onChange  func(Change) // may be nil
	onInstall atomic.Pointer[func(index uint64)]
	closing   context.Context // ends when the node closes
	lags      func() bool     // whether a snapshot has fallen behind the log; may be nil
	failed    atomic.Pointer[error]

	// beforeApply is called with each entry's commands and the state that they will change. It may be nil.
	beforeApply func(state *fsm.State, index uint64, commands []*pb.Command)

	entries command.Decoder
	awaited atomic.Int32 // entries that proposers are waiting for
	batcher atomic.Pointer[batcher]
	scratch []fsm.Result // reused for results that no proposer waits for, as on followers

	// applied is the last entry of the last batch that was applied. Heartbeats and votes read it
	// instead of the state's index, whose lock a large entry holds for seconds.
	applied atomic.Pointer[position]

	committed   atomic.Pointer[position]          // the last entry that was given to the state machine
	broadcaster atomic.Pointer[commitBroadcaster] // set while this node leads

	unswept     chan struct{} // holds a value when the state needs sweeping
	checkpoints checkpoints
	purges      *purge.Purger
	leases      *expiry.Timers
	writes      *inflight.Tracker
}

// position identifies a log entry.
type position struct{ index, term uint64 }

var _ raft.BatchingFSM = (*replica)(nil)

func newReplica(clusterID string, onFail func(error)) *replica {
	r := &replica{clusterID: clusterID, onFail: onFail, closing: context.Background(), unswept: make(chan struct{}, 1)}
	r.replace(fsm.New())
	r.applied.Store(new(position))
	return r
}

// Apply is never used: hashicorp/raft calls ApplyBatch where there is one.
func (r *replica) Apply(l *raft.Log) any { return r.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies committed entries. The response to a command entry is a []fsm.Result, or an
// error once the replica has failed. A failed replica applies nothing more, because skipping an
// entry would make it diverge.
func (r *replica) ApplyBatch(logs []*raft.Log) []any {
	answers, last := make([]any, len(logs)), logs[len(logs)-1]
	at := &position{last.Index, last.Term}
	r.committed.Store(at)
	if b := r.batcher.Load(); b != nil && r.awaited.Load() > 0 {
		b.noteCommitted()
	}
	for i, l := range logs {
		results, err := r.applyOne(l)
		if b := r.batcher.Load(); b != nil && r.awaited.Load() > 0 && len(l.Data) > 0 {
			b.applied(l.Index, l.Data, results, err)
		}
		if err != nil {
			answers[i] = err
			continue
		}
		answers[i] = results
	}
	if r.failed.Load() == nil {
		r.applied.Store(at)
	}
	r.purges.NoteApplied(r.state.Load().Purged())
	r.changed.Send()
	if t := r.broadcaster.Load(); t != nil {
		t.committed(at)
	}
	return answers
}

func (r *replica) applyOne(l *raft.Log) ([]fsm.Result, error) {
	if failed := r.failed.Load(); failed != nil {
		return nil, *failed
	}
	state := r.state.Load()
	if l.Type != raft.LogCommand {
		state.Advance(l.Index, l.Term)
		r.checkpoints.note(l.Index, state)
		return nil, nil
	}
	commands, err := r.entries.Decode(l.Data)
	if err != nil {
		return nil, r.fail(fmt.Errorf("log entry %d: %w", l.Index, err))
	}
	if r.onChange != nil && slices.ContainsFunc(commands, changesSetup) {
		defer r.reportChange(l, commands, state, setupOf(state))
	}
	if r.beforeApply != nil {
		r.beforeApply(state, l.Index, commands)
	}
	var results, applied []fsm.Result
	entry := fsm.Entry{Index: l.Index, Term: l.Term, Version: command.VersionOf(l.Data), Time: r.entries.Time(), Commands: commands}
	if r.awaited.Load() == 0 && !r.writes.KeepsResults() {
		r.scratch = state.ApplyEntry(entry, r.scratch)
		applied = r.scratch
	} else {
		results = state.ApplyEntry(entry, nil)
		applied = results
	}
	r.leases.Applied(commands, applied, state)
	if next := state.Successor(); next != nil { // a backup was restored
		r.checkpoints.forget()
		r.leases.Restart(next.Leases())
		r.replace(next)
		state = next
	}
	if state.NeedsSweep() {
		select {
		case r.unswept <- struct{}{}:
		default:
		}
	}
	r.noteVersion(state)
	r.checkpoints.note(l.Index, state)
	if err := r.checkCluster(state); err != nil {
		return nil, err
	}
	r.writes.Applied(entry, applied)
	return results, nil
}

// checkCluster fails the replica if its state belongs to another cluster, as happens when data
// directories are copied or mixed up.
func (r *replica) checkCluster(state *fsm.State) error {
	if id := state.ClusterID(); id != "" && id != r.clusterID {
		return r.fail(fmt.Errorf("the replicated state belongs to cluster %s, this node to %s: its data directory holds files of another cluster, or a recovery was interrupted (if so, run keyval recover again)", id, r.clusterID))
	}
	return nil
}

func (r *replica) fail(err error) error {
	if r.failed.CompareAndSwap(nil, &err) {
		r.onFail(err)
	}
	return *r.failed.Load()
}

// Snapshot pins the current state. Entries can be applied while it is written.
func (r *replica) Snapshot() (raft.FSMSnapshot, error) {
	if failed := r.failed.Load(); failed != nil {
		return nil, *failed
	}
	index, _ := r.state.Load().Index()
	r.purges.NoteSnapshot(index)
	return fsmSnapshot{r.state.Load().Snapshot(), r.closing, r.lags}, nil
}

// Restore replaces the state with the one in rc, once that has been read completely.
func (r *replica) Restore(rc io.ReadCloser) error {
	defer rc.Close() //nolint:errcheck // it was only read
	state, err := fsm.RestoreBeside(rc, r.state.Load())
	if err != nil {
		return err
	}
	if err := r.checkCluster(state); err != nil {
		return err
	}
	r.checkpoints.forget()
	r.replace(state)
	index, term := state.Index()
	r.applied.Store(&position{index, term})
	r.writes.Skipped(term)
	r.purges.NoteApplied(state.Purged())
	r.changed.Send()
	if installed := r.onInstall.Load(); installed != nil {
		(*installed)(index)
	}
	return nil
}

func (r *replica) replace(state *fsm.State) {
	r.state.Store(state)
	r.noteVersion(state)
}

func (r *replica) noteVersion(state *fsm.State) {
	r.version.Store(max(r.version.Load(), min(command.Version, state.MinVersion())))
}

type fsmSnapshot struct {
	*fsm.Snapshot
	closing context.Context
	lags    func() bool
}

func (s fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	to := throttle.NewWriter(cancelableWriter{s.closing, sink})
	to.Urgent = func() bool { return s.Urgent() || s.lags != nil && s.lags() }
	return persist(s.Snapshot, struct {
		io.Writer
		blockcache.Cache
	}{to, blockcache.Of(sink)}, sink)
}

// cancelableWriter aborts a snapshot when the node closes. hashicorp/raft would wait for it, and
// the log holds everything it would contain.
type cancelableWriter struct {
	ctx context.Context
	to  io.Writer
}

func (w cancelableWriter) Write(b []byte) (int, error) {
	if w.ctx.Err() != nil {
		return 0, ErrClosed
	}
	return w.to.Write(b)
}

// persist drains s to the writer to, which feeds sink, and then closes or cancels sink.
func persist(s *fsm.Snapshot, to io.Writer, sink raft.SnapshotSink) error {
	if _, err := s.Drain(to); err != nil {
		return errors.Join(fmt.Errorf("write snapshot: %w", err), sink.Cancel())
	}
	return sink.Close()
}

// sweep does the deferred cleanup after bulk deletions until the node closes. It sleeps for as long
// as it works, to leave CPU time for requests.
func (n *Node) sweep() {
	for {
		select {
		case <-n.replica.unswept:
		case <-n.ctx.Done():
			return
		}
		for more := true; more; {
			began := time.Now()
			more = n.State().Sweep()
			if !tick.Sleep(n.ctx, time.Since(began)) {
				return
			}
		}
	}
}

// versionIn returns the version of the newest commands in log, committed or not. Their writer had
// already applied the cluster's switch to that version. This keeps a node that becomes leader
// before it has replayed its log from writing entries of an older version.
func versionIn(log raft.LogStore) uint32 {
	first, err := log.FirstIndex()
	if err != nil || first == 0 {
		return 1
	}
	last, err := log.LastIndex()
	if err != nil {
		return 1
	}
	for i := last; i >= first; i-- {
		var l raft.Log
		if log.GetLog(i, &l) != nil { // a gap, or an error that Raft will report
			return 1
		}
		if l.Type == raft.LogCommand && len(l.Data) > 0 {
			return min(command.Version, command.VersionOf(l.Data))
		}
	}
	return 1
}
