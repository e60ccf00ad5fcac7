package httpapi

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/inflight"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/opstream"
	"github.com/forkbikash/keyval/core/service"
	"github.com/forkbikash/keyval/core/watch"
)

// pathCall is where the leader serves the calls of another API that followers forward.
const pathCall = "/call"

// Caller is a client of another API on the same node, such as etcd's. Both APIs share permissions,
// rate limits, watches and the link to the leader.
type Caller = service.Caller

var (
	// ErrStranger is the former name of [service.ErrUnauthenticated].
	//
	// Deprecated: Use [service.ErrUnauthenticated].
	ErrStranger = service.ErrUnauthenticated
	// ErrCertificate is [service.ErrCertificate].
	ErrCertificate = service.ErrCertificate
)

// CallerOf returns the sender of r, a request to another API.
func (h *Handler) CallerOf(r *http.Request) *Caller {
	o := (&proof{h, r}).origin()
	o.Forwarded = false // forwarded calls arrive at pathCall
	return h.service.NewCaller(o)
}

// CallerOn returns the sender of a call of another protocol. Carrier is the request that carries the
// call or opened its connection, of which only the address and the certificate count. Authorization has
// the form of that header, and may be empty.
func (h *Handler) CallerOn(carrier *http.Request, authorization string) *Caller {
	return h.service.NewCaller(h.callOrigin(carrier, service.Credentials{Authorization: authorization}))
}

// link implements [service.Link].
type link struct {
	*leaderlink.Link
	h *Handler
}

func (l link) Call(ctx context.Context, from *Caller, leader node.Peer, name string, request []byte) (reply []byte, refused bool, err error) {
	return l.h.forwardCall(ctx, from, leader, name, nil, request)
}

func (h *Handler) forwardCall(ctx context.Context, from *Caller, leader node.Peer, name string, fields mux.Fields, request []byte) (reply []byte, refused bool, err error) {
	result, err := h.forward(ctx, from, leader, &mux.Operation{Method: http.MethodPost, Target: pathCall + "?" + name, Fields: fields, Body: request})
	switch {
	case err != nil:
		return nil, false, err
	case result.Status == http.StatusOK:
		return result.Body, bytes.Contains(result.Fields, callErrorField), nil
	case result.Status == http.StatusUnprocessableEntity: // from an earlier release
		return result.Body, true, nil
	}
	return nil, false, &AnswerError{leader.ID, result.Status, result.Body}
}

var callErrorField = []byte("\n" + leaderlink.HeaderCallError + ":")

// AnswerError is the leader's response to a call that did not reach the other API.
type AnswerError struct {
	Leader string
	Status int
	Body   []byte // an api.Problem
}

func (e *AnswerError) Error() string {
	return fmt.Sprintf("the leader, %s, answered %d: %s", e.Leader, e.Status, e.Body)
}

// postCall serves a call of another API that arrives as a request. Followers reach serveCall instead.
func (h *Handler) postCall(w *response, r *http.Request, _ string) error {
	request, err := h.readBody(w, r)
	if err != nil {
		return err
	}
	ctx, cancel := w.withTimeout(r, h.opts.RequestTimeout)
	defer cancel()
	p := w.proof // the API may use its caller after w is released
	return h.sendCall(inflight.NewContext(ctx, tagOf(r)), w, p.origin(), r.URL.RawQuery, request)
}

// callName returns the name of the call that o forwards, if it is one.
func callName(o *mux.Operation) (name string, is bool) {
	name, is = strings.CutPrefix(o.Target, pathCall+"?")
	return name, is && o.Method == http.MethodPost
}

// serveCall passes a call on a follower's stream to its API, which admits it.
func (s operations) serveCall(ctx context.Context, w *response, name string, presented service.Credentials, request []byte) error {
	if w.route = pathCall; len(request) > s.h.maxBody() {
		return s.h.bodyTooLarge()
	}
	ctx, cancel := context.WithTimeout(ctx, s.h.opts.RequestTimeout)
	defer cancel()
	return s.h.sendCall(ctx, w, s.h.callOrigin(s.stream, presented), name, request)
}

// sendCall serves a forwarded call, and sends its reply.
func (h *Handler) sendCall(ctx context.Context, w *response, o service.Origin, name string, request []byte) error {
	o.Forwarded = true
	from := h.service.NewRequest(ctx, o, w.stream)
	reply, refused, err := from.ServeCall(ctx, name, request)
	if err != nil {
		return err
	}
	status := http.StatusOK
	if refused && w.proof.r.Header[leaderlink.HeaderCallError] != nil {
		w.Header().Set(leaderlink.HeaderCallError, "true")
	} else if refused { // for an earlier release
		status = http.StatusUnprocessableEntity
	}
	h.send(w, status, typeBytes, reply)
	return nil
}

// Command implements [opstream.API].
func (s operations) Command(o *mux.Operation) *opstream.Command {
	name, is := callName(o)
	if !is {
		return nil
	}
	c, resp := s.from.BatchCall(name, o.Body)
	if c == nil {
		return nil
	}
	return &opstream.Command{Command: c, Answer: func(r *fsm.Result) *mux.Result {
		return &mux.Result{Status: http.StatusOK, Fields: bytesFields, Body: resp(r)}
	}}
}

var bytesFields = mux.Fields(nil).With(contentType, api.TypeBytes)

// Watches returns the node's watch hub, which all APIs share.
func (h *Handler) Watches() *watch.Hub { return h.watches }

// WatchGroup returns a group whose watches count against the share of c, on all APIs.
func (h *Handler) WatchGroup(c *Caller) *watch.Group {
	return h.watches.NewGroupFor(watch.Owner{Client: c.Client(), Conn: c.Addr()})
}

// ReadBarrier is [service.Service.ReadBarrier].
func (h *Handler) ReadBarrier(ctx context.Context, o node.ReadOptions) error {
	_, err := h.service.ReadBarrier(ctx, o)
	return err
}

// AfterDisconnect calls f when the client of r stops sending, if that is noticed before stop is called.
// It is for handlers that wait a long time on a connection of [Listener] after reading the body. A
// client that half-closes the connection counts as disconnected.
func AfterDisconnect(r *http.Request, f func()) (stop func() bool) { return onDisconnect(r, f) }

// AfterLeave is the former name of [AfterDisconnect].
//
// Deprecated: Use [AfterDisconnect].
func AfterLeave(r *http.Request, f func()) (stop func() bool) { return AfterDisconnect(r, f) }

// MayEnforce is [service.Service.MayEnforce] for an API whose clients send passwords in plain text.
func (h *Handler) MayEnforce() (done func(), err error) { return h.service.MayEnforce(true) }

// ReadBody reads the body of a request to another API, under the same limits as this API. The
// caller must call done after responding. It releases the memory and discards any unread body, so
// that clients that send everything before they read can see the response.
func (h *Handler) ReadBody(rw http.ResponseWriter, r *http.Request) (body []byte, done func(), err error) {
	w := &response{ResponseWriter: rw}
	done = func() { h.memory.release(w, 0) }
	if body, err = h.readBody(w, r); err != nil {
		finish := respondEarly(w, r)
		return nil, func() {
			finish()
			h.memory.release(w, 0)
		}, err
	}
	return body, done, nil
}
