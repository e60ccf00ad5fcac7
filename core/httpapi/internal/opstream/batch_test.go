package opstream

import (
	"bufio"
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// callingAPI makes a command of each call that names a key.
type callingAPI struct{ fakeAPI }

func (callingAPI) Command(o *mux.Operation) *Command {
	key, is := strings.CutPrefix(o.Target, "/call?")
	if !is || key == "" {
		return nil
	}
	return &Command{
		Command: command.Write(command.Put([]byte(key), o.Body)),
		Answer: func(*fsm.Result) (*mux.Result, int64) {
			return &mux.Result{Status: http.StatusCreated, Body: append([]byte("answered "), o.Body...)}, 0
		},
	}
}

// refusing is a leader that refuses to change the key no, and proposes the rest.
type refusing struct {
	fakeNode
	together [][]*commandpb.Command
	err      error
}

func (p *refusing) ProposeAll(_ context.Context, commands []*commandpb.Command) ([]fsm.Result, error) {
	p.together = append(p.together, commands)
	results := make([]fsm.Result, len(commands))
	for i, c := range commands {
		if string(c.GetWrite().GetMutations()[0].GetKey()) == "no" {
			results[i].Err = fsm.ErrTooLarge
		}
	}
	return results, p.err
}

// Calls of another API that arrive together are proposed in a batch with plain writes. The API
// serves those that are not commands or were refused. Those with an unknown outcome are not
// retried.
func TestCalls(t *testing.T) {
	calls := []mux.Operation{
		{Number: 1, Method: "POST", Target: "/call?a", Body: []byte("1")},
		{Number: 2, Method: "PUT", Target: "/key/b", Body: []byte("2")},
		{Number: 3, Method: "POST", Target: "/call?no", Body: []byte("3")},
		{Number: 4, Method: "POST", Target: "/call?", Body: []byte("4")},
	}
	for _, test := range []struct {
		name string
		err  error
		want map[uint64]string
	}{
		{"led", nil, map[uint64]string{1: "answered 1", 2: `"revision"`, 3: "served 3", 4: "served 4"}},
		{"deposed", node.ErrNoLeader, map[uint64]string{1: "served 1", 2: "served 2", 3: "served 3", 4: "served 4"}},
		{"unknown", node.ErrUnknownOutcome, map[uint64]string{
			1: node.ErrUnknownOutcome.Error(), 2: node.ErrUnknownOutcome.Error(), 3: node.ErrUnknownOutcome.Error(), 4: "served 4",
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			leader := &refusing{err: test.err}
			got := answersTo(t, leader, callingAPI{func(_ context.Context, o *mux.Operation) *mux.Result {
				return &mux.Result{Status: http.StatusOK, Body: append([]byte("served "), o.Body...)}
			}}, calls)
			for number, want := range test.want {
				if !strings.Contains(got[number], want) {
					t.Errorf("operation %d was answered %q, want %q", number, got[number], want)
				}
			}
			if len(leader.together) != 1 || len(leader.together[0]) != 3 {
				t.Errorf("proposed %v, want three commands at once", leader.together)
			}
		})
	}
}

// answersTo sends operations at once over a stream with n, and returns the body of each answer.
func answersTo(t *testing.T, n Node, api API, operations []mux.Operation) map[uint64]string {
	t.Helper()
	got := map[uint64]string{}
	synctest.Test(t, func(t *testing.T) {
		const memory = 1 << 30
		s := NewServer(Config{
			Node: n, ReadBarrier: fakeNode{}.ReadBarrier, Timeout: time.Second,
			MaxBody: func() int { return 1 << 20 }, Memory: semaphore.NewWeighted(memory),
		})
		there, here := net.Pipe()
		over := make(chan struct{})
		go func() {
			defer close(over)
			s.Serve(t.Context(), pipe{there}, api)
			_ = there.Close()
		}()
		var all []byte
		for i := range operations {
			all = operations[i].Append(all)
		}
		if _, err := here.Write(all); err != nil {
			t.Error(err)
		}
		results := bufio.NewReader(here)
		for range operations {
			r, err := mux.ReadResult(results, 1<<20)
			if err != nil {
				t.Fatal(err)
			}
			got[r.Number] = string(r.Body)
		}
		if err := here.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			t.Error(err)
		}
		<-over
		if !s.Memory.TryAcquire(memory) {
			t.Error("the stream has not given back all memory")
		}
	})
	return got
}

const parent = "\nTraceparent: 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00"

// Operations with an unsampled trace are batched like any others.
func TestUntracedOperationsAreBatched(t *testing.T) {
	inBubble(t, func(_ context.Context, o *mux.Operation) *mux.Result {
		t.Errorf("%s %s with %q was served by itself", o.Method, o.Target, o.Fields)
		return &mux.Result{Status: http.StatusTeapot}
	}, func(t *testing.T, c client) {
		for i, fields := range []string{acceptBytes, acceptBytes + parent, parent + acceptBytes, "\nTracestate: a=1" + acceptBytes + parent} {
			number := uint64(i + 1)
			c.send(t, mux.Operation{Number: number, Method: http.MethodGet, Target: "/key/a", Fields: mux.Fields(fields)})
			c.want(t, number, http.StatusOK, "a")
		}
	})
}

// An operation that the API traces is served in the context that it returned.
func TestTracedOperationsAreNotBatched(t *testing.T) {
	type key struct{}
	api := tracing{fakeAPI(func(ctx context.Context, _ *mux.Operation) *mux.Result {
		if ctx.Value(key{}) == nil {
			t.Error("the context is another")
		}
		return &mux.Result{Status: http.StatusOK, Body: []byte("traced")}
	}), key{}}
	inBubbleOf(t, api, func(t *testing.T, c client) {
		c.send(t, mux.Operation{Number: 1, Method: http.MethodGet, Target: "/key/a", Fields: mux.Fields(acceptBytes)})
		c.want(t, 1, http.StatusOK, "traced")
	})
}

// tracing traces everything.
type tracing struct {
	fakeAPI
	key any
}

func (a tracing) Alone(ctx context.Context, _ *mux.Operation) (context.Context, bool) {
	return context.WithValue(ctx, a.key, true), true
}

type renewingAPI struct{ fakeAPI }

func (renewingAPI) Command(*mux.Operation) *Command {
	return &Command{Command: command.KeepLease(1), Answer: func(*fsm.Result) (*mux.Result, int64) {
		return &mux.Result{Status: http.StatusOK, Body: []byte("renewed")}, 0
	}}
}

// renewing is a leader whose proposals report how many commands they have.
type renewing struct {
	fakeNode
	sizes chan int
	err   error
}

func (n renewing) ProposeAll(_ context.Context, commands []*commandpb.Command) ([]fsm.Result, error) {
	n.sizes <- len(commands)
	return make([]fsm.Result, len(commands)), n.err
}

// Renewals have a batch of their own, so that they wait for no disk. They are safe to repeat.
func TestRenewals(t *testing.T) {
	for err, want := range map[error]string{nil: "renewed", node.ErrUnknownOutcome: "served"} {
		leader := renewing{sizes: make(chan int, 3), err: err}
		served := func(context.Context, *mux.Operation) *mux.Result {
			return &mux.Result{Status: http.StatusOK, Body: []byte("served")}
		}
		got := answersTo(t, leader, renewingAPI{served}, []mux.Operation{
			{Number: 1, Method: "POST", Target: "/leases/1/keepalive"},
			{Number: 2, Method: "PUT", Target: "/key/a"},
			{Number: 3, Method: "POST", Target: "/leases/1/keepalive"},
		})
		if got[1] != want || got[3] != want || got[2] == "served" || len(leader.sizes) != 2 {
			t.Errorf("after %v: got %v and %d proposals, want %q for the renewals, and 2", err, got, len(leader.sizes), want)
		}
	}
}
