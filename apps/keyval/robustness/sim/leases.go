package sim

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// heldTTL is long enough for a lease to see several leaders.
const heldTTL = 10 * time.Second

// A lateHolder renews its lease at the last moment, or grants it again under the same id just as it
// expires. The workload's clients do neither.
type lateHolder struct {
	*cluster
	choices *rand.Rand // apart from those of the faults

	id    uint64    // 0 without a lease
	until time.Time // the lease must last so long
	term  uint64    // in which the last call began
}

// holdLeases runs late holders until stop is called.
func (c *cluster) holdLeases() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var holders sync.WaitGroup
	for i := range uint64(3) {
		h := &lateHolder{cluster: c, choices: rand.New(rand.NewPCG(c.config.Seed, i))}
		holders.Go(func() { h.run(ctx) })
	}
	return func() { cancel(); holders.Wait() }
}

func (h *lateHolder) run(ctx context.Context) {
	for {
		step, wait := h.renew, time.Until(h.until)-h.upTo(heldTTL/4)
		if h.id == 0 || h.choices.IntN(4) == 0 {
			step, wait = h.grant, time.Until(h.until)+h.upTo(200*time.Millisecond)
		}
		select {
		case <-time.After(max(wait, time.Second)):
		case <-ctx.Done():
			return
		}
		if p := h.leader(); p != nil {
			call, cancel := context.WithTimeout(ctx, heldTTL)
			h.ageLate(call, p)
			step(call, p)
			cancel()
		}
	}
}

func (h *lateHolder) upTo(d time.Duration) time.Duration {
	return time.Duration(h.choices.Int64N(int64(d)))
}

// ageLate proposes a command of an earlier term, as a node does that was deposed with it in its queue.
func (h *lateHolder) ageLate(ctx context.Context, p *process) {
	if term := p.node.Term(); term > h.term {
		_, _ = p.node.Propose(ctx, command.AgeLeases(h.term, heldTTL)) // it must change nothing
		h.term = term
	}
}

func (h *lateHolder) grant(ctx context.Context, p *process) {
	sent := time.Now()
	results, err := p.node.ProposeAll(ctx, []*pb.Command{command.RevokeLease(h.id, 0), command.GrantLeaseWithID(h.id, heldTTL)})
	if h.id = 0; err == nil { // otherwise the revocation may still be applied
		h.id, h.until = results[1].ID, sent.Add(heldTTL)
	}
}

func (h *lateHolder) renew(ctx context.Context, p *process) {
	sent := time.Now()
	switch r, err := p.node.Propose(ctx, command.KeepLease(h.id)); {
	case err == nil && r.Err == nil:
		h.until = sent.Add(heldTTL)
	case errors.Is(r.Err, fsm.ErrNoLease):
		if left := time.Until(h.until); left > 0 {
			h.report(check.LeaseEarly, "lease %d has ended at least %v early", h.id, left)
		}
		h.id = 0
	}
}
