package node

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/kubernetes"
)

const (
	// holdTimeout is how long the history is held after a client's last compaction. Kubernetes
	// compacts every five minutes, and within ten after an API server fails.
	holdTimeout = 30 * time.Minute

	// capSteps is the number of steps into which the memory is divided for the cap on the history,
	// so that not every write changes the cap.
	capSteps = 64
)

// HistoryCapacity returns how many bytes of history fit beside a state of the given size in a node's
// memory. Both must fit twice, with a fifth of the memory left for garbage and requests, because a
// follower keeps its old state while it restores a snapshot.
func HistoryCapacity(memory, stateBytes uint64) uint64 {
	usable := memory / 5 * 2
	return usable - min(usable, stateBytes)
}

// clockCorrection returns what to add to this node's clock to date an entry.
func (n *Node) clockCorrection() time.Duration { return n.raft.ClockCorrection(n.State().Time) }

// historyNeedsTime reports whether the leader of a quiet cluster must propose an entry for the sake
// of its time. The history begins with the first one: the state before the first write would
// otherwise have no time to revert to. And one turns back a history that a wrong clock has left ahead.
func historyNeedsTime(state *fsm.State, now time.Time) bool {
	at := state.Time()
	return at.IsZero() || at.Sub(now) > fsm.ClockTolerance
}

// dateHistory proposes an entry if the history needs one for its time.
func dateHistory(ctx context.Context, p proposer, log *slog.Logger, now time.Time) {
	if !historyNeedsTime(p.State(), now) {
		return
	}
	if err := p.Propose(ctx, command.Noop()); err != nil { // the next call tries again
		log.Debug("failed to record the time in the history", "error", err)
	}
}

// holdKeeper makes the decisions about a held history that the state machine cannot make, because
// they depend on time or memory. It proposes them, so all members still discard the same revisions.
// It lasts for one leadership: a new leader gives a hold its full time again.
type holdKeeper struct {
	raft    proposer
	log     *slog.Logger
	memory  uint64    // see [Config.MemoryBytes]
	always  bool      // see [Config.HoldHistory]
	renewed uint64    // see [fsm.HistoryLimits]
	since   time.Time // when that renewal was first seen; zero without a hold
}

// check begins, releases or caps the hold if necessary.
func (k *holdKeeper) check(ctx context.Context) {
	state := k.raft.State()
	l := state.HistoryLimits()
	k.observe(l)
	switch maxBytes := historyCap(l, k.memory, state.Size()+state.JournalSize()); {
	case k.always && !l.Held, announcesCompactor(state, l.Renewed):
		k.propose(ctx, command.RenewHistoryHold())
	case !l.Held:
	case !k.always && time.Since(k.since) >= holdTimeout:
		if k.propose(ctx, command.ReleaseHistoryHold(l.Renewed)) {
			k.log.Info("no client compacts the history any more: its usual limits apply again", "waited", holdTimeout)
		}
	case maxBytes != l.Cap:
		if k.propose(ctx, command.CapHistoryHold(maxBytes)) && l.Cap == 0 {
			k.log.Info("limiting the history to what fits in this node's memory", "limit_bytes", state.HistoryLimits().Bytes, "memory_bytes", k.memory)
		}
	}
}

// observe restarts the timeout if the hold has begun or was renewed.
func (k *holdKeeper) observe(l fsm.HistoryLimits) {
	switch {
	case !l.Held:
		k.since = time.Time{}
	case k.since.IsZero() || l.Renewed != k.renewed:
		k.since, k.renewed = time.Now(), l.Renewed
	}
}

// propose only logs a failure, because the next check tries again.
func (k *holdKeeper) propose(ctx context.Context, c *pb.Command) bool {
	err := k.raft.Propose(ctx, c)
	if err != nil {
		k.log.Debug("failed to change the hold on the history", "error", err)
	}
	return err == nil
}

// announcesCompactor reports whether Kubernetes has shown after a revision that it will compact the history. Its
// API server first does so ten minutes after it starts.
func announcesCompactor(state *fsm.State, after uint64) bool {
	for _, key := range kubernetes.MarkerKeys() {
		if kv, _, found := state.Get([]byte(key)); found && kv.ModRevision > after {
			return true
		}
	}
	return false
}

// DiscardHeld makes all members discard the history that only the hold keeps, to make room for a restore.
// The hold itself continues. Only the leader can do that.
func (n *Node) DiscardHeld(ctx context.Context) error {
	held := n.State().HeldBytes()
	if held == 0 {
		return nil
	}
	if err := n.propose(ctx, command.ReleaseHistoryHold(n.State().HistoryLimits().Renewed)); err != nil {
		return err
	}
	if n.State().HeldBytes() > held/2 {
		return fmt.Errorf("%w: a compaction has just renewed the hold on the history", ErrBusy)
	}
	return n.propose(ctx, command.RenewHistoryHold())
}

// historyCap returns the cap that a held history needs, or 0 if it needs none. With the state, it may take
// half of [HistoryCapacity], which is a fifth of the memory: a restore of the cluster's own backup holds both
// three times, and the estimate for the third can be half as much again.
// It lowers a cap at once, but raises it only with a step to spare, so that the cap does not flap.
func historyCap(l fsm.HistoryLimits, memory, stateBytes uint64) uint64 {
	if memory == 0 {
		return 0
	}
	room, step := HistoryCapacity(memory/2, stateBytes), max(1, memory/capSteps)
	switch {
	case l.Cap != 0 && l.Cap <= max(1, room) && room < l.Cap+2*step:
		return l.Cap
	case room >= l.Budget:
		return 0
	}
	return max(1, room-room%step)
}
