package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node/internal/purge"
)

// A restarted node has the state of its last snapshot until a leader tells it which entries of its
// log are committed. Without a quorum that never happens, and operators then most need to see and
// save its data. So the node can apply its whole log to a private copy of the state. The copy may
// include writes that were never acknowledged, and that a later leader discards: the live state must
// never see them.

// ErrNoCopy means that a restarted node without a leader cannot tell what its log amounts to.
var ErrNoCopy = errors.New("this node has restarted, has no leader, and cannot replay its log")

// electionGrace is how many election timeouts a restarted node waits for a leader before it goes to
// the expense of a copy.
const electionGrace = 3

// replays guards the private copies.
type replays struct {
	slot   chan struct{} // holds a value while a copy is being made, and guards status
	status *storedStatus // of the first copy
}

// storedStatus is what is kept from a copy.
type storedStatus struct {
	index, revision, keys, size, quota uint64
	access                             *access.Rules
}

// Replayed reports whether this node's state is at least as new as it was before the node restarted.
// A node that began without a log must have applied its own admission.
func (n *Node) Replayed() bool {
	if n.CaughtUp() {
		return true
	}
	if n.startupLog.last == 0 {
		m := n.record(n.cfg.ID)
		return m != nil && (m.GetIncarnation() == n.cfg.Incarnation || m.GetIncarnation() == 0)
	}
	applied := n.applied().index
	return applied >= n.lastVisibleIndex(n.startupLog.last, applied)
}

// StoredStatus is [Node.Status] for a node that has not [Node.Replayed] its log. AppliedIndex,
// Revision, Keys, StateBytes and QuotaBytes are those after the whole log, committed or not, and there
// is no checksum. The error is [ErrNotCaughtUp] while the node has a leader or may soon have one, or
// wraps [ErrNoCopy].
func (n *Node) StoredStatus(ctx context.Context) (Status, error) {
	stored, err := n.stored(ctx)
	if err != nil {
		return Status{}, err
	}
	s := n.Status()
	if stored.index > s.AppliedIndex {
		s.AppliedIndex, s.Revision, s.Keys, s.Checksum = stored.index, stored.revision, stored.keys, 0
		s.StateBytes, s.QuotaBytes = stored.size, stored.quota
	}
	return s, nil
}

// expectsLeader reports whether the node has a leader, or has started too recently to have found one.
func (n *Node) expectsLeader() bool {
	_, led := n.Leader()
	return led || time.Since(n.opened) < electionGrace*n.cfg.Timing.ElectionTimeout
}

func (n *Node) stored(ctx context.Context) (*storedStatus, error) {
	if n.expectsLeader() {
		return nil, ErrNotCaughtUp
	}
	if err := n.replays.lock(ctx); err != nil {
		return nil, err
	}
	defer n.replays.unlock()
	if n.replays.status == nil {
		// It finishes even if ctx ends, so that a later call with as short a deadline succeeds.
		if _, err := n.replay(n.ctx); err != nil {
			return nil, err
		}
	}
	return n.replays.status, nil
}

// StoredView returns the state after this node's whole log, committed or not, for a node that has not
// [Node.CaughtUp]. It needs memory for a second state. The error wraps [ErrNoCopy], or is
// [ErrNotCaughtUp] if a leader has changed the log meanwhile.
func (n *Node) StoredView(ctx context.Context) (*fsm.View, error) {
	if err := n.replays.lock(ctx); err != nil {
		return nil, err
	}
	defer n.replays.unlock()
	state, err := n.replay(ctx)
	if err != nil {
		return nil, err
	}
	if m, found := state.Member(n.cfg.ID); !found || m.GetJoining() || m.GetIncarnation() != n.cfg.Incarnation {
		return nil, fmt.Errorf("%w: it has not finished joining, so it lacks data: use another member", ErrNoCopy)
	}
	return state.View(), nil
}

func (r *replays) lock(ctx context.Context) error {
	select {
	case r.slot <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r *replays) unlock() { <-r.slot }

// replay applies the rest of the log to a copy of the state. The caller must hold n.replays.slot.
func (n *Node) replay(ctx context.Context) (*fsm.State, error) {
	live := n.State()
	base := live.Snapshot()
	defer base.Release()
	from := base.Summary()
	log, err := n.fixedLog(ctx, from.Index)
	if err == nil {
		err = n.checkMemoryForCopy(live, from.Index)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoCopy, err)
	}
	read, write := io.Pipe()
	var writing sync.WaitGroup
	writing.Go(func() {
		_, err := base.WriteTo(cancelableWriter{ctx, write})
		_ = write.CloseWithError(err) // always returns nil
	})
	stored, err := ReadStoredStateWithin(n.cfg.MemoryBytes, &raft.SnapshotMeta{ID: "of the state", Index: from.Index, Term: from.Term}, read, log)
	_ = read.Close() // likewise
	writing.Wait()
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case log.changed():
		return nil, ErrNotCaughtUp
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrNoCopy, err)
	}
	if n.replays.status == nil {
		n.replays.status = &storedStatus{stored.Index, stored.Revision, stored.Keys, stored.state.Size(), stored.state.Settings().GetQuotaBytes(), stored.state.Access()}
	}
	return stored.state, nil
}

// checkMemoryForCopy returns an error unless a copy of live, with the entries after an index, fits
// beside it.
func (n *Node) checkMemoryForCopy(live *fsm.State, after uint64) error {
	memory := n.cfg.MemoryBytes
	if memory == 0 {
		return nil
	}
	room := 2 * HistoryCapacity(memory, live.Size()+live.HistorySize()+live.JournalSize())
	entries, err := purge.LogBytes(n.ctx, n.cfg.Store, after, room)
	if err == nil && entries >= room {
		err = errors.New("a second state does not fit into its memory: start the other members, or stop this one and run keyval log backup")
	}
	return err
}

// fixedLog is the log of a running node up to the entry that was its last, until ctx ends.
type fixedLog struct {
	raft.LogStore
	ctx  context.Context
	last position // zero if the log has no entry to replay
}

func (n *Node) fixedLog(ctx context.Context, after uint64) (*fixedLog, error) {
	log := &fixedLog{LogStore: n.raft.Log, ctx: ctx}
	last, err := log.LogStore.LastIndex()
	if err != nil || last <= after {
		return log, err
	}
	var l raft.Log
	err = log.LogStore.GetLog(last, &l)
	log.last = position{last, l.Term}
	return log, err
}

// LastIndex implements raft.LogStore.
func (f *fixedLog) LastIndex() (uint64, error) { return f.last.index, nil }

// GetLog implements raft.LogStore.
func (f *fixedLog) GetLog(index uint64, l *raft.Log) error {
	if err := f.ctx.Err(); err != nil {
		return err
	}
	return f.LogStore.GetLog(index, l)
}

// changed reports whether a leader has replaced entries. It cannot do so and keep the last one.
func (f *fixedLog) changed() bool {
	var l raft.Log
	return f.last.index != 0 && (f.LogStore.GetLog(f.last.index, &l) != nil || l.Term != f.last.term)
}
