package httpapi

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/node"
)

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
