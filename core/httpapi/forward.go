package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi/internal/opstream"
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
		status: http.StatusServiceUnavailable, code: api.CodeNotLeader, leader: wirePeer(leader), retry: true,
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
	o := mux.Operation{Method: r.Method, Target: r.URL.RequestURI(), Fields: mux.FieldsOf(passed), Body: c.body}
	var result *mux.Result
	var applied *fsm.Result
	var err error
	if takesTag(c.command) {
		result, applied, err = w.caller.ForwardWrite(ctx, leader, o, func(size int) bool {
			reserved, ok := h.memory.TryTake(size)
			w.reserved += reserved
			return ok
		})
	} else {
		result, err = w.caller.Forward(ctx, leader, o)
	}
	if applied != nil {
		return h.sendResult(w, nil, *applied, c.reply)
	}
	if err != nil {
		return err
	}
	if c.referable && service.IsFormerLeader(result) {
		return &formerLeaderError{leader, result}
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
	w.relayResponse(leader, result)
	return nil
}

// Forward implements [opstream.API].
func (s operations) Forward(ctx context.Context, commands []*commandpb.Command, requests []mux.Operation) []opstream.Forwarded {
	client, _ := s.h.streamDeparture(ctx)
	leader, known := s.h.node.Leader()
	if !known || leader.ID == s.h.node.ID() || client.abandoned(false) {
		return nil
	}
	relayed := s.from.ForwardAll(ctx, leader, commands, requests)
	if relayed == nil {
		return nil
	}
	outcomes := make([]opstream.Forwarded, len(relayed))
	for i, r := range relayed {
		switch {
		case r.Applied != nil:
			outcomes[i].Applied = r.Applied
		case r.Err != nil:
			outcomes[i].Result = s.Fail(r.Err, nil)
		case r.Result == nil:
			client.abandoned(true) // the stream serves the write as if it had just arrived
		case r.Result.Status == http.StatusOK:
			r.Result.Fields = r.Result.Fields.With(headerNode, leader.ID)
			outcomes[i].Result = r.Result
		default:
			outcomes[i].Result = s.refuse(newRecorder(), true, func(w *response) { w.relayResponse(leader, r.Result) })
		}
	}
	return outcomes
}

// formerLeaderError is the response of a node that refused a forwarded request, because it no longer
// leads. The client gets that response unless another leader is found.
type formerLeaderError struct {
	leader node.Peer
	result *mux.Result
}

func (e *formerLeaderError) Error() string { return e.leader.ID + " is no longer the leader" }

func (e *formerLeaderError) Unwrap() error { return node.ErrNoLeader }

// problemCode returns the code of an error response, or "" if it has none.
func problemCode(result *mux.Result) string {
	var problem api.Problem
	_ = json.Unmarshal(result.Body, &problem) // on error the code stays empty
	return problem.Code
}

// relayResponse sends the leader's response to the client.
func (w *response) relayResponse(leader node.Peer, result *mux.Result) {
	header := w.Header()
	header[headerNode] = []string{leader.ID}
	for name, values := range result.Fields.Header() {
		// Only this node knows whether the client's connection is encrypted.
		if name != "Set-Cookie" && name != leaderlink.HeaderApplied {
			header[name] = values
		}
	}
	w.setCommon(header)
	if result.Status >= http.StatusBadRequest {
		w.code = problemCode(result)
	}
	w.WriteHeader(result.Status)
	_, _ = w.Write(result.Body) // fails only if the client is gone
}

// takesTag reports whether c, which may be nil, is forwarded with a tag. See [service.Caller.ForwardWrite].
func takesTag(c *commandpb.Command) bool {
	return c != nil && c.GetKeepLease() == nil && c.GetRestoreBackup() == nil
}

// tagOf returns the tag of a request that checkTag has accepted, or the zero tag.
func tagOf(r *http.Request) inflight.Tag {
	if given := r.Header[inflight.Header]; len(given) == 1 {
		if tag, ok := inflight.Parse([]byte(given[0])); ok {
			return tag
		}
	}
	return inflight.Tag{}
}

// checkTag refuses a tag that is malformed or comes from a client.
func checkTag(w *response, r *http.Request) error {
	if r.Header[inflight.Header] == nil || w.caller.Relayed() && tagOf(r) != (inflight.Tag{}) {
		return nil
	}
	return badRequest(api.CodeUnsupportedHeader, "only nodes may send the header %s: leave it out; nothing was changed", inflight.Header)
}
