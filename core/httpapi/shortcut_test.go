package httpapi

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// openShortcut opens a stream as an embedding program would.
func openShortcut(t *testing.T, h *Handler, user string) (*Shortcut, *mux.Conn) {
	t.Helper()
	shortcut := new(Shortcut)
	s := serveBehind(t, h, Listener, func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			next.ServeHTTP(w, r.WithContext(WithUser(shortcut.Context(r.Context()), user)))
		})
	})
	return shortcut, openStream(t, s)
}

func rawRead(target string) *mux.Operation {
	return &mux.Operation{Method: "GET", Target: target, Fields: mux.Fields(nil).With("Accept", api.TypeBytes)}
}

func TestShortcutMatchesItsStream(t *testing.T) {
	s := newSecuredState(t)
	s.change(t, command.Write(command.Put([]byte("a"), []byte("1")), command.Put([]byte("b"), []byte("2"))))
	h := newHandler(s.stateNode, s.options(s.stateNode))
	shortcut, stream := openShortcut(t, h, "anna")
	for target, c := range map[string]struct {
		status  int
		batched bool
	}{
		"/key/a?consistency=linearizable":                 {200, true},
		"/key/a?consistency=stale":                        {200, true},
		"/key/a?min_revision=1":                           {200, true},
		"/key/absent?consistency=stale":                   {404, true},
		"/key/a?consistency=stale&max_stale=1s":           {200, false},
		"/key/a?consistency=linearizable&min_revision=99": {503, false},
		"/key/b?consistency=linearizable":                 {403, false},
		"/key/b?consistency=stale":                        {403, false},
		"/keys?prefix=b":                                  {403, false},
		"/watch?prefix=a":                                 {400, false},
	} {
		want, err := stream.Do(t.Context(), rawRead(target), time.Time{})
		if err != nil {
			t.Fatal(err)
		}
		waitUntil(t, "the stream has counted the read", func() bool { return h.Activity().StreamReads%2 == 1 == c.batched })
		for range 2 {
			before := h.Activity().StreamReads
			got := shortcut.Read(t.Context(), rawRead(target))
			if got.Status != c.status || string(got.Body) != string(want.Body) || !maps.EqualFunc(got.Fields.Header(), want.Fields.Header(), slices.Equal) {
				t.Errorf("%s: got %d %q %q, want %d %q %q", target, got.Status, got.Fields, got.Body, c.status, want.Fields, want.Body)
			}
			if batched := h.Activity().StreamReads > before; batched != c.batched {
				t.Errorf("%s has bypassed the handler: %t, want %t", target, batched, c.batched)
			}
			clear(got.Body) // the next read must not see that
		}
		shortcut.Read(t.Context(), rawRead(target)) // makes the count even again
	}
}

func TestShortcutEndsWithItsCaller(t *testing.T) {
	n := withKeys(nil)
	ctx, cancel := context.WithCancel(t.Context())
	n.barrier = func(ctx context.Context, _ node.ReadOptions) (time.Duration, error) {
		cancel()
		<-ctx.Done()
		return 0, ctx.Err()
	}
	o := testOptions{}
	o.RequestTimeout = time.Hour
	shortcut, _ := openShortcut(t, newHandler(n, o), "root")
	if r := shortcut.Read(ctx, rawRead("/key/a")); r.Status == http.StatusOK {
		t.Errorf("got %d, want an error", r.Status)
	}
}

func TestStreamWaitsForItsShortcut(t *testing.T) {
	n := withKeys(map[string]string{"a": "1"})
	reading, finish := make(chan struct{}), make(chan struct{})
	n.barrier = func(ctx context.Context, _ node.ReadOptions) (time.Duration, error) {
		if _, direct := ctx.Deadline(); direct {
			close(reading)
			<-finish
		}
		return 0, nil
	}
	h := newHandler(n, testOptions{})
	shortcut, stream := openShortcut(t, h, "root")
	var reader sync.WaitGroup
	reader.Go(func() {
		if r := shortcut.Read(t.Context(), rawRead("/key/a")); r.Status != http.StatusOK {
			t.Errorf("got %d for the read in progress, want 200", r.Status)
		}
	})
	<-reading
	h.EndStreams()
	waitUntil(t, "the shortcut serves no more", func() bool { return shortcut.Read(t.Context(), rawRead("/key/a?consistency=stale")) == nil })
	if time.Sleep(20 * time.Millisecond); stream.Ended() {
		t.Error("the stream has ended during a read")
	}
	close(finish)
	reader.Wait()
	waitUntil(t, "the stream ends", stream.Ended)
}

func TestShortcutIsLimited(t *testing.T) {
	n := withKeys(map[string]string{"a": "1"})
	n.limits = fsm.Limits{Key: 100, Value: 100, Operations: 1, RequestsAtOnce: 1}
	shortcut, _ := openShortcut(t, newHandler(n, testOptions{}), "root")
	var during *mux.Result
	n.barrier = func(_ context.Context, o node.ReadOptions) (time.Duration, error) {
		if o.Consistency != node.ReadStale {
			during = shortcut.Read(t.Context(), rawRead("/key/a?consistency=stale"))
		}
		return 0, nil
	}
	for range 2 {
		if r := shortcut.Read(t.Context(), rawRead("/key/a")); r.Status != http.StatusOK || during.Status != http.StatusTooManyRequests {
			t.Errorf("got %d, and %d for a read meanwhile, want 200 and 429", r.Status, during.Status)
		}
	}
}

// Alerts and dashboards see the calls of a client however they are served.
func TestEveryOperationIsObservedOnce(t *testing.T) {
	n := withKeys(map[string]string{"a": "1"})
	observed := make(chan string, 10)
	o := testOptions{}
	o.Observe = func(route string, status int, _ time.Duration) { observed <- fmt.Sprint(route, " ", status) }
	shortcut, stream := openShortcut(t, newHandler(n, o), "root")
	<-observed // the stream's first operation
	check := func(o *mux.Operation, want string) {
		t.Helper()
		if _, err := stream.Do(t.Context(), o, time.Time{}); err != nil {
			t.Fatal(err)
		}
		wants := []string{want}
		if o.Method == http.MethodGet {
			shortcut.Read(t.Context(), o)
			wants = append(wants, want)
		}
		var got []string
		for len(observed) > 0 {
			got = append(got, <-observed)
		}
		if !slices.Equal(got, wants) {
			t.Errorf("%s %s: got %q, want %q", o.Method, o.Target, got, wants)
		}
	}
	check(rawRead("/key/a"), "/key/{key} 200")
	check(rawRead("/key/b"), "/key/{key} 404")
	check(rawRead("/keys"), "/keys 200")
	check(&mux.Operation{Method: http.MethodPut, Target: "/key/a"}, "/key/{key} 200")
	n.mu.Lock()
	n.limits = fsm.Limits{Key: 100, Value: 100, Operations: 1, RequestsPerSecond: 1}
	n.mu.Unlock()
	for shortcut.Read(t.Context(), rawRead("/key/a")); <-observed != "/key/{key} 429"; {
		shortcut.Read(t.Context(), rawRead("/key/a"))
	}
	for got := ""; got != "/keys 429"; got = <-observed {
		if _, err := stream.Do(t.Context(), rawRead("/keys"), time.Time{}); err != nil {
			t.Fatal(err)
		}
	}
}
