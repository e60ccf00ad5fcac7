package client_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api/mux"
)

// tallied is a transport that counts its requests.
type tallied struct {
	*http.Transport
	buffers            bool          // like a proxy that cannot carry a stream
	delay, streamDelay time.Duration // of each request, and of each piece of a stream
	slowPieces         atomic.Int32  // how many more pieces have that delay
	streams, requests  atomic.Int32
}

func (t *tallied) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path != "/stream" {
		time.Sleep(t.delay)
		if r.Method != http.MethodHead {
			t.requests.Add(1)
		}
	} else if t.streams.Add(1); t.buffers {
		_, _ = io.ReadAll(r.Body)
		return nil, r.Context().Err()
	} else {
		r = r.Clone(r.Context())
		r.Body = heldBody{r.Body, t}
	}
	return t.Transport.RoundTrip(r)
}

type heldBody struct {
	io.ReadCloser
	by *tallied
}

func (b heldBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err == nil && b.by.slowPieces.Add(-1) >= 0 {
		time.Sleep(b.by.streamDelay)
	}
	return n, err
}

// embedding is the transport of an embedded node.
type embedding struct {
	*tallied
	reads atomic.Int32
}

func (*embedding) URL() string { return "http://localhost" }

func (t *embedding) Read(context.Context, *mux.Operation) *mux.Result {
	t.reads.Add(1)
	return &mux.Result{Status: http.StatusOK}
}

// withNode runs f in virtual time, with a node and a client whose transport comes from wrap.
func withNode(t *testing.T, wrap func(*tallied) http.RoundTripper, f func(*testing.T, *client.Client, *node, *tallied)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n, p := &node{streams: true, seen: map[string]bool{}}, &pipes{accept: make(chan net.Conn)}
		s, transport := &http.Server{Handler: n}, &tallied{Transport: &http.Transport{DialContext: p.dial}}
		go func() { _ = s.Serve(p) }()
		c, err := client.New([]string{"http://localhost"}, client.Options{Transport: wrap(transport)})
		if err != nil {
			t.Fatal(err)
		}
		f(t, c, n, transport)
		c.Close()
		synctest.Wait()
		transport.CloseIdleConnections()
		close(p.accept)
		_ = s.Close()
		time.Sleep(time.Second) // net/http lingers after a request whose body was cut off
	})
}

func TestRecurringCallsUseAStream(t *testing.T) {
	put := func(size int) func(context.Context, *client.Client) error {
		return func(ctx context.Context, c *client.Client) error {
			_, err := c.Put(ctx, "k", make([]byte, size))
			return err
		}
	}
	get := func(ctx context.Context, c *client.Client) error {
		_, err := c.Get(ctx, "k")
		return err
	}
	getLarge := func(ctx context.Context, c *client.Client) error {
		_, err := c.Get(ctx, "large")
		return err
	}
	list := func(ctx context.Context, c *client.Client) (err error) {
		for _, err = range c.List(ctx, client.Prefix("")) {
			break
		}
		return err
	}
	type counts struct{ requests, streams, sessions int }
	for name, test := range map[string]struct {
		call    func(context.Context, *client.Client) error
		calls   int
		pause   time.Duration
		buffers bool
		want    counts
	}{
		"a command":            {call: put(1), calls: 15, pause: time.Second, want: counts{15, 0, 0}},
		"a few more writes":    {call: put(1), calls: 18, pause: time.Second, want: counts{16, 1, 0}},
		"steady writes":        {call: put(1), calls: 100, pause: time.Second, want: counts{16, 1, 1}},
		"steady reads":         {call: get, calls: 100, pause: 20 * time.Second, want: counts{16, 1, 0}},
		"rare reads":           {call: get, calls: 100, pause: 2 * time.Minute, want: counts{100, 0, 0}},
		"large writes":         {call: put(5 << 10), calls: 20, pause: time.Second, want: counts{20, 0, 0}},
		"large values":         {call: getLarge, calls: 100, pause: time.Second, want: counts{100, 0, 0}},
		"listings":             {call: list, calls: 100, pause: time.Second, want: counts{100, 0, 0}},
		"a proxy that buffers": {call: get, calls: 60, pause: time.Second, buffers: true, want: counts{60, 1, 0}},
		"closed while opening": {call: get, calls: 16, pause: time.Millisecond, buffers: true, want: counts{16, 1, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(c *tallied) http.RoundTripper { return c }, func(t *testing.T, c *client.Client, n *node, sent *tallied) {
				sent.buffers = test.buffers
				for range test.calls {
					began := time.Now()
					if err := test.call(t.Context(), c); err != nil || time.Since(began) > 0 {
						t.Fatalf("got %v after %v, want success at once", err, time.Since(began))
					}
					time.Sleep(test.pause)
				}
				n.mu.Lock()
				got := counts{int(sent.requests.Load()), int(sent.streams.Load()), n.sessions}
				n.mu.Unlock()
				if got != test.want {
					t.Errorf("got %+v, want %+v", got, test.want)
				}
				if err := list(t.Context(), c); err != nil || int(sent.requests.Load()) != got.requests+1 {
					t.Errorf("a listing has not had a request of its own: %v", err)
				}
			})
		})
	}
}

func TestEmbeddedClientAlwaysUsesItsStream(t *testing.T) {
	local := new(embedding)
	wrap := func(c *tallied) http.RoundTripper {
		local.tallied = c
		return local
	}
	withNode(t, wrap, func(t *testing.T, c *client.Client, n *node, sent *tallied) {
		for i := range 3 {
			n.starting.Store(i == 0)
			began := time.Now()
			if _, err := c.Put(t.Context(), "k", make([]byte, 100<<10)); err != nil || time.Since(began) > 0 {
				t.Fatalf("got %v after %v, want success at once", err, time.Since(began))
			}
			if i > 0 {
				time.Sleep(time.Hour)
			}
		}
		if _, err := c.Get(t.Context(), "k"); err != nil || sent.requests.Load() != 1 || n.streamed != 2 || local.reads.Load() != 1 {
			t.Errorf("got %v, %d requests, %d operations and %d direct reads, want 1, 2 and 1", err, sent.requests.Load(), n.streamed, local.reads.Load())
		}
	})
}

func TestStreamIsOpenedSoonAfterItsNodeHasStarted(t *testing.T) {
	withNode(t, func(c *tallied) http.RoundTripper { return c }, func(t *testing.T, c *client.Client, n *node, sent *tallied) {
		for i := range 100 {
			n.starting.Store(i < 20)
			if _, err := c.Get(t.Context(), "k"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
		}
		if got := sent.requests.Load(); got != 32 {
			t.Errorf("%d calls had a request of their own, want 32", got)
		}
	})
}

func TestStreamThatAProxyDelaysIsNotUsed(t *testing.T) {
	const slow = 400 * time.Millisecond
	for name, test := range map[string]struct {
		delay  time.Duration
		pieces int32
		used   bool
	}{
		"HAProxy":        {0, 1000, false},
		"a distant node": {slow, 1000, true},
		"a busy machine": {0, 2, true},
	} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(c *tallied) http.RoundTripper { return c }, func(t *testing.T, c *client.Client, _ *node, sent *tallied) {
				sent.delay, sent.streamDelay = test.delay, slow
				sent.slowPieces.Store(test.pieces)
				for range 40 {
					began := time.Now()
					if _, err := c.Get(t.Context(), "k"); err != nil || time.Since(began) > test.delay {
						t.Fatalf("got %v after %v, want success after %v", err, time.Since(began), test.delay)
					}
					time.Sleep(time.Second)
				}
				if used := sent.requests.Load() < 40; used != test.used {
					t.Errorf("the stream was used: %t, want %t", used, test.used)
				}
			})
		})
	}
}

// On a thin link, the response to another call could delay a renewal for longer than its lease lasts.
func TestRenewalsShareTheStreamOnlyWithEachOther(t *testing.T) {
	withNode(t, func(c *tallied) http.RoundTripper { return c }, func(t *testing.T, c *client.Client, n *node, sent *tallied) {
		for range 3 {
			l, err := c.GrantLease(t.Context(), 3*time.Second)
			if err != nil {
				t.Fatal(err)
			}
			defer l.Detach()
		}
		time.Sleep(time.Minute)
		before := sent.requests.Load()
		if time.Sleep(time.Minute); sent.requests.Load() != before {
			t.Errorf("%d steady renewals had a request of their own, want none", sent.requests.Load()-before)
		}
		n.stuck.Store(true)
		_, _ = c.Get(t.Context(), "k", client.Stale(0))
		if sent.requests.Load() < before+3 {
			t.Errorf("%d renewals had a request of their own beside another call, want 3 or more", sent.requests.Load()-before)
		}
	})
}
