package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/inflight"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
)

// A leader that dropped a tag would let the follower apply its write twice. The tags here name another
// term, so each path must refuse its write.
func TestTagIsNeverIgnored(t *testing.T) {
	s := newSecuredState(t)
	put := func() *commandpb.Command { return command.Write(command.Put([]byte("a"), nil)) }
	o := s.options(s.stateNode)
	o.Call = func(ctx context.Context, from *service.Caller, _ string, _ []byte) ([]byte, bool) {
		_, err := from.Propose(ctx, s.stateNode, service.Proposal{Command: put()})
		if errors.Is(err, node.ErrNoLeader) {
			return []byte(`{"code":"no_leader"}`), true
		}
		return nil, false
	}
	o.Command = func(name string, _ []byte) (*commandpb.Command, func(*fsm.Result) []byte) {
		if name != "batched" {
			return nil, nil
		}
		return put(), func(*fsm.Result) []byte { return nil }
	}
	url := serveHandler(t, newHandler(s.stateNode, o)).URL
	open := func(transport *http.Transport, headers string) *mux.Conn {
		conn, err := mux.Open(t.Context(), transport, url, headerOf(headers))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(conn.Abort)
		return conn
	}
	follower := open(&http.Transport{DialContext: s.nodes.dial}, api.HeaderForwardedBy+": n2")
	client := open(new(http.Transport), s.bearer["root"])
	anna, _ := s.state.Access().User("anna")
	user := strconv.FormatUint(anna.ID(), 10)
	tag := func() mux.Fields {
		return mux.Fields(nil).With(inflight.Header, fmt.Sprintf("%016x%016x%016x", 1, 1, 99))
	}
	before := s.state.Revision()
	for name, c := range map[string]struct {
		from   *mux.Conn
		fields mux.Fields
		want   string
	}{
		"a follower":         {follower, leaderlink.WithSender(tag(), user, ""), api.CodeNoLeader},
		"with a trace":       {follower, leaderlink.WithSender(tag().With("Traceparent", "x"), user, ""), api.CodeNoLeader},
		"a malformed tag":    {follower, leaderlink.WithSender(append(tag(), '0'), user, ""), api.CodeUnsupportedHeader},
		"a client":           {client, tag(), api.CodeUnsupportedHeader},
		"a client as a node": {client, tag().With(api.HeaderForwardedBy, "n2"), api.CodeUnsupportedHeader},
	} {
		for target, method := range map[string]string{"/key/a": "PUT", "/key/a?prev=true": "PUT", "/call?batched": "POST", "/call?alone": "POST"} {
			r, err := c.from.Do(t.Context(), &mux.Operation{Method: method, Target: target, Fields: c.fields}, time.Time{})
			if err != nil || problemCode(&r) != c.want || s.state.Revision() != before {
				t.Fatalf("%s, %s: got %d %s, %v; want %s and no change", name, target, r.Status, r.Body, err, c.want)
			}
		}
	}
}

// A follower sends a tagged write again once its term is over. That is safe only if the state machine
// refuses the tag in another term.
func TestTagOnlyWhatTheStateMachineChecks(t *testing.T) {
	for _, c := range []struct {
		command *commandpb.Command
		want    bool
	}{
		{command.Write(command.Put([]byte("a"), nil)), true},
		{command.KeepLease(1), false},
		{command.RestoreBackup(1, 1, false), false},
		{nil, false},
	} {
		if got := takesTag(c.command); got != c.want {
			t.Errorf("%v: got %t, want %t", c.command, got, c.want)
		}
	}
}
