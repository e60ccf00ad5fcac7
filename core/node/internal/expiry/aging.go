package expiry

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/tick"
)

// If each leader gave a lease its full TTL, frequent elections would keep it alive forever. So while an
// inherited lease is overdue, the leader logs how long it has led, each time that has grown by a sixth.
// That takes at most a few dozen small entries in a term, however many leases there are. A lease that is not
// renewed then outlasts less than three TTLs of the leaders' clocks:
//
//   - one in the term of its last renewal, which is not counted;
//   - two thirds until it is overdue, so that leases that are renewed on time cause no entry;
//   - four thirds, because an election discards the time since the last such entry.

// An inheritedLease is one whose last grant or renewal is from an earlier term.
type inheritedLease struct {
	id        uint64
	overdueIn time.Duration
}

// inheritedOf returns those of the leases that are inherited, in the order in which they become overdue.
func inheritedOf(state *fsm.State, leases []fsm.Lease) (all []inheritedLease) {
	for _, l := range leases {
		if since, inherited := state.LeaseInherited(l.ID); inherited {
			all = append(all, inheritedLease{l.ID, l.TTL*2/3 - since})
		}
	}
	slices.SortFunc(all, func(a, b inheritedLease) int { return cmp.Compare(a.overdueIn, b.overdueIn) })
	return all
}

// age logs the time that passes, until ctx ends or none of the leases is inherited anymore.
func (t *Timers) age(ctx context.Context, leases []fsm.Lease) {
	_, term := t.raft.State().Index()
	waiting := inheritedOf(t.raft.State(), leases)
	began := t.countdowns.now() // after they were inherited, and so after their last renewals
	var logged time.Duration
	for len(waiting) > 0 {
		if _, inherited := t.raft.State().LeaseInherited(waiting[0].id); !inherited {
			waiting = waiting[1:]
			continue
		}
		if led := t.countdowns.now() - began; led > waiting[0].overdueIn && led-logged >= max(logged/6, expiryInterval/2) {
			if _, err := t.raft.ProposeAll(ctx, []*pb.Command{command.AgeLeases(term, led-logged)}); err != nil && ctx.Err() == nil {
				t.cfg.Logger.Debug("failed to log the age of leases", "error", err)
			}
			logged = led // a failed proposal may still commit, and no time may count twice
		}
		if !tick.Sleep(ctx, expiryInterval) {
			return
		}
	}
}
