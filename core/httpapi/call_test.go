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
func echoCalls(ctx context.Context, from *Caller, name string, request []byte) (reply []byte, refused bool) {
	u, err := from.User(ctx)
	if err != nil {
		return []byte(err.Error()), true
	}
	return []byte(u.Name() + " " + string(request)), name == "fail"
}

// withCalls starts a leader that serves echoCalls, and edits its requests. The function that it returns
// makes a call at a follower, with the given header lines.
func withCalls(t *testing.T, s *secured, o Options, edits ...func(*http.Request)) func(headers, name, request string) (string, bool, error) {
	o.Call = echoCalls
	s.atLeader = serveBehind(t, New(s.stateNode, o), Listener, func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			for _, edit := range edits {
				edit(r)
			}
			h.ServeHTTP(w, r)
		})
	})
	leader := at("n1", s.atLeader)
	s.follower.follow(leader)
	follower := New(followingNode{s.follower}, s.options(s.follower))
	t.Cleanup(follower.Close)
	return func(headers, name, request string) (string, bool, error) {
		reply, refused, err := follower.CallerOf(&http.Request{Header: headerOf(headers)}).AtLeader(t.Context(), *leader, name, []byte(request))
		return string(reply), refused, err
	}
}

// The leader serves a forwarded call as its user and within the body limit, and observes it once.
func TestForwardedCall(t *testing.T) {
	s := newSecuredState(t)
	o := s.options(s.stateNode)
	var observed atomic.Int32
	o.MaxBody = 2 << 20
	o.Observe = func(route string, _ int, _ time.Duration) {
		if route == pathCall {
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
	if e, is := errors.AsType[*AnswerError](err); !is || e.Status != http.StatusRequestEntityTooLarge {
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

// The error of a forwarded call is no HTTP error, unless the follower or the leader is of an earlier
// release.
func TestErrorOfForwardedCall(t *testing.T) {
	for _, tt := range []struct {
		name  string
		known bool // both nodes know the header
		want  int32
	}{
		{"current members", true, http.StatusOK},
		{"an earlier member", false, http.StatusUnprocessableEntity},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := newSecuredState(t)
			o := s.options(s.stateNode)
			var status atomic.Int32
			o.Observe = func(route string, got int, _ time.Duration) {
				if route == pathCall {
					status.Store(int32(got))
				}
			}
			forward := withCalls(t, s, o, func(r *http.Request) {
				if !tt.known {
					r.Header.Del(leaderlink.HeaderCallError)
				}
			})
			if reply, refused, err := forward(s.bearer["anna"], "fail", "1"); reply != "anna 1" || !refused || err != nil {
				t.Errorf("got %q, %v, %v, want the API's error", reply, refused, err)
			}
			if got := status.Load(); got != tt.want {
				t.Errorf("got the status %d, want %d", got, tt.want)
			}
		})
	}
}
