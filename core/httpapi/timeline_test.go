package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

func echoTimeline(_ context.Context, q api.TimelineQuery, hidden []string) api.Timeline {
	return api.Timeline{Since: q.Since, Until: q.Until, Hidden: hidden}
}

func TestTimelinePeriod(t *testing.T) {
	h := newHandler(newStateNode(), testOptions{Timeline: echoTimeline, Now: func() time.Time { return time.Unix(10_000, 0) }})
	defer h.stop()
	for query, want := range map[string][2]int64{
		"":                                {6400, 10_000},
		"until=5000":                      {1400, 5000},
		"until=60":                        {0, 60},
		"since=1970-01-01T02:00:00+01:00": {3600, 10_000},
	} {
		var got api.Timeline
		w := call(h, "GET", "/timeline?"+query, "")
		if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || got.Since.Unix() != want[0] || got.Until.Unix() != want[1] {
			t.Errorf("%s: got %s, want the period %v", query, w.Body, want)
		}
	}
	for _, query := range []string{
		"since=1h", "since=", "since=-1", "since=NaN", "since=20000", "since=9&until=8", "until=9999-12-31T23:59:59-10:00",
		"points=0", "points=2001", "step=1m", "limit=10001", "local=maybe",
	} {
		w := call(h, "GET", "/timeline?"+query, "")
		wantProblem(t, w.Code, w.Header(), w.Body.String(), 400, api.CodeInvalidParameter)
	}
}

func TestTimelineFollowsRights(t *testing.T) {
	runVirtual(t, false, func(t *testing.T, g *virtual) {
		g.handler.opts.Timeline = echoTimeline
		g.change(t, command.AddRole(&commandpb.Role{Name: "m", Rights: []commandpb.Right{commandpb.Right_RIGHT_METRICS}}))
		g.addUser(t, "monitor", "m")
		wantHidden := func(who, header string, want ...string) {
			t.Helper()
			var got api.Timeline
			w := send(g.handler, "GET", "/timeline?local=true", header, "")
			if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || w.Code != 200 || !slices.Equal(got.Hidden, want) {
				t.Errorf("%s: got %d %s, want %q hidden", who, w.Code, w.Body, want)
			}
		}
		wantHidden("root", g.bearer["root"])
		wantHidden("a node", "Node: n2")
		wantHidden("the right metrics", g.bearer["monitor"], api.HiddenAccess)
		wantHidden("other rights", g.bearer["anna"], api.HiddenMetrics, api.HiddenAccess)
		g.outdated.Store(&node.ErrTooStale)
		wantHidden("root by outdated rules", g.bearer["root"], api.HiddenAccess)
		g.change(t, command.Enforce(false))
		wantHidden("without access control", "")
		g.outdated.Store(&node.ErrNotCaughtUp)
		wantHidden("before the log that may enforce access is replayed", "", api.HiddenAccess)
		wantHidden("a node before then", "Node: n2")
	})
}

// Each write that the cluster cannot serve is reported once, and nothing else is.
func TestLostWrites(t *testing.T) {
	var mu sync.Mutex
	var lost []string
	wantLost := func(what string, want ...string) {
		t.Helper()
		mu.Lock()
		defer mu.Unlock()
		if !slices.Equal(lost, want) {
			t.Errorf("%s: got the lost writes %q, want %q", what, lost, want)
		}
		lost = nil
	}
	n := newFake("n1")
	h := newHandler(n, testOptions{OnLostWrite: func(code string, refused bool) {
		mu.Lock()
		defer mu.Unlock()
		lost = append(lost, fmt.Sprint(code, " ", refused))
	}})
	stream := openStream(t, serveHandler(t, h))
	onStream := func(method string) {
		t.Helper()
		if _, err := stream.Do(t.Context(), &mux.Operation{Method: method, Target: "/key/a"}, time.Time{}); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		result fsm.Result
		err    error
		want   []string
	}{
		{},
		{result: fsm.Result{Err: fsm.ErrTooLarge}},
		{result: fsm.Result{Err: fsm.ErrFull}, want: []string{"quota_exceeded true"}},
		{err: node.ErrBusy, want: []string{"busy true"}},
		{err: node.ErrNoLeader, want: []string{"no_leader true"}},
		{err: node.ErrUnknownOutcome, want: []string{"outcome_unknown false"}},
	} {
		n.mu.Lock()
		n.propose = func(context.Context) (fsm.Result, error) { return c.result, c.err }
		n.mu.Unlock()
		call(h, "PUT", "/key/a", "1")
		wantLost("a request", c.want...)
		onStream("PUT")
		wantLost("an operation", c.want...)
		send(h, "PUT", "/key/a", api.HeaderForwardedBy+": n2", "1")
		wantLost("a forwarded request")
	}
	n.mu.Lock()
	n.limits.RequestsPerSecond = 1
	n.mu.Unlock()
	for range 5 {
		onStream("GET")
		call(h, "GET", "/key/a", "")
	}
	wantLost("reads above the rate limit")
}
