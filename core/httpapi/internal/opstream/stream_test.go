package opstream

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/inorder"
	"github.com/forkbikash/keyval/core/node"
)

// fakeNode has no leader.
type fakeNode struct{}

func (fakeNode) Limits() fsm.Limits { return fsm.New().Limits() }
func (fakeNode) Term() uint64       { return 7 }
func (fakeNode) Get(key []byte) node.Read {
	return node.Read{Found: string(key) == "a", Value: fsm.ValueOf(key)}
}

func (fakeNode) ReadBarrier(context.Context, node.ReadOptions) (time.Duration, error) { return 0, nil }

func (fakeNode) ProposeAll(context.Context, []*commandpb.Command) ([]fsm.Result, error) {
	return nil, node.ErrNoLeader
}

// fakeAPI serves an operation with its function, and answers errors with their text.
type fakeAPI func(ctx context.Context, o *mux.Operation) *mux.Result

func (f fakeAPI) Serve(ctx context.Context, o *mux.Operation) (*mux.Result, func()) {
	return f(ctx, o), nil
}

func (fakeAPI) Sender(fields mux.Fields) (uint64, access.Credential, mux.Fields, bool) {
	return 0, access.Credential{}, fields, true
}

func (fakeAPI) MayRead(uint64, string) bool     { return true }
func (fakeAPI) AfterRevoked(func(error)) func() { return func() {} }
func (fakeAPI) Begin() error                    { return nil }
func (fakeAPI) End(int)                         {}
func (fakeAPI) Relays() bool                    { return false }
func (fakeAPI) Command(*mux.Operation) *Command { return nil }

func (fakeAPI) Order(ctx context.Context, _ []*commandpb.Command) (context.Context, func()) {
	return ctx, func() {}
}

func (fakeAPI) Forward(context.Context, []*commandpb.Command, []mux.Operation) []Forwarded {
	return nil
}

func (fakeAPI) Alone(ctx context.Context, _ *mux.Operation) (context.Context, bool) {
	return ctx, false
}

func (f fakeAPI) Fail(err error, _ mux.Fields) *mux.Result {
	return &mux.Result{Status: http.StatusTeapot, Body: []byte(err.Error())}
}

// pipe is the server's end of a connection.
type pipe struct{ net.Conn }

func (p pipe) Send(results []byte) error {
	_, err := p.Write(results)
	return err
}

// AfterGone is called after the pipe has closed in both directions.
func (p pipe) AfterGone(_ context.Context, leave func()) func() bool {
	leave()
	return func() bool { return true }
}

// client is the other end.
type client struct {
	net.Conn
	results *bufio.Reader
	server  *Server
	over    chan struct{} // closed when the stream has ended
}

// inBubble runs test with a stream whose operations api serves.
func inBubble(t *testing.T, api fakeAPI, test func(t *testing.T, c client)) {
	t.Helper()
	inBubbleOf(t, api, test)
}

func inBubbleOf(t *testing.T, api API, test func(t *testing.T, c client)) {
	t.Helper()
	inBubbleOn(t, fakeNode{}, api, test)
}

func inBubbleOn(t *testing.T, n Node, api API, test func(t *testing.T, c client)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		const memory = 1 << 30
		s := NewServer(Config{
			Node: n, ReadBarrier: n.ReadBarrier, Timeout: time.Second,
			MaxBody: func() int { return 1 << 20 }, Memory: semaphore.NewWeighted(memory),
		})
		there, here := net.Pipe()
		c := client{here, bufio.NewReaderSize(here, 1<<20), s, make(chan struct{})}
		go func() {
			defer close(c.over)
			s.Serve(t.Context(), pipe{there}, api)
			_ = there.Close()
		}()
		test(t, c)
		_ = here.Close()
		<-c.over
		if !s.Memory.TryAcquire(memory) {
			t.Error("the stream has not given back all memory")
		}
	})
}

func (c client) send(t *testing.T, o mux.Operation) {
	t.Helper()
	if _, err := c.Write(o.Append(nil)); err != nil {
		t.Error(err)
	}
}

func (c client) want(t *testing.T, number uint64, status int, body string) {
	t.Helper()
	r, err := mux.ReadResult(c.results, 1<<20)
	if err != nil || r.Number != number || r.Status != status || !strings.Contains(string(r.Body), body) {
		t.Errorf("got %+v, %v, want %d: %d %s", r, err, number, status, body)
	}
}

type relayingAPI struct{ fakeAPI }

func (relayingAPI) Relays() bool { return true }

// An ordered operation starts once the previous one is queued or has ended. Others do not wait.
func TestOrderedOperations(t *testing.T) {
	api := relayingAPI{func(ctx context.Context, o *mux.Operation) *mux.Result {
		switch string(o.Body) {
		case "queued":
			time.Sleep(time.Second)
			inorder.FromContext(ctx)()
			time.Sleep(time.Minute)
		case "refused":
			time.Sleep(time.Second)
		}
		return &mux.Result{Status: http.StatusAccepted}
	}}
	inBubbleOf(t, api, func(t *testing.T, c client) {
		for i, body := range []string{"queued", "refused", ""} {
			c.send(t, mux.Operation{Number: uint64(i + 1), Method: "PUT", Target: "/key/a", Fields: mux.Fields(inorder.Field), Body: []byte(body)})
		}
		c.send(t, mux.Operation{Number: 4, Method: "POST", Target: "/txn"})
		for _, number := range []uint64{4, 2, 3, 1} {
			c.want(t, number, http.StatusAccepted, "")
		}
	})
}

// A stream reads no more than it can serve.
func TestBackpressure(t *testing.T) {
	var begun atomic.Int64
	inBubble(t, func(context.Context, *mux.Operation) *mux.Result {
		begun.Add(1)
		time.Sleep(time.Hour)
		return &mux.Result{Status: http.StatusOK}
	}, func(t *testing.T, c client) {
		const operations = maxInFlight + 100
		go func() {
			var all []byte
			for i := range operations {
				all = (&mux.Operation{Number: uint64(i + 1), Method: "POST", Target: "/txn"}).Append(all)
			}
			_, _ = c.Write(all)
		}()
		synctest.Wait()
		if got := begun.Load(); got != maxInFlight {
			t.Errorf("%d operations are under way, want %d", got, maxInFlight)
		}
		for range operations {
			if _, err := mux.ReadResult(c.results, 1<<20); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// The bodies of operations in flight are bounded too.
func TestBackpressureInBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &stream{Server: NewServer(Config{Memory: semaphore.NewWeighted(2 * maxInFlightBytes)}), api: fakeAPI(nil), ctx: t.Context()}
		s.changed = sync.NewCond(&s.mu)
		if !s.Memory.TryAcquire(maxInFlightBytes) || !s.begin(1, maxInFlightBytes) {
			t.Fatal("there is no room for the first")
		}
		began := time.Now()
		go func() {
			time.Sleep(time.Minute)
			s.finish(1, maxInFlightBytes, func(results []byte) []byte { return results })
		}()
		if !s.begin(1, 1) || time.Since(began) != time.Minute {
			t.Errorf("the next was begun after %v", time.Since(began))
		}
	})
}

// Operations received before the server ends are served, and the last result reports the end of the
// stream.
func TestEnd(t *testing.T) {
	inBubble(t, func(context.Context, *mux.Operation) *mux.Result {
		time.Sleep(time.Minute)
		return &mux.Result{Status: http.StatusOK}
	}, func(t *testing.T, c client) {
		c.send(t, mux.Operation{Number: 5, Method: "POST", Target: "/txn"})
		synctest.Wait()
		c.server.End()
		c.want(t, 5, http.StatusOK, "")
		c.want(t, 0, http.StatusTeapot, ErrEnded.Error())
	})
}

func TestEndOfStreams(t *testing.T) {
	for _, test := range []struct {
		name string
		sent string
		want error
	}{
		{"no operation", "", ErrIdle},
		{"no frame", strings.Repeat("x", 100), mux.ErrMalformed},
	} {
		inBubble(t, nil, func(t *testing.T, c client) {
			go func() { _, _ = fmt.Fprint(c, test.sent) }()
			c.want(t, 0, http.StatusTeapot, test.want.Error())
		})
	}
}

// Operations of a client that has left are cancelled.
func TestDisconnectCancelsWork(t *testing.T) {
	cancelled := make(chan error, 1)
	inBubble(t, func(ctx context.Context, _ *mux.Operation) *mux.Result {
		<-ctx.Done()
		cancelled <- ctx.Err()
		return &mux.Result{Status: http.StatusOK}
	}, func(t *testing.T, c client) {
		c.send(t, mux.Operation{Number: 1, Method: "POST", Target: "/txn"})
		synctest.Wait()
		_ = c.Close()
	})
	if err := <-cancelled; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// Reads of one key are answered without the API, unless there is no such key. Writes that
// cannot be proposed here are for the API.
func TestPlainOperations(t *testing.T) {
	inBubble(t, func(_ context.Context, o *mux.Operation) *mux.Result {
		return &mux.Result{Status: http.StatusAccepted, Body: []byte(o.Method)}
	}, func(t *testing.T, c client) {
		read := func(number uint64, key string) mux.Operation {
			return mux.Operation{Number: number, Method: "GET", Target: "/key/" + key, Fields: mux.Fields(acceptBytes)}
		}
		c.send(t, read(1, "a"))
		c.want(t, 1, http.StatusOK, "a")
		c.send(t, read(2, "b"))
		c.want(t, 2, http.StatusTeapot, "no such key")
		c.send(t, mux.Operation{Number: 3, Method: "PUT", Target: "/key/a"})
		c.want(t, 3, http.StatusAccepted, "PUT")
	})
}

// usersAPI attributes an operation with a certain field to user 7, who may read only a.
type usersAPI struct{ fakeAPI }

func (usersAPI) Sender(fields mux.Fields) (uint64, access.Credential, mux.Fields, bool) {
	rest, found := bytes.CutPrefix(fields, []byte("\nUser: 7"))
	return 7, access.Credential{}, rest, found
}

func (usersAPI) MayRead(user uint64, key string) bool { return user == 7 && key == "a" }

// Batching preserves each operation's user: commands carry their users, and the API serves clients
// that may not read or are unknown.
func TestUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		proposed := &proposing{}
		s := NewServer(Config{
			Node: proposed, ReadBarrier: fakeNode{}.ReadBarrier, Timeout: time.Second,
			MaxBody: func() int { return 1 << 20 }, Memory: semaphore.NewWeighted(1 << 30),
		})
		there, here := net.Pipe()
		c := client{here, bufio.NewReader(here), s, make(chan struct{})}
		go func() {
			defer close(c.over)
			s.Serve(t.Context(), pipe{there}, usersAPI{func(_ context.Context, o *mux.Operation) *mux.Result {
				return &mux.Result{Status: http.StatusForbidden, Body: o.Fields}
			}})
			_ = there.Close()
		}()
		as := mux.Fields("\nUser: 7")
		read := slices.Concat(as, mux.Fields(acceptBytes))
		c.send(t, mux.Operation{Number: 1, Method: "GET", Target: "/key/a", Fields: read})
		c.want(t, 1, http.StatusOK, "a")
		c.send(t, mux.Operation{Number: 2, Method: "GET", Target: "/key/b", Fields: read})
		c.want(t, 2, http.StatusForbidden, "User: 7")
		c.send(t, mux.Operation{Number: 3, Method: "GET", Target: "/key/a", Fields: mux.Fields(acceptBytes)})
		c.want(t, 3, http.StatusForbidden, "Accept")
		c.send(t, mux.Operation{Number: 4, Method: "PUT", Target: "/key/a", Fields: as})
		c.want(t, 4, http.StatusOK, "revision")
		c.send(t, mux.Operation{Number: 5, Method: "PUT", Target: "/key/a"})
		c.want(t, 5, http.StatusForbidden, "")
		_ = here.Close()
		<-c.over
		if len(proposed.users) != 1 || proposed.users[0] != 7 {
			t.Errorf("commands of %v were proposed, want one of 7", proposed.users)
		}
	})
}

// proposing is a leader that notes whose commands it gets.
type proposing struct {
	fakeNode
	users []uint64
}

func (p *proposing) ProposeAll(_ context.Context, commands []*commandpb.Command) ([]fsm.Result, error) {
	for _, c := range commands {
		p.users = append(p.users, c.GetUser())
	}
	return make([]fsm.Result, len(commands)), nil
}
