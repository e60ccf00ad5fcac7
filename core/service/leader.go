package service

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// Link is how a follower reaches the leader.
type Link interface {
	// ReadBarrier is the node's, except that a follower asks the leader for its read index.
	ReadBarrier(ctx context.Context, o node.ReadOptions) (age time.Duration, err error)
	// Call carries a call to the leader's [Caller.ServeCall], through from's [Caller.Relay].
	Call(ctx context.Context, from *Caller, leader node.Peer, name string, request []byte) (reply []byte, refused bool, err error)
	// RecordUses carries token uses to the leader's [Service.RecordUses].
	RecordUses(ctx context.Context, leader node.Peer, uses map[uint64]int64) error
}

// Serve is the pipeline for a call that [Caller.Begin] has counted. It admits the call and calls here,
// which proposes or reads. If that fails only because another node leads, it calls atLeader, which
// should use [Caller.AtLeader]. A forwarded call is not forwarded again.
func (c *Caller) Serve(ctx context.Context, call string, here func() error, atLeader func(node.Peer) error) error {
	err := c.Admit(ctx, call)
	if err == nil {
		err = here()
	}
	if leader, moved := leaderIn(err); moved && !c.origin.Forwarded {
		return atLeader(leader)
	}
	return err
}

// OnLeader serves a request that [Caller.Enter] has admitted and that needs the leader. Once the
// request is authorized by current rules, it calls here if this node leads, and otherwise elsewhere.
// That must forward the request or, if refer is true, refer the client to the leader. Only a request
// that is referable obeys [Config.Refer].
func (c *Caller) OnLeader(ctx context.Context, referable bool, here func(context.Context) error, elsewhere func(leader node.Peer, refer bool) error) error {
	leader, known := c.s.cfg.Node.Leader()
	if !known {
		return c.s.noLeader()
	}
	if err := c.AwaitRules(ctx); err != nil {
		return err
	}
	if err := c.Recheck(); err != nil {
		return err
	}
	if leader.ID == c.s.cfg.Node.ID() {
		err := here(ctx)
		var moved bool
		if leader, moved = leaderIn(err); !moved {
			return err
		}
	}
	return elsewhere(leader, c.refers(referable))
}

// noLeader returns [node.ErrNoLeader], with the reason if the node is halted.
func (s *Service) noLeader() error { return cmp.Or(s.cfg.Node.Halted(), node.ErrNoLeader) }

// ReferEarly calls refer if [Caller.OnLeader] would refer a referable request to the leader. It saves
// reading the request's body.
func (c *Caller) ReferEarly(refer func(leader node.Peer) error) error {
	if !c.refers(true) {
		return nil
	}
	switch leader, known := c.s.cfg.Node.Leader(); {
	case !known:
		return c.s.noLeader()
	case leader.ID != c.s.cfg.Node.ID():
		return refer(leader)
	}
	return nil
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

var errForwarded = errors.New("a forwarded call is not forwarded again")

// Forward is like [Caller.Relay], but omits the credential.
//
// Deprecated: Use [Caller.Relay], with which the leader notices a revocation that this node has missed.
func (c *Caller) Forward(ctx context.Context, send func(onBehalfOf string) (unauthenticated bool, err error)) error {
	return c.Relay(ctx, func(onBehalfOf, _ string) (bool, error) { return send(onBehalfOf) })
}

// Relay calls send, which must pass the call to another node with the given [Credentials.OnBehalfOf]
// and [Credentials.Checked], and report whether that node demands authentication. Only then can send
// be called again.
func (c *Caller) Relay(ctx context.Context, send func(onBehalfOf, checked string) (unauthenticated bool, err error)) error {
	if c.origin.Forwarded {
		return errForwarded
	}
	for {
		version := c.s.rules().Changes()
		onBehalfOf, credential, err := c.onBehalfOf()
		if err != nil {
			return err
		}
		unauthenticated, err := send(onBehalfOf, formatCredential(credential))
		if err != nil || !unauthenticated || onBehalfOf != "" {
			return err
		}
		if changed, _ := c.s.refreshRules(ctx, version); !changed {
			return nil
		}
		// Access control was just enabled and nothing was changed, so retry with the user.
	}
}

// OnBehalfOf returns the [Credentials.OnBehalfOf] with which this node acts for the caller.
func (c *Caller) OnBehalfOf() (string, error) {
	user, _, err := c.onBehalfOf()
	return user, err
}

func (c *Caller) onBehalfOf() (user string, credential access.Credential, err error) {
	if !c.s.rules().Enforced() {
		if c.origin.isPeer() && !c.origin.Forwarded { // the leader may already enforce access
			return "0", credential, nil
		}
		return "", credential, nil
	}
	from, err := c.sender()
	switch {
	case err != nil:
		return "", credential, err
	case from.node:
		return "0", credential, nil
	case from.user == nil:
		return "", credential, nil
	}
	return strconv.FormatUint(from.user.ID(), 10), from.credential, nil
}

// AtLeader forwards a call to the leader, at most once, which serves it with its [Calls]. The error
// comes from the [Link], or says why the leader rejected the call. If refused is true, reply is an
// error of the call's API.
func (c *Caller) AtLeader(ctx context.Context, leader node.Peer, name string, request []byte) (reply []byte, refused bool, err error) {
	return c.s.cfg.Link.Call(ctx, c, leader, name, request)
}

// Calls is the leader's side of [Caller.AtLeader].
type Calls struct {
	// Call serves a forwarded call. If refused is true, reply is an error.
	Call func(ctx context.Context, from *Caller, name string, request []byte) (reply []byte, refused bool)
	// Command converts such a call to a command and a function that builds its reply, so that calls
	// that arrive together can be proposed as a batch. It returns a nil command if Call must serve it.
	Command func(name string, request []byte) (c *commandpb.Command, reply func(*fsm.Result) []byte)
}

// Register sets the API that serves forwarded calls. Only the first call has an effect.
func (s *Service) Register(calls Calls) { s.calls.CompareAndSwap(nil, &calls) }

// ServeCall serves a call that the caller, which must be a node, has forwarded.
func (c *Caller) ServeCall(ctx context.Context, name string, request []byte) (reply []byte, refused bool, err error) {
	if err := c.require(ctx, access.NeedsNode); err != nil {
		return nil, false, err
	}
	calls := c.s.calls.Load()
	if calls == nil || calls.Call == nil {
		return nil, false, &Error{NoAPI, "this node serves no other API"}
	}
	reply, refused = calls.Call(ctx, c, name, request)
	return reply, refused, nil
}

// BatchCall is [Calls.Command] for a call on the caller's stream. It returns a nil command unless the
// caller may forward calls.
func (c *Caller) BatchCall(name string, request []byte) (*commandpb.Command, func(*fsm.Result) []byte) {
	calls := c.s.calls.Load()
	if calls == nil || calls.Command == nil || c.s.rules().Enforced() && !c.own.isPeer() {
		return nil, nil
	}
	return calls.Command(name, request)
}
