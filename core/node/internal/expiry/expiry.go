// Package expiry times leases on the leader, and revokes those that expire. Only core/node imports it.
//
// The leader keeps leases in a heap by deadline, and their revocations share log entries. It logs
// only a lease's first renewal in its term, and the first after an attempted revocation. Others
// reset the timer once a quorum has confirmed its leadership, in a round shared with linearizable
// reads. No lease expires early: the timer starts when the leader applies a grant or confirms a
// renewal, and excludes time during which the process was paused or the log was stalled. A renewal
// that arrives in time keeps its lease alive until this leader has answered it.
//
// A new leader restarts each timer, less the time that its predecessors have logged; see aging.go.
package expiry

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/tick"
)

const (
	// expiryInterval is how often the leader checks for expired leases.
	expiryInterval = 200 * time.Millisecond
	// maxEntryWait is how long the leader may complete no entry before the lease clock stops. A
	// slow disk or a large entry then holds up the renewals that need the log or the state, and
	// those that clients have queued behind them.
	maxEntryWait = 2 * expiryInterval
	// maxExpiredKeysPerEntry is the number of deleted keys after which further revocations go into
	// another entry, because reads block while an entry is applied.
	maxExpiredKeysPerEntry = 4096
)

// Log is the replicated log, with the state that results from it. Its methods are called concurrently.
type Log interface {
	// State returns the applied state. A snapshot replaces it, so callers must not keep it.
	State() *fsm.State
	// ProposeAll returns once the commands are applied, as one entry. After an error, they may have
	// been applied, or may still be.
	ProposeAll(ctx context.Context, commands []*pb.Command) ([]fsm.Result, error)
	// Confirm is the barrier of a linearizable read.
	Confirm(ctx context.Context) error
	// StalledFor returns for how long entries have been waiting without any being completed.
	StalledFor() time.Duration
}

// Config configures [Timers].
type Config struct {
	MaxPerEntry int         // revocations in one entry
	Hold        func() bool // stops the clock while it returns true; may be nil
	Logger      *slog.Logger
}

// Timers are a node's lease timers, which run only during [Timers.Lead]. The methods may be called
// from any goroutine.
type Timers struct {
	cfg        Config
	raft       Log
	countdowns countdowns
	ids        leaseIDs
}

// New returns the timers of a node. It starts nothing.
func New(cfg Config, log Log) *Timers { return &Timers{cfg: cfg, raft: log} }

// Applied updates the timers after the commands of an entry were applied to state.
func (t *Timers) Applied(commands []*pb.Command, results []fsm.Result, state *fsm.State) {
	t.countdowns.applied(commands, results, state)
}

// Restart restarts all timers, with the leases of a state that replaces the current one.
func (t *Timers) Restart(leases []fsm.Lease) { t.countdowns.restart(leases) }

// Remaining returns a lower bound on the time that l has left. Only the leader knows it.
func (t *Timers) Remaining(l fsm.Lease) (left time.Duration, known bool) {
	return t.countdowns.remaining(l)
}

// Lead revokes expired leases. ctx ends when leadership is lost. A renewal that precedes
// the revocation in the log wins.
func (t *Timers) Lead(ctx context.Context) {
	c := &t.countdowns
	c.start()
	defer c.stop()
	var ticking sync.WaitGroup
	defer ticking.Wait()
	ticking.Go(func() {
		for tick.Sleep(ctx, expiryInterval) {
			c.tick(t.raft.StalledFor() >= maxEntryWait && excusesStalls() || t.cfg.Hold != nil && t.cfg.Hold())
		}
	})
	leases := slices.Collect(t.raft.State().AllLeases()) // the first writes of the term do not wait for this
	c.add(leases)
	ticking.Go(func() { t.age(ctx, leases) })
	for ctx.Err() == nil {
		due := c.due(t.cfg.MaxPerEntry)
		if len(due) == 0 || !t.revoke(ctx, due) {
			tick.Sleep(ctx, expiryInterval)
		}
	}
}

// revoke revokes expired leases, and reports whether it succeeded.
func (t *Timers) revoke(ctx context.Context, due []countdown) bool {
	var err error
	for err == nil && len(due) > 0 {
		var commands []*pb.Command
		for keys := 0; len(commands) < len(due) && keys < maxExpiredKeysPerEntry; {
			d := due[len(commands)]
			l, _ := t.raft.State().FindLease(d.id)
			keys += l.Keys
			commands = append(commands, command.RevokeLease(d.id, d.generation))
		}
		if _, err = t.raft.ProposeAll(ctx, commands); err == nil {
			due = due[len(commands):]
		}
	}
	if err == nil {
		return true
	}
	if ctx.Err() == nil {
		t.cfg.Logger.Debug("failed to revoke expired leases; will retry", "leases", len(due), "error", err)
	}
	t.countdowns.retry(due)
	return false
}

// IsRenewal reports whether c renews a lease.
func IsRenewal(c *pb.Command) bool { return c.GetKeepLease() != nil }

// onlyRenews reports whether c only renews a lease, with no answer to remember for idempotency.
func onlyRenews(c *pb.Command) bool {
	return IsRenewal(c) && c.GetSessionId() == 0 && len(c.GetIdempotencyKey()) == 0
}

// Suspend keeps the leases that commands renew from expiring until release is called with the
// proposal's error. If the leader has failed to serve a renewal, the timer restarts all the same,
// so that the client has time to try again.
func (t *Timers) Suspend(commands ...*pb.Command) (release func(error)) {
	suspended := make([]*countdown, len(commands))
	for i, c := range commands {
		if IsRenewal(c) {
			suspended[i] = t.countdowns.beginRenewal(c.GetKeepLease().GetId())
		}
	}
	return func(err error) {
		for i, d := range suspended {
			if d != nil {
				t.countdowns.endRenewal(d, err != nil && t.raft.State().Authorize(commands[i]) == nil)
			}
		}
	}
}

// Renew restarts the timers of leases without a log entry. A quorum confirms, after the renewals
// arrived, that this node is the leader, so any later leader starts its timer after that and with
// the full TTL: the log counts time only against inherited leases. Once the commits of earlier leaders
// are applied, none of their revocations is still pending.
//
// done is false if any of the commands needs the log. The caller then proposes all of them, which
// takes one entry either way.
func (t *Timers) Renew(ctx context.Context, commands ...*pb.Command) (results []fsm.Result, done bool, err error) {
	for _, c := range commands {
		if !onlyRenews(c) || !t.countdowns.settled(c.GetKeepLease().GetId()) {
			return nil, false, nil
		}
	}
	if err := t.raft.Confirm(ctx); err != nil {
		return nil, false, err
	}
	state := t.raft.State()
	results = make([]fsm.Result, len(commands))
	for i, c := range commands {
		if results[i] = (fsm.Result{Revision: state.Revision(), Err: state.Authorize(c)}); results[i].Err != nil {
			continue
		}
		// The timers may be those of an earlier term, or predate an upgrade.
		id := c.GetKeepLease().GetId()
		if _, inherited := state.LeaseInherited(id); inherited && logsInherited() || !t.countdowns.renew(id) {
			return nil, false, nil
		}
	}
	return results, true, nil
}
