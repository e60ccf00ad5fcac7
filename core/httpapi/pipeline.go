package httpapi

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"net/http"
	"time"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
)

// This file takes a request through its steps, whose order decides which error a client sees first.
// Package service makes the decisions in steps 2, 3 and 5.
//
//  1. Parse: find the route, and check the method, query and headers (serve).
//  2. Authenticate and authorize the caller, and count the request against the rate limits (serve).
//  3. Decide where to serve it, once its arguments are valid: here, or at the leader
//     (write, awaitRead).
//  4. Decode the body into a proposal (write).
//  5. Propose (commit), or wait for the read barrier (awaitRead).
//  6. Answer (propose, read).
//
// A route supplies only its own parse, decode and answer functions: see routes.go. A follower that
// proxies a write forwards it in step 5, so an invalid write never reaches the leader.
//
// An operation on POST /stream takes the same steps, unless package opstream serves it in a batch of
// single-key operations, or it is a forwarded call of another API: see caller.go.

// ServeHTTP serves one request.
func (h *Handler) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	h.respond(h.newResponse(rw, r, nil), r, h.serve)
}

// respond calls serve, reports the outcome, and releases w.
func (h *Handler) respond(w *response, r *http.Request, serve func(*response, *http.Request) error) {
	defer w.release()
	defer h.memory.finish(w)
	if h.opts.Observe != nil {
		defer h.observe(w, time.Now())
	}
	if h.opts.Trace != nil {
		defer w.endTrace()
	}
	defer h.recoverPanic(w, r)
	if err := serve(w, r); err != nil {
		h.fail(w, r, err)
	}
	if w.status >= http.StatusTooManyRequests && isClientWrite(w, r) {
		h.reportLostWrite(w)
	}
	h.audit(w, r)
}

// serve runs the steps that all requests share, and then the handler of the route. That is [write],
// [change] or [read], unless the route needs neither the leader nor a read barrier.
func (h *Handler) serve(w *response, r *http.Request) error {
	res, arg, err := h.find(r.URL)
	if err != nil {
		return err
	}
	w.route, w.resource = res.path, res
	r = h.beginTrace(w, r)
	if r.Method == http.MethodOptions {
		w.Header().Set("Allow", res.allow)
		w.send(http.StatusNoContent, nil, nil)
		return nil
	}
	handler, policy := res.method(r.Method)
	if handler == nil {
		return res.notAllowed(r.Method)
	}
	if err := h.checkRequest(w, r, res); err != nil {
		return err
	}
	if !isRead(r) {
		w.client = h.departureOf(r)
	}
	if w.place, err = w.caller.Enter(policy); err != nil {
		return err
	}
	defer func() { w.place.End() }() // unless a watch has taken ownership of it
	return handler(w, r, arg)
}

// bodyFunc reads the body of a request.
type bodyFunc func(w *response, r *http.Request) ([]byte, error)

// decodeFunc converts the parsed arguments and the body of a request to a proposal.
type decodeFunc[A any] func(w *response, r *http.Request, args A, body []byte) (proposal, error)

// replyFunc sends the response for a command that was applied.
type replyFunc func(w *response, result fsm.Result) error

// proposal is a decoded request that only the leader can serve. It has exactly one of command, build,
// run and local. Only a command obeys Options.Forward. The others are always proxied, because a redirect
// would send a password twice, and a joining node knows only one address.
type proposal struct {
	// command changes data.
	command *commandpb.Command
	// build returns a command that changes the access rules. It runs on the leader, so that passwords
	// are hashed and secrets generated where they are proposed.
	build func(ctx context.Context) (*commandpb.Command, error)
	// run changes the membership, and responds.
	run func(ctx context.Context) error
	// local serves a dry run on any node, and responds.
	local func() error

	// look evaluates command on any node, if it changes nothing.
	look func(s *fsm.State, c *commandpb.Command) fsm.Result
	// check refuses command on the leader, if it would be expensive to refuse when it is applied.
	check func(c *commandpb.Command) error
	// admit refuses command on the leader, for reasons that the state machine cannot know.
	admit func(ctx context.Context) error

	reply   replyFunc         // for command and build
	as      *access.User      // the acting user; nil means the sender
	request *http.Request     // the request for the leader; nil means the client's
	timeout time.Duration     // 0 means Options.RequestTimeout
	relayed func(body []byte) // see leaderCall
}

// write returns the handler of a route that changes data. A follower that does not proxy refers the
// client to the leader before it reads the body.
func write[A any](h *Handler, parse func(r *http.Request, arg string) (A, error), readBody bodyFunc, decode decodeFunc[A]) handlerFunc {
	return func(w *response, r *http.Request, arg string) error {
		args, err := parse(r, arg)
		if err != nil {
			return err
		}
		if err := w.caller.ReferEarly(r.Context(), func(leader node.Peer) error { return h.refer(w, r, leader) }); err != nil {
			return err
		}
		body, err := readBody(w, r)
		if err != nil {
			return err
		}
		p, err := decode(w, r, args, body)
		if err != nil {
			return err
		}
		return h.commit(w, r, body, p)
	}
}

// change is like [write] for a route that every node decodes, because it is always proxied or has no
// body.
func change(h *Handler, readBody bodyFunc, decode decodeFunc[string]) handlerFunc {
	return func(w *response, r *http.Request, arg string) error {
		body, err := readBody(w, r)
		if err != nil {
			return err
		}
		p, err := decode(w, r, arg, body)
		if err != nil {
			return err
		}
		return h.commit(w, r, body, p)
	}
}

// commit applies p at most once, here or by forwarding the request to the leader.
func (h *Handler) commit(w *response, r *http.Request, body []byte, p proposal) error {
	if p.local != nil {
		w.readOnly = true
		return p.local()
	}
	r = cmp.Or(p.request, r)
	c := leaderCall{
		body: body, command: p.command, reply: p.reply, timeout: cmp.Or(p.timeout, h.opts.RequestTimeout),
		referable: p.command != nil, syncRules: p.build != nil, relayed: p.relayed,
	}
	if p.command != nil {
		if err := setIdempotency(r, body, p.command); err != nil {
			return err
		}
		if err := setMessage(r, p.command); err != nil {
			return err
		}
		if txn := p.command.GetTxn(); txn != nil && command.ReadsOnly(txn) {
			p.look = (*fsm.State).Look
		}
		if p.look != nil {
			w.readOnly = true
			return h.evaluate(w, r, p)
		}
	}
	if takesTag(p.command) {
		tagOf(r).Mark(p.command)
	}
	return h.onLeader(w, r, c, func(ctx context.Context) error { return h.propose(ctx, w, p) })
}

// propose serves p on the leader, and responds once it is applied.
func (h *Handler) propose(ctx context.Context, w *response, p proposal) error {
	if p.run != nil {
		return p.run(ctx)
	}
	if p.admit != nil {
		if err := p.admit(ctx); err != nil {
			return err
		}
	}
	result, err := w.caller.Propose(ctx, h.node, service.Proposal{Command: p.command, Build: p.build, Check: p.check, As: p.as})
	if err != nil {
		return err
	}
	return h.sendResult(w, p.command, result, p.reply)
}

// evaluate serves a read-only transaction or a dry run on any node, as a linearizable read. It is safe
// to repeat, so its idempotency key is ignored.
func (h *Handler) evaluate(w *response, r *http.Request, p proposal) error {
	if err := h.catchUp(w, r); err != nil {
		return err
	}
	u, err := w.caller.User(r.Context())
	if err != nil {
		return err
	}
	result := p.look(h.node.State(), command.As(&commandpb.Command{Op: p.command.Op}, u.ID()))
	return h.sendResult(w, nil, result, p.reply)
}

// catchUp waits until this node's state has every acknowledged write.
func (h *Handler) catchUp(w *response, r *http.Request) error {
	ctx, cancel := w.withTimeout(r, h.opts.RequestTimeout)
	defer cancel()
	_, err := h.service.ReadBarrier(ctx, node.ReadOptions{Consistency: node.ReadLinearizable})
	return readFailure(err)
}

// read returns the handler of a route that reads the state. Answer is called once this node's state
// has the requested consistency. It checks permissions on keys, by rules as recent as the data.
func read[A any](
	h *Handler,
	parse func(r *http.Request, arg string) (A, node.ReadOptions, error),
	answer func(w *response, r *http.Request, args A, info readInfo) error,
) handlerFunc {
	return func(w *response, r *http.Request, arg string) error {
		args, o, err := parse(r, arg)
		if err != nil {
			return err
		}
		age, here, err := h.awaitRead(w, r, o)
		if err != nil {
			return h.suggestStale(r, err)
		}
		if !here {
			return nil
		}
		if err := w.caller.Recheck(); err != nil {
			return err
		}
		return answer(w, r, args, readInfo{level: o.Consistency, age: age})
	}
}

// needsLeader reports whether only the leader can serve a read. A follower with a very slow disk is ready, so
// it must not refuse the reads that a load balancer sends it.
func (h *Handler) needsLeader(o node.ReadOptions) bool {
	return service.NeedsLeader(o) || o.Consistency == node.ReadLinearizable && h.node.HeldByDisk()
}

// awaitRead waits until this node's state satisfies o. If here is false, the read was forwarded or
// referred to the leader instead.
func (h *Handler) awaitRead(w *response, r *http.Request, o node.ReadOptions) (age time.Duration, here bool, err error) {
	switch {
	case h.needsLeader(o):
		c := leaderCall{timeout: h.opts.RequestTimeout, referable: true}
		err = h.onLeader(w, withLevel(r, o.Consistency), c, func(ctx context.Context) error {
			_, err := h.service.ReadBarrier(ctx, o)
			here = err == nil
			return readFailure(err)
		})
		if errors.Is(err, node.ErrNoLeader) { // the node's own error also says whether stale reads work
			_, why := h.node.ReadBarrier(r.Context(), node.ReadOptions{Consistency: node.ReadLeader})
			if errors.Is(why, node.ErrNoLeader) {
				err = why
			}
		}
		return 0, here, err
	case o.Consistency == node.ReadStale && o.MaxStale == 0 && o.MinRevision == 0: // never waits
		age, err = h.node.ReadBarrier(r.Context(), o)
	case o.Consistency == node.ReadLinearizable && w.traceEnd == nil && localUser(r) == "": // a [Shortcut] must end with its caller
		age, err = h.service.ReadBarrier(h.readDeadline.after(h.opts.RequestTimeout), o)
	default:
		ctx, cancel := w.withTimeout(r, h.opts.RequestTimeout)
		defer cancel()
		age, err = h.service.ReadBarrier(ctx, o)
	}
	return age, true, readFailure(err)
}

// leaderCall says how a request reaches the leader.
type leaderCall struct {
	body      []byte             // as received, for forwarding
	command   *commandpb.Command // what the leader will propose; nil if only it can tell
	reply     replyFunc          // for command, if the leader's response is lost
	timeout   time.Duration
	referable bool              // it obeys Options.Forward
	syncRules bool              // catch up with the leader's rules before responding
	relayed   func(body []byte) // called with the leader's 200 response before it is relayed; may be nil
}

// onLeader calls here if this node is the leader. Otherwise it proxies the request to the leader, or
// refers the client there. A request that no leader has accepted waits for an election, unless it is a
// write whose client has left.
func (h *Handler) onLeader(w *response, r *http.Request, c leaderCall, here func(ctx context.Context) error) error {
	ctx, cancel := w.withTimeout(r, c.timeout)
	defer cancel()
	call := service.Call{
		Here: here, Referable: c.referable, Idempotent: c.command.GetKeepLease() != nil,
		HasSteps: !c.referable, // as a leadership transfer has
		Elsewhere: func(ctx context.Context, leader node.Peer, refer bool) error {
			if refer {
				return h.refer(w, r, leader)
			}
			return h.relay(ctx, w, r, leader, c)
		},
	}
	var changes iter.Seq[fsm.Range]
	if c.command != nil {
		changes = service.ChangesOf(c.command)
	}
	if !isRead(r) && !forwarded(r) {
		call.Abandoned = w.client.abandoned
		defer w.client.abandoned(false) // for the writes behind this one
	}
	err := w.caller.Serve(ctx, changes, call)
	if refused, is := errors.AsType[*formerLeaderError](err); is {
		w.relayResponse(refused.leader, refused.result)
		return nil
	}
	return err
}
