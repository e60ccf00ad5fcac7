package httpapi

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/service"
)

// echoCalls is an API that replies with the user and the request. The call "fail" fails.
func echoCalls(ctx context.Context, from *service.Caller, name string, request []byte) (reply []byte, refused bool) {
	u, err := from.User(ctx)
	if err != nil {
		return []byte(err.Error()), true
	}
	return []byte(u.Name() + " " + string(request)), name == "fail"
}

// withCalls starts a leader that serves echoCalls. The function that it returns
// makes a call at a follower, with the given header lines.
func withCalls(t *testing.T, s *secured, o testOptions) func(headers, name, request string) (string, bool, error) {
	o.Call = echoCalls
	s.atLeader = serve(t, s.stateNode, o)
	leader := at("n1", s.atLeader)
	s.follower.follow(leader)
	follower := newHandler(followingNode{s.follower}, s.options(s.follower))
	t.Cleanup(follower.stop)
	return func(headers, name, request string) (string, bool, error) {
		reply, err := callerOf(follower, &http.Request{Header: headerOf(headers)}).ForwardCall(t.Context(), *leader, name, []byte(request), nil)
		return string(reply.Body), reply.Refused, err
	}
}

// The leader serves a forwarded call as its user and within the body limit, and observes it once.
func TestForwardedCall(t *testing.T) {
	s := newSecuredState(t)
	o := s.options(s.stateNode)
	var observed atomic.Int32
	o.MaxBody = 2 << 20
	o.Observe = func(route string, _ int, _ time.Duration) {
		if route == leaderlink.PathCall {
			observed.Add(1)
		}
	}
	forward := withCalls(t, s, o)
	if reply, refused, err := forward(s.bearer["anna"], "put", "1"); reply != "anna 1" || refused || err != nil {
		t.Errorf("anna's call: got %q, %v, %v", reply, refused, err)
	}
	if reply, refused, err := forward("", "put", "1"); reply != service.ErrUnauthenticated.Error() || !refused || err != nil {
		t.Errorf("an anonymous call: got %q, %v, %v, want it refused by the API", reply, refused, err)
	}
	_, _, err := forward(s.bearer["anna"], "put", strings.Repeat("1", o.MaxBody+1))
	if e, is := errors.AsType[*service.AnswerError](err); !is || e.Status != http.StatusRequestEntityTooLarge {
		t.Errorf("a large call: got %v, want 413", err)
	}
	if got := observed.Load(); got != 3 {
		t.Errorf("got %d observed calls, want 3", got)
	}
}

func TestClientsCannotForwardCalls(t *testing.T) {
	s := newSecuredState(t)
	withCalls(t, s, s.options(s.stateNode))
	var streams openStreams
	for _, fields := range []string{"", "\nKeyval-User: 1"} {
		status, body := streams.do(t, s.atLeader, s.bearer["root"], mux.Operation{Method: "POST", Target: "/call?put", Fields: mux.Fields(fields)})
		if status != http.StatusForbidden {
			t.Errorf("with the fields %q: got %d %s, want 403", fields, status, body)
		}
	}
}

// The error of a forwarded call is no HTTP error.
func TestErrorOfForwardedCall(t *testing.T) {
	s := newSecuredState(t)
	o := s.options(s.stateNode)
	var status atomic.Int32
	o.Observe = func(route string, got int, _ time.Duration) {
		if route == leaderlink.PathCall {
			status.Store(int32(got))
		}
	}
	if reply, refused, err := withCalls(t, s, o)(s.bearer["anna"], "fail", "1"); reply != "anna 1" || !refused || err != nil {
		t.Errorf("got %q, %v, %v, want the API's error", reply, refused, err)
	}
	if got := status.Load(); got != http.StatusOK {
		t.Errorf("got the status %d, want 200", got)
	}
}
