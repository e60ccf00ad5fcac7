// Package purge removes purged versions from a member's files. Only core/node imports it.
//
// A purge removes versions from the state, but older snapshots and log entries still hold them.
// Each member removes those on its own, whenever its state has a newer purge than its store records:
//
//  1. It takes a snapshot, and removes the older ones.
//  2. It deletes its log up to the purge. The log keeps a later entry, because a leader's must not be
//     empty. A follower that still lacks the purge gets a snapshot.
//  3. The log store erases the deleted entries, and the node's owner removes any other copies.
//  4. It records the purge in the store.
//
// Every step can be repeated and the record is written last, so it does not matter how the member
// learned of the purge, or where it was interrupted.
package purge

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/await"
)

// purgedKey is the key under which the Store has the index of the last purge that was finished.
// Package storage/migrate copies it.
const purgedKey = "keyval/Purged"

// A failed step is retried after minPause, doubling up to maxPause.
const (
	minPause = time.Second
	maxPause = time.Minute
)

// Log is the replicated log, as one member has it.
type Log interface {
	// State returns the applied state. A snapshot replaces it, so callers must not keep it.
	State() *fsm.State
	// Leads reports whether Raft has elected this node.
	Leads() bool
	// Propose returns once c is applied.
	Propose(ctx context.Context, c *pb.Command) error
	// FollowerLacks reports whether a follower that responds to this leader lacks the entry at index.
	FollowerLacks(index uint64) bool
	// Snapshot waits for any snapshot in progress, and then stores a new one.
	Snapshot() error
	// DropLog deletes the entries up to index. It reports false unless the log has the last applied
	// entry, with the given index and term, and that entry comes later.
	DropLog(index, applied, term uint64) (dropped bool, err error)
}

// Store is the member's log store. It may also be a logstore.Scrubber.
type Store interface {
	FirstIndex() (uint64, error)
	LastIndex() (uint64, error)
	GetLog(index uint64, entry *raft.Log) error
	GetUint64(key []byte) (uint64, error)
	SetUint64(key []byte, value uint64) error
}

// Snapshots is the member's snapshot store. It may also be a node.SnapshotPurger.
type Snapshots interface {
	List() ([]*raft.SnapshotMeta, error)
}

// Config configures a [Purger]. Fields without a comment are as in node.Config.
type Config struct {
	Store            Store
	Snapshots        Snapshots
	InMemory         bool // the node has no files
	HeartbeatTimeout time.Duration
	Logger           *slog.Logger
	CheckSpace       func(bytes uint64) error
	CheckLogSpace    func(bytes uint64) error // required
	OnPurge          func(context.Context) error
}

// A Purger finishes the purges of one member. Its methods may be called from any goroutine.
type Purger struct {
	cfg  Config
	raft Log

	applied       atomic.Uint64 // index of the newest purge in the state, as last noted
	finished      atomic.Uint64 // index of the newest one that has also left the disk
	snapshotIndex atomic.Uint64 // index of the last snapshot that this process began to write
	changed       await.Signal  // when applied has changed
	reader        atomic.Pointer[logRead]
}

// logRead is the latest request of a reader of the log.
type logRead struct {
	index uint64
	at    time.Time
}

// New returns a purger that continues after the last purge that the store records. It starts nothing.
func New(cfg Config, log Log) *Purger {
	p := &Purger{cfg: cfg, raft: log}
	index, _ := cfg.Store.GetUint64([]byte(purgedKey)) // without a record, the work is repeated
	p.finished.Store(index)
	return p
}

// NoteApplied records the index of the newest purge in the state.
func (p *Purger) NoteApplied(index uint64) {
	if p.applied.Swap(index) != index {
		p.changed.Send()
	}
}

// NoteSnapshot records that a snapshot at index is about to be written.
func (p *Purger) NoteSnapshot(index uint64) { p.snapshotIndex.Store(index) }

// NoteReader records that a reader of the log, such as an archiver, has asked for the entry at index.
func (p *Purger) NoteReader(index uint64) { p.reader.Store(&logRead{index, time.Now()}) }

// Finished returns the index of the newest purge whose versions have left the disk.
func (p *Purger) Finished() uint64 { return p.finished.Load() }

// Pending reports whether this node's files may still hold versions that its state has purged.
func (p *Purger) Pending() bool { return p.raft.State().Purged() > p.finished.Load() }

// CannotScrub reports whether the log store has files from which it cannot erase deleted entries.
func (p *Purger) CannotScrub() bool {
	_, scrubs := p.cfg.Store.(scrubber)
	return !scrubs && !p.cfg.InMemory
}

// Run removes purged versions from the disk until ctx ends. Purges that are applied
// in the meantime share the next round.
func (p *Purger) Run(ctx context.Context) {
	pause := minPause
	for {
		changed := p.changed.Next()
		index := p.raft.State().Purged()
		if index <= p.finished.Load() {
			select {
			case <-changed:
				continue
			case <-ctx.Done():
				return
			}
		}
		began := time.Now()
		err := p.finish(ctx, index)
		if err == nil {
			p.cfg.Logger.Info("finished a purge: older log entries and snapshots are removed", "index", index, "took", time.Since(began).Round(time.Millisecond))
			p.finished.Store(index)
			pause = minPause
			continue
		}
		if ctx.Err() != nil {
			return
		}
		p.cfg.Logger.Warn("failed to finish a purge: this node's files may still hold the purged values", "index", index, "retry_in", pause, "error", err)
		select {
		case <-time.After(pause):
		case <-changed: // the followers need an entry after the new purge
		case <-ctx.Done():
			return
		}
		pause = min(2*pause, maxPause)
	}
}
