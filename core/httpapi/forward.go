package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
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
func (h *Handler) refer(w *response, r *http.Request, leader node.Peer, mode Forward) error {
	f := &failure{
		status: http.StatusServiceUnavailable, code: codeNotLeader, leader: wirePeer(leader), retry: true,
		detail: fmt.Sprintf("node %s is not the leader, %s is; nothing was changed", h.node.ID(), leader.ID),
	}
	at := "http://"
	if r.TLS != nil {
		at = "https://"
	}
	at += leader.HTTPAddr
	switch {
	case forwarded(r):
		return f
	case mode == Reject:
		f.status, f.retry = http.StatusMisdirectedRequest, false
		f.detail = fmt.Sprintf("node %s is not the leader; nothing was changed: send the request to %s at %s", h.node.ID(), leader.ID, leader.HTTPAddr)
		if r.TLS != nil && leader.HTTPAddr != "" { // the address alone does not tell the scheme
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
	result, err := h.forwardOperation(ctx, w, r, leader, &mux.Operation{Fields: mux.FieldsOf(passed), Body: c.body})
	if err != nil {
		return err
	}
	if c.syncRules && result.Status < http.StatusBadRequest {
		h.rulesSync.await(ctx)
	}
	if c.relayed != nil && result.Status == http.StatusOK {
		c.relayed(result.Body)
	}
	h.relayResponse(w, leader, result)
	return nil
}

// forwardOperation sends r to the leader as o, naming the user on whose behalf it does so.
func (h *Handler) forwardOperation(ctx context.Context, w *response, r *http.Request, leader node.Peer, o *mux.Operation) (*mux.Result, error) {
	o.Method, o.Target = r.Method, r.URL.RequestURI()
	fields := o.Fields
	for {
		version := h.rules().Changes()
		onBehalfOf, err := h.onBehalfOf(w, r)
		if err != nil {
			return nil, err
		}
		o.Fields = fields
		if onBehalfOf != "" { // first, where package opstream looks for it
			o.Fields = append(mux.Fields(nil).With(api.HeaderUser, onBehalfOf), fields...)
		}
		result, err := h.sendToLeader(ctx, leader, o)
		h.forwards.record(err)
		if err != nil || result.Status != http.StatusUnauthorized || onBehalfOf != "" || !h.refreshRules(ctx, version) {
			return result, err
		}
		// Access control was just enabled and nothing was changed, so retry with the user.
	}
}

// onBehalfOf returns the value of [api.HeaderUser] for forwarding r. It is empty for an anonymous
// client.
func (h *Handler) onBehalfOf(w *response, r *http.Request) (string, error) {
	if !h.rules().Enforced() {
		if h.isPeer(r) && !forwarded(r) { // the leader may already enforce access
			return "0", nil
		}
		return "", nil
	}
	s, err := h.senderOf(w, r)
	switch {
	case err != nil:
		return "", err
	case s.node:
		return "0", nil
	case s.user == nil:
		return "", nil
	}
	return strconv.FormatUint(s.user.ID(), 10), nil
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
		var problem api.Problem
		_ = json.Unmarshal(result.Body, &problem) // on error the code stays empty
		w.code = problem.Code
	}
	w.WriteHeader(result.Status)
	_, _ = w.Write(result.Body) // fails only if the client is gone
}
