package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node/internal/purge"
)

// ErrLogGone means that this node's log lacks a requested entry: it was deleted after a snapshot, or
// the cluster has never committed it.
var ErrLogGone = errors.New("this node's log does not have the entry")

// entryWait is how long a reader of the log waits for a new entry.
const entryWait = time.Second

// Committed is a part of the log that this node has applied.
type Committed struct {
	// Entries are consecutive, and begin with the requested one.
	Entries []raft.Log
	// More reports that the size limit has cut off further entries.
	More bool
	// Revision and Checksum are those of the state after the last entry, or 0 if they are unknown.
	Revision, Checksum uint64
}

// Committed returns the entry at index and about maxBytes of the applied entries after it, for which it
// waits up to a second. For index 0, it returns only the newest entry. The caller must have passed a
// linearizable read barrier.
func (n *Node) Committed(ctx context.Context, index uint64, maxBytes int) (Committed, error) {
	n.replica.purges.NoteReader(index)
	waiting, cancel := context.WithTimeout(ctx, entryWait)
	defer cancel()
	var sum fsm.Summary
	_ = n.awaitState(waiting, func(*fsm.State) bool { // after a timeout, the last summary is served
		whole := n.betweenEntries(func(s *fsm.State) { sum, _ = s.SummaryNow() })
		if !whole {
			sum.Checksum = 0
		}
		return whole && sum.Index != index
	})
	if index == 0 {
		index = sum.Index
	}
	c, err := readCommitted(&fixedLog{n.raft.Log, ctx, position{sum.Index, sum.Term}}, index, maxBytes)
	switch {
	case ctx.Err() != nil:
		return Committed{}, ctx.Err()
	case errors.Is(err, raft.ErrLogNotFound):
		return Committed{}, fmt.Errorf("%w %d, and has been applied up to %d", ErrLogGone, index, sum.Index)
	case err == nil && !c.More:
		c.Revision, c.Checksum = sum.Revision, sum.Checksum
	}
	return c, err
}

// readCommitted reads from index up to the last entry of log, which must be committed. While a snapshot
// is installed, the store may still hold a deposed leader's entries. They are the committed ones only if
// it has that last entry, both before and after they are read.
func readCommitted(log *fixedLog, index uint64, maxBytes int) (c Committed, err error) {
	if index > log.last.index || log.changed() {
		return c, raft.ErrLogNotFound
	}
	for ; index <= log.last.index && maxBytes > 0; index++ {
		var l raft.Log
		if err := log.GetLog(index, &l); err != nil {
			return Committed{}, err
		}
		if len(c.Entries) > 0 { // the reader has the first one, and must make progress
			maxBytes -= purge.EntryOverhead + len(l.Data)
		}
		c.Entries = append(c.Entries, l)
	}
	if log.changed() {
		return Committed{}, raft.ErrLogNotFound
	}
	c.More = index <= log.last.index
	return c, nil
}

// betweenEntries calls read, and reports whether it certainly saw the result of whole entries. Readers
// can see an entry with a restore half applied.
func (n *Node) betweenEntries(read func(*fsm.State)) bool {
	applied := n.applied()
	state := n.State()
	read(state)
	index, _ := state.Index()
	return index == applied.index && state.Successor() == nil
}

// LogBase pins a state to which the later entries of [Node.Committed] can be applied. Unlike
// [fsm.State.Backup], it includes the upload of a restore in progress. The caller must release it.
func (n *Node) LogBase(ctx context.Context) (*fsm.Snapshot, error) {
	var base *fsm.Snapshot
	err := n.awaitState(ctx, func(*fsm.State) bool {
		if !n.betweenEntries(func(s *fsm.State) { base = s.Snapshot() }) {
			base.Release()
			base = nil
		}
		return base != nil
	})
	return base, err
}
