package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
)

// Forward says what a node that does not lead does with a write.
type Forward int

const (
	// Proxy sends the write to the leader and its answer back.
	Proxy Forward = iota
	// Redirect answers 307 with the leader's address.
	Redirect
	// Reject answers 421 and names the leader.
	Reject
)

var forwardNames = [...]string{Proxy: "proxy", Redirect: "redirect", Reject: "reject"}

func (f Forward) String() string {
	if f < 0 || int(f) >= len(forwardNames) {
		return fmt.Sprintf("Forward(%d)", int(f))
	}
	return forwardNames[f]
}

// ParseForward reads what [Forward.String] writes.
func ParseForward(s string) (Forward, error) {
	for f, name := range forwardNames {
		if s == name {
			return Forward(f), nil
		}
	}
	return 0, fmt.Errorf("forward mode %q is unknown: use proxy, redirect or reject", s)
}

// forward is what this node does with a write while it does not lead. Where whoever asks must be
// known, it always passes it on: clients do not send their credentials where they are redirected.
func (h *Handler) forward() Forward {
	if h.rules().Enforced() {
		return Proxy
	}
	return h.opts.Forward
}

// leaderCall is a request that only the leader can serve.
type leaderCall struct {
	body    []byte // as it was received, to send on
	timeout time.Duration
	forward Forward
	do      func(ctx context.Context) error // serves and answers it here
	learn   bool                            // this node knows what the leader has changed before the client does
	relayed func(body []byte)               // is called with the leader's answer of 200 before it is passed back; may be nil
}

// onLeader serves c here when this node leads, and has it reach the leader
// otherwise: relay sends it there.
func (h *Handler) onLeader(w *answer, r *http.Request, c leaderCall) error {
	ctx, cancel := w.within(r, c.timeout)
	defer cancel()
	leader, err := h.knownLeader()
	if err != nil {
		return err
	}
	if err := h.awaitRules(ctx); err != nil {
		return readFailure(err)
	}
	if err := h.recheck(w, r); err != nil {
		return err
	}
	if leader.ID == h.node.ID() {
		err := c.do(ctx)
		// Leadership may have moved since; then nothing was proposed here.
		var moved *node.NotLeaderError
		if !errors.As(err, &moved) || errors.Is(err, node.ErrUnknownOutcome) {
			return err
		}
		leader = moved.Leader
	}
	if c.forward != Proxy || forwarded(r) {
		return h.refer(w, r, leader, c.forward)
	}
	return h.relay(ctx, w, r, leader, c)
}

func (h *Handler) knownLeader() (node.Peer, error) {
	leader, known := h.node.Leader()
	if !known {
		return node.Peer{}, node.ErrNoLeader
	}
	return leader, nil
}

// forwarded says whether another node sent the request. It is not sent on: two
// nodes that each take the other for the leader would do so for ever.
func forwarded(r *http.Request) bool { return r.Header[api.HeaderForwardedBy] != nil }

// checkForwarded refuses what a node of another cluster sent on. It takes this
// node for the leader that was here before: one that lost its data directory
// and founded a cluster anew answers at the same address.
func (h *Handler) checkForwarded(r *http.Request) error {
	in := r.Header[api.HeaderForwardedIn]
	if in == nil || in[0] == h.clusterID {
		return nil
	}
	return &failure{
		status: http.StatusServiceUnavailable, code: codeNotLeader, retry: true,
		detail: fmt.Sprintf("node %s does not lead cluster %s, from which the request was forwarded: it belongs to cluster %s; nothing was changed, try again soon",
			h.node.ID(), quote(in[0]), h.clusterID),
	}
}

// sendAway refers the client to the leader before its body is read, if that is
// what this node does. A leader, and a node that proxies, go on.
func (h *Handler) sendAway(w *answer, r *http.Request) (done bool, err error) {
	mode := h.forward()
	if mode == Proxy && !forwarded(r) {
		return false, nil
	}
	leader, err := h.knownLeader()
	if err != nil || leader.ID == h.node.ID() {
		return false, err
	}
	return true, h.refer(w, r, leader, mode)
}

// refer tells the client who leads, and does nothing else.
func (h *Handler) refer(w *answer, r *http.Request, leader node.Peer, mode Forward) error {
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
		if r.TLS != nil && leader.HTTPAddr != "" { // which the address does not say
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

// Headers of a request that the leader must see: of every one, and of those that read.
var (
	passedOn      = []string{ifMatch, ifNoneMatch, api.HeaderIdempotencyKey, api.HeaderAnswered, api.HeaderSession}
	passedOnReads = append([]string{"Accept", headerRange, headerIfRange}, passedOn...)
)

// relay sends r to the leader, with the body of c, and answers what the leader answers.
func (h *Handler) relay(ctx context.Context, w *answer, r *http.Request, leader node.Peer, c leaderCall) error {
	passed, names := http.Header{}, passedOn
	if reads(r) {
		names = passedOnReads
	}
	for _, name := range names {
		if given := r.Header[name]; given != nil {
			passed[name] = given
		}
	}
	result, err := h.passOn(ctx, w, r, leader, &mux.Operation{Fields: mux.FieldsOf(passed), Body: c.body})
	if err != nil {
		return err
	}
	if c.learn && result.Status < http.StatusBadRequest {
		h.newRights.await(ctx)
	}
	if c.relayed != nil && result.Status == http.StatusOK {
		c.relayed(result.Body)
	}
	h.passBack(w, leader, result)
	return nil
}

// passOn has the leader serve what r asks for as o, and tells whom it is for.
func (h *Handler) passOn(ctx context.Context, w *answer, r *http.Request, leader node.Peer, o *mux.Operation) (*mux.Result, error) {
	o.Method, o.Target = r.Method, r.URL.RequestURI()
	fields := o.Fields
	for {
		judged := h.rules().Changes()
		asks, err := h.asks(w, r)
		if err != nil {
			return nil, err
		}
		o.Fields = fields
		if asks != "" { // in front, where package opstream looks for it
			o.Fields = append(mux.Fields(nil).With(api.HeaderUser, asks), fields...)
		}
		result, err := h.sendOn(ctx, leader, o)
		h.passed.note(err)
		if err != nil || result.Status != http.StatusUnauthorized || asks != "" || !h.learnRights(ctx, judged) {
			return result, err
		}
		// Since now whoever asks must be known. Nothing was changed.
	}
}

// asks is whom this node passes r on for, as [api.HeaderUser] has it: empty for a stranger.
func (h *Handler) asks(w *answer, r *http.Request) (string, error) {
	if !h.rules().Enforced() {
		if h.isPeer(r) && !forwarded(r) { // the leader may know better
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

// passBack answers what the leader answered.
func (h *Handler) passBack(w *answer, leader node.Peer, result *mux.Result) {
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
		_ = json.Unmarshal(result.Body, &problem) // else it has no code
		w.code = problem.Code
	}
	w.WriteHeader(result.Status)
	_, _ = w.Write(result.Body) // the client is gone, and nobody else to tell
}
