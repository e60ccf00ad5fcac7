package httpapi

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/forkbikash/keyval/core/node"
)

// sweepEvery bounds how long a stream stays open after this node has learned that its client
// lost access.
const sweepEvery = 250 * time.Millisecond

// guards ends the long-lived requests of both APIs, such as watches, streams and downloads, when
// their clients lose access. One timer runs while any is open. A tick costs the same for any
// number of them, unless the rules have changed, a token has expired, or the node has become
// stale: only then are all of them checked. Those of nodes are checked at each tick.
type guards struct {
	h *Handler

	mu      sync.Mutex
	all     map[*guard]struct{}
	ofPeers map[*guard]struct{} // also in all
	ticking bool
	changes uint64 // of the rules, at the last check of all
	expiry  int64  // when the next token of a guard expires, in Unix milliseconds; 0 for never
}

// guard belongs to one request.
type guard struct {
	from *lasting
	may  func(*sender) error

	mu  sync.Mutex
	end func(why error) // nil once it was called, or the request is over
}

func newGuards(h *Handler) *guards {
	return &guards{h: h, all: map[*guard]struct{}{}, ofPeers: map[*guard]struct{}{}}
}

// guard calls end once the client has lost access: its credential is no longer valid, may refuses
// it, or this node is too stale to know. It does so at most once, possibly before it returns, and
// never after stop has returned. Neither may nor end may block.
func (l *lasting) guard(may func(*sender) error, end func(why error)) (stop func()) {
	gs, g := l.h.guards, &guard{from: l, may: may, end: end}
	gs.add(g)
	gs.check(g, l.h.tooStale()) // access may have ended since the request was admitted
	return func() {
		gs.remove(g)
		g.mu.Lock()
		defer g.mu.Unlock()
		g.end = nil
	}
}

// lostAccess returns why a guard has canceled ctx, or nil if none has.
func lostAccess(ctx context.Context) error {
	why := context.Cause(ctx)
	if errors.Is(why, context.Canceled) || errors.Is(why, context.DeadlineExceeded) {
		return nil
	}
	return why
}

func (gs *guards) add(g *guard) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	gs.all[g] = struct{}{}
	if g.from.shows.peer {
		gs.ofPeers[g] = struct{}{}
	}
	if !gs.ticking {
		gs.ticking = true
		time.AfterFunc(sweepEvery, gs.sweep)
	}
}

func (gs *guards) remove(g *guard) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	delete(gs.all, g)
	delete(gs.ofPeers, g)
}

// sweep is one tick.
func (gs *guards) sweep() {
	stale := gs.h.tooStale()
	for _, g := range gs.due(stale != nil) {
		if g.from.needsProof() && gs.h.rules().Enforced() {
			go gs.check(g, stale) // a password takes long to check
		} else {
			gs.check(g, stale)
		}
	}
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if gs.ticking = len(gs.all) > 0; gs.ticking {
		time.AfterFunc(sweepEvery, gs.sweep)
	}
}

// due returns the guards whose verdict may have changed since the last tick.
func (gs *guards) due(stale bool) []*guard {
	changes, now := gs.h.rules().Changes(), gs.h.nowMs()
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if !stale && changes == gs.changes && (gs.expiry == 0 || now < gs.expiry) {
		return slices.Collect(maps.Keys(gs.ofPeers))
	}
	gs.changes, gs.expiry = changes, 0
	return slices.AppendSeq(make([]*guard, 0, len(gs.all)), maps.Keys(gs.all))
}

// check ends the request of g if its client has lost access.
func (gs *guards) check(g *guard, stale error) {
	why := gs.verdict(g, stale)
	if why == nil {
		return
	}
	gs.remove(g)
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.end != nil {
		g.end(why)
		g.end = nil
	}
}

func (gs *guards) verdict(g *guard, stale error) error {
	if err := g.from.checkPeer(); err != nil {
		return err
	}
	if !gs.h.rules().Enforced() {
		return nil
	}
	s, err := g.from.verify()
	if err != nil {
		return err
	}
	if err := g.may(s); err != nil {
		return err
	}
	if ends := g.from.expiryOf(s); ends != 0 {
		gs.noteExpiry(ends)
	}
	if s.peer && s.user == nil { // a follower's link to a new leader; each operation is checked
		return nil
	}
	return stale
}

func (gs *guards) noteExpiry(ms int64) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if gs.expiry == 0 || ms < gs.expiry {
		gs.expiry = ms
	}
}

// tooStale returns an error if this node has been without a leader for too long to know who has
// access.
func (h *Handler) tooStale() error {
	if err := h.current.CheckAccessCurrent(); errors.Is(err, node.ErrTooStale) {
		return err
	}
	return nil
}

// nowMs is the time in the unit of tokens.
func (h *Handler) nowMs() int64 {
	return h.opts.Now().UnixMilli() //nolint:forbidigo // nodes have no other clock in common
}
