package service

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/checkedstream"
	"github.com/forkbikash/keyval/core/internal/inflight"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
)

// Forward sends o to the leader on behalf of the caller, at most once. The error is that of
// [leaderlink.Link.Do].
func (c *Caller) Forward(ctx context.Context, leader node.Peer, o mux.Operation) (result *mux.Result, err error) {
	fields := o.Fields
	err = c.relay(ctx, func(onBehalfOf, checked string) (unauthenticated bool, err error) {
		o.Fields = leaderlink.WithSender(fields, onBehalfOf, checked)
		result, err = c.s.send(ctx, leader, o)
		return err == nil && result.Status == http.StatusUnauthorized, err
	})
	return result, err
}

// errLostWrite makes [Caller.Serve] send a write again, like one that found no leader.
var errLostWrite = fmt.Errorf("%w: the leader was replaced before it committed the write", node.ErrNoLeader)

// ForwardWrite is [Caller.Forward] for an operation whose only effect is one command. It is not for renewals,
// which bypass the log, or for restores, which are applied without a check of their term.
//
// If the leader does not respond or cannot tell the outcome, this node tries to find it in the log: see
// package inflight. It then returns either the result that it has applied, instead of the leader's, or an
// error for which [FoundNoLeader] is true. It also returns its own result if the leader withholds a large answer,
// or if reserve, which must not wait, finds no memory for one.
func (c *Caller) ForwardWrite(ctx context.Context, leader node.Peer, o mux.Operation, reserve func(size int) bool) (r *mux.Result, applied *fsm.Result, err error) {
	return c.forwardWrite(ctx, leader, o, &Write{Reserve: reserve})
}

// A Write is a forwarded call whose only effect is one command.
type Write struct {
	Unknown func(refusal []byte) bool // reports whether an error of the call's API leaves its outcome unknown
	Reserve func(size int) bool       // as in [Caller.ForwardWrite]
}

var errNotApplied = fmt.Errorf("%w: the leader has applied the write, but this node is behind, and has no memory for the answer", node.ErrUnknownOutcome)

func (c *Caller) forwardWrite(ctx context.Context, leader node.Peer, o mux.Operation, w *Write) (r *mux.Result, applied *fsm.Result, err error) {
	attempt := c.s.writes.Forward(leader.ID)
	defer attempt.End()
	o.Fields = attempt.Prepend(o.Fields)
	r, err = c.Forward(ctx, leader, o)
	return settle(ctx, attempt, r, err, w)
}

// settle returns the outcome of a write, given the leader's result or the link's error.
func settle(ctx context.Context, attempt *inflight.Attempt, r *mux.Result, err error, w *Write) (_ *mux.Result, applied *fsm.Result, _ error) {
	unanswered := errors.Is(err, node.ErrUnknownOutcome)
	switch {
	case err != nil:
	case bytes.Contains(r.Fields, appliedField):
		if result, ok := attempt.AwaitApplied(ctx); ok {
			return nil, &result, nil
		}
	case r.Status != http.StatusOK || isRefusal(r):
		unanswered = r.Status == http.StatusGatewayTimeout || w.Unknown != nil && isRefusal(r) && w.Unknown(r.Body)
	case !w.Reserve(len(r.Body)) && attempt != nil:
		r.Body = nil // its memory is free while this waits
		if result, ok := attempt.AwaitApplied(ctx); ok {
			return nil, &result, nil
		}
		return nil, nil, errNotApplied
	}
	if unanswered {
		switch result, outcome := attempt.Await(ctx); outcome {
		case inflight.Applied:
			return nil, &result, nil
		case inflight.Lost:
			return nil, nil, errLostWrite
		}
	}
	return r, nil, err
}

// A Reply is the outcome of a forwarded call of another API than HTTP.
type Reply struct {
	Body    []byte
	Refused bool        // Body is an error of that API
	Applied *fsm.Result // replaces Body: see [Caller.ForwardWrite]
}

// ForwardCall forwards a call of another API than HTTP, which the leader serves with its [Calls]. If w is
// not nil, the call is a write as in [Caller.ForwardWrite].
func (c *Caller) ForwardCall(ctx context.Context, leader node.Peer, name string, request []byte, w *Write) (reply Reply, err error) {
	o := mux.Operation{Method: http.MethodPost, Target: leaderlink.PathCall + "?" + name, Body: request}
	var r *mux.Result
	if w != nil {
		r, reply.Applied, err = c.forwardWrite(ctx, leader, o, w)
	} else {
		r, err = c.Forward(ctx, leader, o)
	}
	switch {
	case err != nil || reply.Applied != nil:
		return reply, err
	case r.Status != http.StatusOK:
		return reply, &AnswerError{leader.ID, r.Status, r.Body}
	}
	return Reply{Body: r.Body, Refused: isRefusal(r)}, nil
}

var (
	callErrorField = []byte("\n" + leaderlink.HeaderCallError + ":")
	appliedField   = []byte("\n" + leaderlink.HeaderApplied + ":")
)

func isRefusal(r *mux.Result) bool { return bytes.Contains(r.Fields, callErrorField) }

// AnswerError is the leader's response to a forwarded call that did not reach its API.
type AnswerError struct {
	Leader string
	Status int
	Body   []byte // an api.Problem
}

func (e *AnswerError) Error() string {
	return fmt.Sprintf("the leader, %s, answered %d: %s", e.Leader, e.Status, e.Body)
}

// forwardUses carries the uses of tokens to the leader's [Service.RecordUses].
func (s *Service) forwardUses(ctx context.Context, leader node.Peer, uses map[uint64]int64) error {
	body, err := json.Marshal(uses)
	if err != nil {
		return err
	}
	result, err := s.link.Do(ctx, leader, &mux.Operation{Method: http.MethodPost, Target: leaderlink.PathTokenUse, Body: body})
	if err == nil && result.Status != http.StatusNoContent {
		err = fmt.Errorf("the leader answered %d", result.Status)
	}
	return err
}

type forwardStats struct {
	answered, failed atomic.Uint64
	damageLogged     atomic.Pointer[time.Time]
}

// Forwarded returns how many forwarded operations the leader has answered, and how many have failed.
func (s *Service) Forwarded() (answered, failed uint64) {
	return s.forwards.answered.Load(), s.forwards.failed.Load()
}

// send is [leaderlink.Link.Do], traced and counted.
func (s *Service) send(ctx context.Context, leader node.Peer, o mux.Operation) (*mux.Result, error) {
	end := func(int, error) {}
	if s.cfg.TraceForward != nil {
		if header, traced := s.cfg.TraceForward(ctx, leader); traced != nil {
			o.Fields, end = slices.Concat(o.Fields, mux.FieldsOf(header)), traced
		}
	}
	result, err := s.link.Do(ctx, leader, &o)
	if s.countForward(leader, err); err != nil {
		end(0, err)
		return nil, err
	}
	end(result.Status, nil)
	return result, nil
}

func (s *Service) countForward(leader node.Peer, err error) {
	if err == nil {
		s.forwards.answered.Add(1)
	} else if s.forwards.failed.Add(1); errors.Is(err, checkedstream.ErrDamaged) {
		s.LogDamage(leader.ID)
	}
}

// LogDamage logs, at most once a minute, that the stream from or to another node was damaged.
func (s *Service) LogDamage(peer string) {
	last := s.forwards.damageLogged.Load()
	if (last == nil || time.Since(*last) >= time.Minute) && s.forwards.damageLogged.CompareAndSwap(last, new(time.Now())) {
		s.cfg.Logger.Warn("rejected data that was damaged in transit: check the network hardware between the nodes", "peer", peer)
	}
}

var errForwarded = errors.New("a forwarded call is not forwarded again")

// relay calls send, which must pass the call to another node with the given [Credentials.OnBehalfOf]
// and [Credentials.Checked], and report whether that node demands authentication. Only then can send
// be called again.
func (c *Caller) relay(ctx context.Context, send func(onBehalfOf, checked string) (unauthenticated bool, err error)) error {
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

// Calls is the leader's side of [Caller.ForwardCall].
type Calls struct {
	// Call serves a forwarded call. If refused is true, reply is an error.
	Call func(ctx context.Context, from *Caller, name string, request []byte) (reply []byte, refused bool)
	// Command converts such a call to a command and a function that builds its reply, so that calls
	// that arrive together can be proposed as a batch. It returns a nil command if Call must serve it.
	Command func(name string, request []byte) (c *commandpb.Command, reply func(*fsm.Result) []byte)
}

// Register sets the API that serves forwarded calls. Only the first call has an effect.
func (s *Service) Register(calls Calls) { s.calls.CompareAndSwap(nil, &calls) }

// ServeCall serves a call that the caller, which must be a node, has forwarded. Admit, unless it is nil, is called
// before the answer to an applied command is built. The call's API gets its error instead of the result.
func (c *Caller) ServeCall(ctx context.Context, name string, request []byte, admit func(*commandpb.Command, *fsm.Result) error) (reply []byte, refused bool, err error) {
	if err := c.require(ctx, access.NeedsNode); err != nil {
		return nil, false, err
	}
	calls := c.s.calls.Load()
	if calls == nil || calls.Call == nil {
		return nil, false, &Error{api.CodeNotFound, "this node serves no other API"}
	}
	c.admitAnswer = admit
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
