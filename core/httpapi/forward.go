package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/checkedstream"
	"github.com/forkbikash/keyval/core/internal/inflight"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
)

// Forward specifies what a follower does with a write.
type Forward int

const (
	// Proxy forwards the write to the leader and relays its response.
	Proxy Forward = iota
	// Redirect responds with 307 and the leader's address.
	Redirect
	// Reject responds with 421 and names the leader.
	Reject
)

var forwardNames = [...]string{Proxy: "proxy", Redirect: "redirect", Reject: "reject"}

func (f Forward) String() string {
	if f < 0 || int(f) >= len(forwardNames) {
		return fmt.Sprintf("Forward(%d)", int(f))
	}
	return forwardNames[f]
}

// ParseForward is the inverse of [Forward.String].
func ParseForward(s string) (Forward, error) {
	for f, name := range forwardNames {
		if s == name {
			return Forward(f), nil
		}
	}
	return 0, fmt.Errorf("forward mode %q is unknown: use proxy, redirect or reject", s)
}

// refer returns the error that points the client to the leader.
func (h *Handler) refer(w *response, r *http.Request, leader node.Peer) error {
	f := &failure{
		status: http.StatusServiceUnavailable, code: codeNotLeader, leader: wirePeer(leader), retry: true,
		detail: fmt.Sprintf("node %s is not the leader, %s is; nothing was changed", h.node.ID(), leader.ID),
	}
	at := "http://"
	if h.servesHTTPS(r) {
		at = "https://"
	}
	at += leader.HTTPAddr
	switch {
	case forwarded(r):
		return f
	case h.opts.Forward == Reject:
		f.status, f.retry = http.StatusMisdirectedRequest, false
		f.detail = fmt.Sprintf("node %s is not the leader; nothing was changed: send the request to %s at %s", h.node.ID(), leader.ID, leader.HTTPAddr)
		if h.servesHTTPS(r) && leader.HTTPAddr != "" { // the address alone does not tell the scheme
			w.Header().Set("Location", at+r.URL.RequestURI())
		}
	case leader.HTTPAddr == "":
		return &leaderlink.NotServedError{Leader: leader, Reason: leaderlink.NoAddress}
	default:
		f.status, f.retry = http.StatusTemporaryRedirect, false
		w.Header().Set("Location", at+r.URL.RequestURI())
	}
	return f
}

// referEarly is [service.Caller.ReferEarly], except that a client's request waits for an election.
func (h *Handler) referEarly(w *response, r *http.Request) error {
	try := func() (again bool, err error) {
		err = w.caller.ReferEarly(func(leader node.Peer) error { return h.refer(w, r, leader) })
		return errors.Is(err, node.ErrNoLeader), err
	}
	if again, err := try(); !again || forwarded(r) {
		return err
	}
	return h.retrier.Do(r.Context(), try)
}

func wirePeer(p node.Peer) *api.Node {
	return &api.Node{ID: p.ID, RaftAddr: p.RaftAddr, HTTPAddr: p.HTTPAddr}
}

// Request headers that are forwarded to the leader: for all requests, and for reads.
var (
	forwardedHeaders     = []string{ifMatch, ifNoneMatch, api.HeaderIdempotencyKey, api.HeaderAnswered, api.HeaderSession, api.HeaderMessage}
	forwardedReadHeaders = append([]string{"Accept", headerRange, headerIfRange}, forwardedHeaders...)
)

// relay proxies r to the leader with the body of c, and sends the leader's response to the client.
func (h *Handler) relay(ctx context.Context, w *response, r *http.Request, leader node.Peer, c leaderCall) error {
	passed, names := http.Header{}, forwardedHeaders
	if isRead(r) {
		names = forwardedReadHeaders
	}
	for _, name := range names {
		if given := r.Header[name]; given != nil {
			passed[name] = given
		}
	}
	if c.command.GetWrite() != nil || c.command.GetTxn() != nil {
		ctx = leaderlink.WithGroup(ctx, fsm.GroupOfCommand(c.command))
	}
	var attempt *inflight.Attempt
	if takesTag(c.command) {
		attempt = h.writes.Forward(leader.ID)
		defer attempt.End()
	}
	fields := attempt.Prepend(mux.FieldsOf(passed))
	result, err := h.forward(ctx, &w.caller, leader, &mux.Operation{Method: r.Method, Target: r.URL.RequestURI(), Fields: fields, Body: c.body})
	if unanswered(err) || err == nil && result.Status == http.StatusGatewayTimeout {
		switch applied, outcome := attempt.Await(ctx); outcome {
		case inflight.Applied:
			return h.sendResult(w, applied, c.reply)
		case inflight.Lost:
			return errLostWrite
		}
	}
	if err != nil {
		return err
	}
	if c.referable && result.Status == http.StatusServiceUnavailable {
		switch problemCode(result) {
		case codeNotLeader, codeNoLeader, codeShuttingDown:
			return &formerLeaderError{leader, result}
		}
	}
	if isRead(r) { // a slow client holds the response here, as it would at the leader
		if err := h.memory.reserve(w, r, len(result.Body)); err != nil {
			return err
		}
	}
	if c.syncRules && result.Status < http.StatusBadRequest {
		h.service.SyncRules(ctx)
	}
	if c.relayed != nil && result.Status == http.StatusOK {
		c.relayed(result.Body)
	}
	h.relayResponse(w, leader, result)
	return nil
}

// formerLeaderError is the response of a node that refused a forwarded request, because it no longer
// leads. The client gets that response unless another leader is found.
type formerLeaderError struct {
	leader node.Peer
	result *mux.Result
}

func (e *formerLeaderError) Error() string { return e.leader.ID + " is no longer the leader" }

// foundNoLeader reports whether a request had no effect, and a new leader could serve it.
func foundNoLeader(err error) bool {
	if err == nil || errors.Is(err, node.ErrUnknownOutcome) {
		return false
	}
	if e, is := errors.AsType[*leaderlink.NotServedError](err); is {
		return e.Reason != leaderlink.TooLong && e.Reason != leaderlink.NotKeyval
	}
	return errors.Is(err, node.ErrNoLeader) || errors.As(err, new(*formerLeaderError))
}

// problemCode returns the code of an error response, or "" if it has none.
func problemCode(result *mux.Result) string {
	var problem api.Problem
	_ = json.Unmarshal(result.Body, &problem) // on error the code stays empty
	return problem.Code
}

// forward sends o to the leader on behalf of a caller.
func (h *Handler) forward(ctx context.Context, from *service.Caller, leader node.Peer, o *mux.Operation) (result *mux.Result, err error) {
	fields := o.Fields
	err = from.Relay(ctx, func(onBehalfOf, checked string) (unauthenticated bool, err error) {
		o.Fields = withSender(fields, onBehalfOf, checked)
		result, err = h.sendToLeader(ctx, leader, o)
		if h.forwards.record(err); errors.Is(err, checkedstream.ErrDamaged) {
			h.logDamage(leader.ID)
		}
		return err == nil && result.Status == http.StatusUnauthorized, err
	})
	return result, err
}

// relayResponse sends the leader's response to the client.
func (h *Handler) relayResponse(w *response, leader node.Peer, result *mux.Result) {
	header := w.Header()
	header[headerNode] = []string{leader.ID}
	for name, values := range result.Fields.Header() {
		if name != "Set-Cookie" { // an older leader puts a token there unencrypted
			header[name] = values
		}
	}
	h.setCommon(header)
	if result.Status >= http.StatusBadRequest {
		w.code = problemCode(result)
	}
	w.WriteHeader(result.Status)
	_, _ = w.Write(result.Body) // fails only if the client is gone
}
