package httpapi

import (
	"context"
	"net/http"
	"strings"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi/internal/opstream"
	"github.com/forkbikash/keyval/core/internal/inflight"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/service"
)

// CallerOn returns the sender of a call of another protocol. Carrier is the request that carries the
// call or opened its connection, of which only the address and the certificate count. Authorization has
// the form of that header, and may be empty.
func (h *Handler) CallerOn(carrier *http.Request, authorization string) *service.Caller {
	return h.service.NewCaller(h.callOrigin(carrier, service.Credentials{Authorization: authorization}))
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
	name, is = strings.CutPrefix(o.Target, leaderlink.PathCall+"?")
	return name, is && o.Method == http.MethodPost
}

// serveCall passes a call on a follower's stream to its API, which admits it.
func (s operations) serveCall(ctx context.Context, w *response, name string, presented service.Credentials, request []byte) error {
	if w.route = leaderlink.PathCall; len(request) > s.h.maxBody() {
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
	var notAdmitted error
	reply, refused, err := from.ServeCall(ctx, name, request, func(c *commandpb.Command, r *fsm.Result) error {
		notAdmitted = h.memory.admitAnswer(w, c, r)
		return notAdmitted
	})
	if err != nil {
		return err
	}
	if notAdmitted != nil {
		w.sendWithheld()
		return nil
	}
	if refused {
		w.Header().Set(leaderlink.HeaderCallError, "true")
	}
	w.send(http.StatusOK, typeBytes, reply)
	return nil
}

// Command implements [opstream.API].
func (s operations) Command(o *mux.Operation) *opstream.Command {
	name, is := callName(o)
	if !is {
		return s.renewal(o)
	}
	c, resp := s.from.BatchCall(name, o.Body)
	if c == nil {
		return nil
	}
	return &opstream.Command{Command: c, Answer: func(r *fsm.Result) (*mux.Result, int64) {
		reserved, ok := s.h.memory.reserveForwarded(r)
		if !ok {
			return withheld(), 0
		}
		return &mux.Result{Status: http.StatusOK, Fields: bytesFields, Body: resp(r)}, reserved
	}}
}

var bytesFields = mux.Fields(nil).With(contentType, api.TypeBytes)

// AfterDisconnect calls f when the client of r stops sending, if that is noticed before stop is called.
// It is for handlers that wait a long time on a connection of [Listener] after reading the body. A
// client that half-closes the connection counts as disconnected.
func AfterDisconnect(r *http.Request, f func()) (stop func() bool) { return onDisconnect(r, f) }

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
