package httpapi

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/command"
)

// These tests run the Go client's watches against the handler.

// watchers are watches of one Go client, each of the key "a".
type watchers struct {
	t      *testing.T
	client *client.Client
	ctx    context.Context
	stop   context.CancelFunc
	all    sync.WaitGroup

	front  atomic.Pointer[http.HandlerFunc] // serves requests in place of the handler, unless it is nil
	frozen atomic.Bool                      // the open connections carry nothing more to the client
	rate   atomic.Int64                     // bytes per second that each carries to the client; 0 for no limit
	seen   []*atomic.Uint64                 // the last revision of each watch
	errs   chan error

	mu    sync.Mutex
	conns map[net.Conn]bool
}

type trackedConn struct {
	net.Conn
	w      *watchers
	closed chan struct{}
}

func (c *trackedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if rate := c.w.rate.Load(); rate > 0 {
		time.Sleep(time.Duration(n) * time.Second / time.Duration(rate))
	}
	if c.w.frozen.Load() {
		<-c.closed
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *trackedConn) Close() error {
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	if c.w.conns[c] {
		delete(c.w.conns, c)
		close(c.closed)
	}
	return c.Conn.Close()
}

func watchersBubble(t *testing.T, test func(t *testing.T, s *watched, w *watchers)) {
	serveBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		w := &watchers{t: t, conns: map[net.Conn]bool{}, errs: make(chan error, 1000)}
		s.server.Handler = http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
			if front := w.front.Load(); front != nil {
				(*front)(rw, r)
			} else {
				s.handler.ServeHTTP(rw, r)
			}
		})
		dial := func(context.Context, string, string) (net.Conn, error) {
			c := &trackedConn{s.listen.dial(), w, make(chan struct{})}
			w.mu.Lock()
			defer w.mu.Unlock()
			w.conns[c] = true
			return c, nil
		}
		w.client, _ = client.New([]string{"n1"}, client.Options{Transport: &http.Transport{DialContext: dial}})
		w.ctx, w.stop = context.WithCancel(t.Context())
		test(t, s, w)
		w.stop()
		w.all.Wait()
		w.wantConns(0)
		time.Sleep(progressEvery)
		s.wantWatches(t, 0)
		if len(w.errs) > 0 {
			t.Errorf("a watch has failed: %v", <-w.errs)
		}
	})
}

// start starts n watches that want every revision. Each calls handle after an event, unless that is nil.
func (w *watchers) start(n int, handle func()) {
	for range n {
		seen := new(atomic.Uint64)
		w.seen = append(w.seen, seen)
		w.all.Go(func() {
			for e, err := range w.client.Watch(w.ctx, client.Key("a"), client.AfterRevision(0)) {
				if err == nil && e.ModRevision != seen.Add(1) {
					err = fmt.Errorf("got revision %d, want %d", e.ModRevision, seen.Load())
				}
				if err != nil && w.ctx.Err() == nil {
					w.errs <- err
				}
				if handle != nil {
					handle()
				}
			}
		})
	}
	synctest.Wait()
}

// wantSeen checks how many watches have reached a revision after a while.
func (w *watchers) wantSeen(after time.Duration, revision uint64, want int) {
	w.t.Helper()
	time.Sleep(after)
	got := 0
	for _, seen := range w.seen {
		if seen.Load() == revision {
			got++
		}
	}
	if got != want {
		w.t.Errorf("%d watches have reached revision %d, want %d", got, revision, want)
	}
}

func (w *watchers) wantConns(most int) {
	w.t.Helper()
	synctest.Wait()
	w.client.Close() // the idle ones
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.conns) > most {
		w.t.Errorf("the client has %d connections, want at most %d", len(w.conns), most)
	}
}

// cut breaks all connections.
func (w *watchers) cut() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for c := range w.conns {
		_ = c.(*trackedConn).Conn.Close()
	}
}

// inFront makes f serve each POST /watch.
func (w *watchers) inFront(s *watched, f http.HandlerFunc) {
	w.front.Store(new(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			f(rw, r)
		} else {
			s.handler.ServeHTTP(rw, r)
		}
	})))
}

func refuseWith(s *watched, err error) http.HandlerFunc {
	return func(rw http.ResponseWriter, r *http.Request) {
		s.handler.respond(s.handler.newResponse(rw, r, nil), r, func(*response, *http.Request) error { return err })
	}
}

type delayedBody struct{ io.ReadCloser }

func (b delayedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err == nil {
		time.Sleep(200 * time.Millisecond)
	}
	return n, err
}

const fewConns = 5

func TestClientWatchesShareConnection(t *testing.T) {
	watchersBubble(t, func(t *testing.T, s *watched, w *watchers) {
		w.start(100, nil)
		s.Put(t, "a")
		w.wantSeen(time.Second, 1, 100)
		w.wantConns(fewConns)
		w.front.Store(new(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("an idle watch has reconnected") })))
		time.Sleep(10 * time.Minute)
		s.Put(t, "a")
		w.wantSeen(time.Second, 2, 100)
	})
}

func TestLoneClientWatchOpensNoStream(t *testing.T) {
	watchersBubble(t, func(t *testing.T, s *watched, w *watchers) {
		w.inFront(s, func(http.ResponseWriter, *http.Request) { t.Error("it has opened a stream") })
		w.start(1, nil)
		for range 10 { // a watch that has ended no longer counts
			w.cut()
			time.Sleep(time.Second)
		}
		s.Put(t, "a")
		w.wantSeen(time.Second, 1, 1)
	})
}

// However the node fails, the watches resume, and share a connection again.
func TestClientWatchesResumeOnStream(t *testing.T) {
	for name, outage := range map[string]func(s *watched, w *watchers) (end func()){
		"connections break": func(_ *watched, w *watchers) func() { return w.cut },
		"connections freeze": func(_ *watched, w *watchers) func() {
			w.frozen.Store(true)
			return func() { w.frozen.Store(false) }
		},
		"no leader": func(s *watched, _ *watchers) func() {
			s.cutOff.Store(true)
			return func() { s.cutOff.Store(false) }
		},
		// In the next two, the node returns between the failure of the stream and the watches' next requests.
		"the node is starting": func(s *watched, w *watchers) func() {
			w.inFront(s, func(rw http.ResponseWriter, _ *http.Request) { // which does not expect an endless body
				rw.Header().Set(contentType, api.ProblemType)
				rw.WriteHeader(http.StatusServiceUnavailable)
				_ = json.NewEncoder(rw).Encode(api.Problem{Status: http.StatusServiceUnavailable, Code: api.CodeStarting})
			})
			w.cut()
			return func() { w.front.Store(nil) }
		},
		"a proxy has no node": func(s *watched, w *watchers) func() {
			w.front.Store(new(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodGet && r.URL.Path == pathWatch {
					s.handler.ServeHTTP(rw, r)
				} else {
					rw.WriteHeader(http.StatusBadGateway)
				}
			})))
			w.cut()
			return func() { w.front.Store(nil) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			watchersBubble(t, func(t *testing.T, s *watched, w *watchers) {
				w.start(20, nil)
				s.Put(t, "a")
				w.wantSeen(time.Second, 1, 20)
				end := outage(s, w)
				s.Put(t, "a")
				time.Sleep(2 * time.Second)
				end()
				s.Put(t, "a")
				w.wantSeen(50*time.Second, 3, 20)
				w.wantConns(fewConns)
			})
		})
	}
}

// Where no stream opens, each watch gets a connection, and later ones do not wait for a stream.
func TestClientWatchesWithoutStream(t *testing.T) {
	for name, front := range map[string]func(s *watched) http.HandlerFunc{
		"an older node": func(s *watched) http.HandlerFunc {
			return refuseWith(s, (&resource{allow: "GET, HEAD"}).notAllowed(http.MethodPost))
		},
		"a proxy that buffers": func(*watched) http.HandlerFunc {
			return func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }
		},
		"a proxy that delays": func(s *watched) http.HandlerFunc {
			return func(rw http.ResponseWriter, r *http.Request) {
				r.Body = delayedBody{r.Body}
				s.handler.ServeHTTP(rw, r)
			}
		},
		"a proxy that aborts": func(*watched) http.HandlerFunc {
			return func(rw http.ResponseWriter, _ *http.Request) {
				if conn, _, err := http.NewResponseController(rw).Hijack(); err == nil {
					_ = conn.Close()
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			watchersBubble(t, func(t *testing.T, s *watched, w *watchers) {
				w.inFront(s, front(s))
				s.Put(t, "a")
				w.start(20, nil)
				w.wantSeen(2*time.Second, 1, 20)
				w.start(1, nil)
				w.wantSeen(0, 1, 21)

				w.front.Store(nil) // an upgrade
				w.cut()
				s.Put(t, "a")
				w.wantSeen(time.Second, 2, 21)
				w.wantConns(fewConns)
			})
		})
	}
}

// A loop that blocks delays no other watch and no call, and later gets all events on the same stream.
func TestBlockedClientWatch(t *testing.T) {
	watchersBubble(t, func(t *testing.T, s *watched, w *watchers) {
		const each = 10
		w.start(each, nil)
		unblock := make(chan struct{})
		w.start(each, func() { <-unblock })
		s.putLarge(t, 50)
		w.wantSeen(time.Second, 50, each)
		if _, err := w.client.Status(t.Context(), "n1"); err != nil {
			t.Error(err)
		}
		time.Sleep(roomTimeout + progressEvery)
		s.wantWatches(t, each)
		close(unblock)
		w.wantSeen(time.Second, 50, 2*each)
		w.wantConns(fewConns)
	})
}

// A loop may block for megabytes of events, although the history has lost them, as it can on a socket.
func TestBlockedClientWatchNeedsNoHistory(t *testing.T) {
	watchersBubble(t, func(t *testing.T, s *watched, w *watchers) {
		s.SetHistoryRevisions(t, 5)
		w.start(fewConns-1, nil)
		unblock := make(chan struct{})
		w.start(1, func() { <-unblock })
		for range 30 {
			s.putLarge(t, 1)
			time.Sleep(time.Second)
		}
		close(unblock)
		w.wantSeen(time.Second, 30, fewConns)
	})
}

func TestLargeEventDelaysNoSmallOne(t *testing.T) {
	watchersBubble(t, func(t *testing.T, s *watched, w *watchers) {
		w.rate.Store(1e6)
		w.start(10, nil)
		s.putLarge(t, 1)
		w.wantSeen(2*time.Second, 1, 10)
		var large atomic.Int32
		for range 20 {
			w.all.Go(func() {
				for _, err := range w.client.Watch(w.ctx, client.Key("large"), client.AfterRevision(1)) {
					if err == nil {
						large.Add(1)
					}
				}
			})
		}
		time.Sleep(time.Second)
		w.front.Store(new(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a watch has reconnected") })))
		s.Apply(t, command.Write(command.Put([]byte("a"), nil), command.Put([]byte("large"), bytes.Repeat([]byte("v"), 1<<20))))
		w.wantSeen(300*time.Millisecond, 2, 10)
		s.Put(t, "a")
		if w.wantSeen(300*time.Millisecond, 3, 10); large.Load() != 0 {
			t.Error("the large event has arrived before the small ones")
		}
		if time.Sleep(22 * time.Second); large.Load() != 20 {
			t.Errorf("%d watches have got the large event at the rate of the link, want 20", large.Load())
		}
		w.wantConns(fewConns)
	})
}

// countRequests counts the client's requests from now on.
func (w *watchers) countRequests(s *watched) *atomic.Int32 {
	n := new(atomic.Int32)
	w.front.Store(new(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		n.Add(1)
		s.handler.ServeHTTP(rw, r)
	})))
	return n
}

// A stream that cannot keep up loses no watch that a connection of its own would carry.
func TestFarBehindWatchesLeaveStream(t *testing.T) {
	for name, tc := range map[string]struct {
		watches int
		history uint64
		leave   bool
	}{
		"behind":                        {10, 1000, false},
		"far behind":                    {10, 20, true},
		"far behind in the first event": {40, 20, true},
	} {
		t.Run(name, func(t *testing.T) {
			watchersBubble(t, func(t *testing.T, s *watched, w *watchers) {
				s.SetHistoryRevisions(t, tc.history)
				w.start(tc.watches, nil)
				w.rate.Store(1e6)
				requests := w.countRequests(s)
				for range 40 {
					s.putLarge(t, 1)
					time.Sleep(150 * time.Millisecond)
				}
				w.wantSeen(30*time.Second, 40, tc.watches)
				if s.wantWatches(t, tc.watches); requests.Load() > 0 != tc.leave {
					t.Errorf("%d watches have resumed; want some: %v", requests.Load(), tc.leave)
				}
			})
		})
	}
}

// Other keys push a watch's last position out of the history. More of them follow while it receives a large event.
func TestQuietWatchLeavesStream(t *testing.T) {
	for _, tc := range []struct {
		with    string // the key that is written with the large one
		next    string // and after it
		others  int
		resumed int32
		want    []string
	}{
		{"r", "b", 12, 0, []string{"51 <nil>"}}, // it needs no history
		{"quiet2", "b", 12, 1, []string{"51 <nil>", "51 <nil>"}},
		{"r", "quiet", 5, 0, []string{"51 <nil>", "52 <nil>"}},
		{"r", "quiet", 12, 1, []string{"51 <nil>", "52 <nil>"}},
		{"r", "quiet", 19, 0, []string{"51 <nil>", "52 <nil>"}}, // only the stream still has the large one
	} {
		watchersBubble(t, func(t *testing.T, s *watched, w *watchers) {
			s.SetHistoryRevisions(t, 20)
			w.start(fewConns-1, nil)
			var got []string
			ctx, cancel := context.WithTimeout(w.ctx, 10*time.Second)
			defer cancel()
			var watching sync.WaitGroup
			watching.Go(func() {
				for e, err := range w.client.Watch(ctx, client.Prefix("quiet"), client.AfterRevision(0)) {
					if ctx.Err() == nil {
						got = append(got, fmt.Sprint(e.ModRevision, err))
					}
				}
			})
			synctest.Wait()
			requests := w.countRequests(s)
			for range 50 {
				s.Put(t, "b")
				synctest.Wait()
			}
			w.rate.Store(1e6)
			s.Apply(t, command.Write(command.Put([]byte("quiet"), bytes.Repeat([]byte("v"), 1<<20)), command.Put([]byte(tc.with), nil)))
			time.Sleep(100 * time.Millisecond)
			s.Put(t, tc.next)
			for range tc.others {
				s.Put(t, "b")
			}
			if watching.Wait(); !slices.Equal(got, tc.want) || requests.Load() != tc.resumed {
				t.Errorf("%+v: got %q with %d requests", tc, got, requests.Load())
			}
		})
	}
}

// A whole window takes longer to cross this link than a write may take.
func TestLargeEventCrossesVeryThinLink(t *testing.T) {
	watchersBubble(t, func(t *testing.T, s *watched, w *watchers) {
		for range fewConns - 1 { // so that the next one is on the stream
			w.all.Go(func() {
				for _, err := range w.client.Watch(w.ctx, client.Key("idle"), client.AfterRevision(0)) {
					if !errors.Is(err, context.Canceled) {
						t.Errorf("an idle watch got an event, or %v", err)
					}
				}
			})
		}
		synctest.Wait()
		w.start(1, nil)
		w.rate.Store(2000)
		s.putLarge(t, 1)
		w.wantSeen(time.Minute, 1, 1)
		w.rate.Store(0)
	})
}

// A watch that the node ends in the middle of an event gets the reason, like one with a connection of its own.
func TestClientWatchEndsWithinEvent(t *testing.T) {
	watchersBubble(t, func(t *testing.T, s *watched, w *watchers) {
		const reason = "the token was revoked"
		w.inFront(s, func(rw http.ResponseWriter, r *http.Request) {
			rw.Header().Set("Content-Type", mux.Type)
			control := http.NewResponseController(rw)
			_ = control.EnableFullDuplex()
			for in := bufio.NewReader(r.Body); control.Flush() == nil; {
				o, err := mux.ReadOperation(in, maxHeaderBytes)
				if err != nil {
					return
				}
				last := &mux.Result{Status: http.StatusOK}
				if o.Method == http.MethodGet {
					_, _ = rw.Write((&mux.Result{Number: o.Number, Status: http.StatusPartialContent, Body: []byte("id: 1\nevent: put\ndata: {")}).Append(nil))
					last = problemResult(&failure{status: http.StatusUnauthorized, code: api.CodeUnauthorized, detail: reason})
				}
				last.Number = o.Number
				_, _ = rw.Write(last.Append(nil))
			}
		})
		w.start(fewConns-1, nil)
		ctx, cancel := context.WithTimeout(w.ctx, time.Second)
		defer cancel()
		for _, err := range w.client.Watch(ctx, client.Key("a"), client.AfterRevision(0)) {
			if !errors.Is(err, client.ErrUnauthorized) || !strings.Contains(err.Error(), reason) {
				t.Errorf("got %v, want %q", err, reason)
			}
		}
	})
}

// The bytes that are in flight when a watch ends return to the stream's window.
func TestEndedWatchesLeaveRoom(t *testing.T) {
	watchersBubble(t, func(t *testing.T, s *watched, w *watchers) {
		w.rate.Store(1e6)
		w.start(10, nil)
		s.Apply(t, command.Write(command.Put([]byte("a"), nil), command.Put([]byte("large"), bytes.Repeat([]byte("v"), 1<<20))))
		for range 10 {
			ctx, cancel := context.WithTimeout(w.ctx, 100*time.Millisecond)
			for _, err := range w.client.Watch(ctx, client.Key("large"), client.AfterRevision(0)) {
				if !errors.Is(err, context.DeadlineExceeded) {
					t.Fatalf("got %v, want the watch to end in the middle of its event", err)
				}
			}
			cancel()
		}
		s.putLarge(t, 1)
		w.wantSeen(3*time.Second, 2, 10)
	})
}

// The end of its context releases a watch at once, even while its loop is blocked.
func TestCanceledClientWatchIsReleased(t *testing.T) {
	watchersBubble(t, func(t *testing.T, s *watched, w *watchers) {
		w.start(10, nil)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		s.Put(t, "a")
		var last error
		for _, last = range w.client.Watch(ctx, client.Key("a"), client.AfterRevision(0)) {
			cancel()
			s.wantWatches(t, 10)
		}
		if !errors.Is(last, context.Canceled) {
			t.Errorf("got %v, want %v", last, context.Canceled)
		}
	})
}

// A watch on a stream gets the same errors as one with a connection of its own.
func TestClientWatchErrors(t *testing.T) {
	for _, others := range []int{0, 10} {
		watchersBubble(t, func(t *testing.T, s *watched, w *watchers) {
			w.start(others, nil)
			s.SetHistoryRevisions(t, 10)
			for range 50 {
				s.Put(t, "b")
			}
			for _, err := range w.client.Watch(t.Context(), client.Key("b"), client.AfterRevision(1)) {
				if e, is := errors.AsType[*client.Error](err); !is || !errors.Is(err, client.ErrCompacted) || e.OldestRevision != 40 {
					t.Errorf("beside %d others: got %v, want a compaction up to 40", others, err)
				}
			}
			s.handler.clusterID = "c2"
			for _, err := range w.client.Watch(t.Context(), client.Key("b"), client.AfterRevision(49)) {
				if !errors.Is(err, client.ErrReplaced) {
					t.Fatalf("beside %d others: got %v, want %v", others, err, client.ErrReplaced)
				}
			}
		})
	}
}
