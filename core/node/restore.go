package node

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/footprint"
)

// uploadTimeout is how long the parts of a backup are kept after the last one has arrived.
const uploadTimeout = 5 * time.Minute

// uploadKeeper discards an upload that its client has abandoned. It lasts for one leadership: a new
// leader gives an upload its full time again.
type uploadKeeper struct {
	raft     proposer
	log      *slog.Logger
	id, size uint64
	since    time.Time // when the upload was first seen with that size
}

func (k *uploadKeeper) check(ctx context.Context) {
	u := k.raft.State().Upload()
	switch {
	case u.ID != k.id || u.Size != k.size:
		k.id, k.size, k.since = u.ID, u.Size, time.Now()
	case u.Size > 0 && time.Since(k.since) >= uploadTimeout:
		if k.raft.Propose(ctx, command.StageBackup(u.ID, 0, nil)) == nil { // otherwise the next check tries again
			k.log.Info("discarded the upload of an abandoned restore", "bytes", u.Size, "waited", uploadTimeout)
		}
	}
}

// RestoreTooLargeError means that a stored log restores a backup that does not fit in memory. Earlier
// releases committed such restores.
type RestoreTooLargeError struct {
	Index  uint64 // of the log entry
	Needed uint64 // bytes of memory
}

func (e *RestoreTooLargeError) Error() string {
	return fmt.Sprintf("it restores a backup that needs %s of memory", footprint.Format(e.Needed))
}

// checkRestoreFits returns a *[RestoreTooLargeError] if the entry at index restores a backup that does
// not fit beside state. A limit of 0 is unknown.
func checkRestoreFits(state *fsm.State, index uint64, commands []*pb.Command, limit uint64) error {
	if limit == 0 || !slices.ContainsFunc(commands, func(c *pb.Command) bool { return c.GetRestoreBackup() != nil }) {
		return nil
	}
	u := state.Upload()
	if !slices.ContainsFunc(commands, func(c *pb.Command) bool { return u.RestoredBy(c.GetRestoreBackup()) }) {
		return nil // the state machine rejects it
	}
	// A damaged backup takes memory too, until the state machine finds the damage.
	backup, _ := u.Describe()
	if needed := footprint.ForRestore(state.Footprint(), u.Size, backup.ExpandedBytes); needed > limit {
		return &RestoreTooLargeError{index, needed}
	}
	return nil
}

// warnOfLargeRestore tells the operator what to do, in case an entry makes this node run out of memory.
// The node must apply the entry nevertheless, because other members may have done so.
func (n *Node) warnOfLargeRestore(state *fsm.State, index uint64, commands []*pb.Command) {
	if n.caughtUp.Load() { // measuring takes time, so only a node that has restarted does it
		return
	}
	if err := checkRestoreFits(state, index, commands, n.cfg.MemoryBytes); err != nil {
		n.log.Error("a log entry may exhaust this node's memory: if the node exits, give it more, or run keyval log backup -file FILE DIR to save the data from before that entry",
			"index", index, "reason", err, "memory", footprint.Format(n.cfg.MemoryBytes))
	}
}
