package service

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/tick"
)

// sweepEvery bounds how long a stream stays open after this node has learned that its client
// lost access.
const sweepEvery = 250 * time.Millisecond

// revoker ends the long-lived calls of all APIs, such as watches, streams and downloads, when
// their clients lose access. One timer runs while any is open. A tick costs the same for any
// number of them, unless the rules have changed, a token has expired, or the node has become
// stale or cut off: only then are all of them checked. Those of nodes are checked at each tick.
type revoker struct {
	s *Service

	mu      sync.Mutex
	all     map[*revocable]struct{}
	peers   map[*revocable]struct{} // also in all
	ticking bool
	changes uint64 // of the rules, at the last check of all
	expiry  int64  // when the next token of a call expires, in Unix milliseconds; 0 for never
}

// revocable is one long-lived call.
type revocable struct {
	from  *streamAuth
	may   func(*access.User) error
	needs access.Requirement // if may is nil
	stuck func() error       // why it would wait in vain for changes; nil if it waits for none

	mu  sync.Mutex
	end func(why error) // nil once it was called, or the call is over
}

func newRevoker(s *Service) *revoker {
	return &revoker{s: s, all: map[*revocable]struct{}{}, peers: map[*revocable]struct{}{}}
}

// AfterRevoked calls end within a second once the caller of a long-lived call has lost access: its
// token was revoked, its user deleted, its password changed, may refuses it, or this node is too stale
// to know ([node.ErrTooStale]). May is asked whenever the rules change; nil means the policy of
// [Caller.Enter]. End is called at most once, possibly before AfterRevoked returns, and never after
// stop has returned. Neither may block. The caller must be from [Service.NewCaller] or [Caller.Stream].
func (c *Caller) AfterRevoked(may func(*access.User) error, end func(why error)) (stop func()) {
	return c.s.revoker.supervise(&revocable{from: c.own, needs: c.needs, may: may, end: end})
}

// AfterRevokedOrStalled is [Caller.AfterRevoked] for a call that waits for changes, such as a watch. It
// also calls end with the error of [node.Node.CheckStalled], so that the client moves to another node.
func (c *Caller) AfterRevokedOrStalled(may func(*access.User) error, end func(why error)) (stop func()) {
	return c.s.revoker.supervise(&revocable{from: c.own, needs: c.needs, may: may, stuck: c.s.cfg.Node.CheckStalled, end: end})
}

// AfterRevokedOrCutOff is like [Caller.AfterRevokedOrStalled], with the error of [Service.CheckCutOff].
func (c *Caller) AfterRevokedOrCutOff(may func(*access.User) error, end func(why error)) (stop func()) {
	return c.s.revoker.supervise(&revocable{from: c.own, needs: c.needs, may: may, stuck: c.s.CheckCutOff, end: end})
}

// CheckCutOff returns the error of [node.Node.CheckStalled], or else that of [node.Node.CheckLeader].
func (s *Service) CheckCutOff() error {
	return cmp.Or(s.cfg.Node.CheckStalled(), s.cfg.Node.CheckLeader())
}

func (r *revoker) supervise(call *revocable) (stop func()) {
	r.add(call)
	r.check(call, r.s.tooStale()) // access may have ended since the call was admitted
	return func() {
		r.remove(call)
		call.mu.Lock()
		defer call.mu.Unlock()
		call.end = nil
	}
}

func (r *revoker) add(call *revocable) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all[call] = struct{}{}
	if call.from.info.peer {
		r.peers[call] = struct{}{}
	}
	if !r.ticking {
		r.ticking = true
		time.AfterFunc(tick.Until(sweepEvery), r.sweep)
	}
}

func (r *revoker) remove(call *revocable) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.all, call)
	delete(r.peers, call)
}

// sweep is one tick.
func (r *revoker) sweep() {
	stale := r.s.tooStale()
	for _, call := range r.due(stale != nil || r.s.CheckCutOff() != nil) {
		if call.from.needsVerification() && r.s.rules().Enforced() {
			go r.check(call, stale) // a password takes long to check
		} else {
			r.check(call, stale)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ticking = len(r.all) > 0; r.ticking {
		time.AfterFunc(tick.Until(sweepEvery), r.sweep)
	}
}

// due returns the calls whose verdict may have changed since the last tick.
func (r *revoker) due(stale bool) []*revocable {
	changes, now := r.s.rules().Changes(), r.s.nowMs()
	r.mu.Lock()
	defer r.mu.Unlock()
	if !stale && changes == r.changes && (r.expiry == 0 || now < r.expiry) {
		return slices.Collect(maps.Keys(r.peers))
	}
	r.changes, r.expiry = changes, 0
	return slices.AppendSeq(make([]*revocable, 0, len(r.all)), maps.Keys(r.all))
}

// check ends a call if its client has lost access, or would wait in vain.
func (r *revoker) check(call *revocable, stale error) {
	why := r.verdict(call, stale)
	if why == nil && call.stuck != nil {
		why = call.stuck()
	}
	if why == nil {
		return
	}
	r.remove(call)
	call.mu.Lock()
	defer call.mu.Unlock()
	if call.end != nil {
		call.end(why)
		call.end = nil
	}
}

func (r *revoker) verdict(call *revocable, stale error) error {
	if err := call.from.checkPeer(); err != nil {
		return err
	}
	if !r.s.rules().Enforced() {
		return nil
	}
	s, err := call.from.verify()
	if err != nil {
		return err
	}
	if call.may != nil {
		err = s.passes(call.may)
	} else {
		err = s.meets(call.needs)
	}
	if err != nil {
		return err
	}
	if ends := call.from.expiryOf(s); ends != 0 {
		r.noteExpiry(ends)
	}
	if s.peer && s.user == nil { // a follower's link to a new leader; each operation is checked
		return nil
	}
	return stale
}

func (r *revoker) noteExpiry(ms int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.expiry == 0 || ms < r.expiry {
		r.expiry = ms
	}
}

// tooStale returns an error if this node has been without a leader for too long to know who has
// access.
func (s *Service) tooStale() error {
	if err := s.cfg.Node.CheckAccessCurrent(); errors.Is(err, node.ErrTooStale) {
		return err
	}
	return nil
}

// nowMs is the time in the unit of tokens.
func (s *Service) nowMs() int64 {
	return s.cfg.Now().UnixMilli() //nolint:forbidigo // nodes have no other clock in common
}
