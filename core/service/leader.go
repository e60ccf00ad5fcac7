package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
)

// A Call is a request that may need the leader.
type Call struct {
	// Name, if set, is the name by which [Caller.Admit] admits a call that any node may be able to serve.
	// Without it, [Caller.Enter] has admitted the call, and only the leader can serve it.
	Name string

	// Here serves the call on this node. If that fails only because another node leads, Elsewhere is
	// called. It must forward the call or, if refer is true, refer the client to the leader.
	Here      func(ctx context.Context) error
	Elsewhere func(ctx context.Context, leader node.Peer, refer bool) error

	Referable  bool // it obeys [Config.Refer]
	Patient    bool // it waits for a leader until its context ends, and not only for an election
	Idempotent bool // it is repeated even if it may have had an effect
	HasSteps   bool // Here is not repeated, because it may fail after some of its steps

	// Abandoned reports whether the client of a write has left while the leader changed. No attempt starts
	// then, because it could replace a newer write of that client. Retry says that an earlier attempt has
	// failed. It may be nil.
	Abandoned func(retry bool) bool
}

// ErrAbandoned is the error of a call whose [Call.Abandoned] has reported true.
var ErrAbandoned = fmt.Errorf("%w: a write is not sent to the next one once its client has closed or half-closed the connection", node.ErrNoLeader)

// Serve serves a call on the node that can. A call that no leader has accepted waits for one, and is then
// authorized and routed again. If it was forwarded, its follower does that.
//
// Changes lists the keys that the call may change, or is nil. Such a call does not overtake an earlier one to the
// same keys that an election has delayed.
func (c *Caller) Serve(ctx context.Context, changes iter.Seq[fsm.Range], call Call) error {
	if c.origin.Forwarded {
		return c.route(ctx, &call, call.Here, call.Elsewhere)
	}
	t := turnIn(ctx)
	if t == nil && changes != nil {
		t = c.s.order.arrive(changes, 1)
		defer t.end()
	}
	var retry, begun bool
	var unknown error // of an idempotent call
	abandoned := func() bool { return call.Abandoned != nil && call.Abandoned(retry) }
	here := func(ctx context.Context) error {
		return t.attempt(ctx, "", 1, func(ctx context.Context) error {
			if abandoned() {
				return ErrAbandoned
			}
			begun, retry = call.HasSteps, retry || call.Name == "" // a leader that refers a call elsewhere has failed
			return call.Here(ctx)
		})
	}
	elsewhere := func(ctx context.Context, leader node.Peer, refer bool) error {
		return t.attempt(ctx, leader.ID, 1, func(ctx context.Context) error {
			if abandoned() {
				return ErrAbandoned
			}
			return call.Elsewhere(withGroup(ctx, changes), leader, refer)
		})
	}
	err := c.s.Retry(ctx, call.Patient, func() (again bool, err error) {
		begun = false
		err = c.route(ctx, &call, here, elsewhere)
		if call.Idempotent && errors.Is(err, node.ErrUnknownOutcome) {
			unknown, again = err, true
		} else {
			again = !begun && FoundNoLeader(err)
		}
		if retry = true; again {
			t.delay()
		}
		return again, err
	})
	if unknown != nil && (FoundNoLeader(err) || errors.Is(err, ErrAbandoned)) {
		return unknown
	}
	return err
}

// route makes one attempt of a call.
func (c *Caller) route(ctx context.Context, call *Call, here func(context.Context) error, elsewhere func(context.Context, node.Peer, bool) error) error {
	leader, local, err := c.admitAttempt(ctx, call)
	if err != nil {
		return err
	}
	if local {
		err = here(ctx)
		var moved bool
		if leader, moved = leaderIn(err); !moved || call.Name != "" && c.origin.Forwarded {
			return err
		}
	}
	return elsewhere(ctx, leader, c.refers(call.Referable))
}

// admitAttempt authorizes a call by current rules. It returns the leader, unless the attempt begins here.
func (c *Caller) admitAttempt(ctx context.Context, call *Call) (leader node.Peer, local bool, err error) {
	if call.Name != "" {
		return leader, true, c.Admit(ctx, call.Name)
	}
	leader, known := c.s.cfg.Node.Leader()
	if !known {
		return leader, false, c.s.noLeader()
	}
	if err = c.AwaitRules(ctx); err == nil {
		err = c.Recheck()
	}
	return leader, leader.ID == c.s.cfg.Node.ID(), err
}

// Retry calls try, and calls it again while it asks for that and an election may soon help. If patient is true,
// it does so until ctx ends. It returns the last error.
func (s *Service) Retry(ctx context.Context, patient bool, try func() (again bool, err error)) error {
	return s.retrier.Do(ctx, patient, try)
}

// FoundNoLeader reports whether a call has had no effect, and a new leader could serve it.
func FoundNoLeader(err error) bool {
	if err == nil || errors.Is(err, node.ErrUnknownOutcome) || errors.Is(err, ErrAbandoned) || errors.Is(err, errOvertaken) {
		return false
	}
	if e, is := errors.AsType[*leaderlink.NotServedError](err); is {
		return e.Reason != leaderlink.TooLong
	}
	return errors.Is(err, node.ErrNoLeader) || errors.Is(err, node.ErrNotCaughtUp) || errors.As(err, new(*node.NotLeaderError))
}

// withGroup names the group of a write's first key, by which the link keeps a flood from delaying others.
func withGroup(ctx context.Context, changes iter.Seq[fsm.Range]) context.Context {
	if changes != nil {
		for r := range changes {
			return leaderlink.WithGroup(ctx, fsm.GroupOf(r.From))
		}
	}
	return ctx
}

// noLeader returns [node.ErrNoLeader], with the reason if the node is halted.
func (s *Service) noLeader() error { return cmp.Or(s.cfg.Node.Halted(), node.ErrNoLeader) }

// ReferEarly calls refer if [Caller.Serve] would refer a referable call to the leader. It saves
// reading the request's body.
func (c *Caller) ReferEarly(ctx context.Context, refer func(leader node.Peer) error) error {
	if !c.refers(true) {
		return nil
	}
	return c.s.Retry(ctx, false, func() (again bool, err error) {
		switch leader, known := c.s.cfg.Node.Leader(); {
		case !known:
			return !c.origin.Forwarded, c.s.noLeader()
		case leader.ID != c.s.cfg.Node.ID():
			return false, refer(leader)
		}
		return false, nil
	})
}

// refers reports whether a follower refers the caller to the leader. While access is enforced it
// forwards instead, because clients do not send their credentials when they follow a redirect.
func (c *Caller) refers(referable bool) bool {
	return c.origin.Forwarded || referable && c.s.cfg.Refer && !c.s.rules().Enforced()
}

// leaderIn returns the leader if err says that another node leads and that nothing was proposed.
func leaderIn(err error) (leader node.Peer, moved bool) {
	e, is := errors.AsType[*node.NotLeaderError](err)
	if !is || errors.Is(err, node.ErrUnknownOutcome) {
		return node.Peer{}, false
	}
	return e.Leader, true
}
