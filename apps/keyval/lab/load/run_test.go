package load

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// fake is a store whose write latency and failures over time are given by took and fails.
type fake struct {
	began time.Time
	took  func(at time.Duration) time.Duration
	fails func(at time.Duration) error

	mu   sync.Mutex
	keys map[string]int
	gets atomic.Int64
}

func newFake() *fake {
	return &fake{
		began: time.Now(),
		took:  func(time.Duration) time.Duration { return time.Millisecond },
		fails: func(time.Duration) error { return nil },
		keys:  make(map[string]int),
	}
}

func (f *fake) clients(n int) []Conn {
	conns := make([]Conn, n)
	for i := range conns {
		conns[i] = f
	}
	return conns
}

func (f *fake) Put(_ context.Context, key string, value []byte) error {
	at := time.Since(f.began)
	if err := f.fails(at); err != nil {
		return err
	}
	time.Sleep(f.took(at))
	f.mu.Lock()
	defer f.mu.Unlock()
	f.keys[key] = len(value)
	return nil
}

func (f *fake) Get(context.Context, string) error {
	f.gets.Add(1)
	time.Sleep(time.Millisecond)
	return nil
}

func (f *fake) Close() error { return nil }

func near(t *testing.T, what string, got, want time.Duration) {
	t.Helper()
	if got < want*99/100 || got > want*101/100 {
		t.Errorf("%s is %v, want %v", what, got, want)
	}
}

// The store stalls for two seconds in the middle of ten. At a fixed rate, a fifth of the operations
// are due during the stall; a client that sends nothing while it waits sees only one.
func TestLatencyOfAPause(t *testing.T) {
	pause := func(at time.Duration) time.Duration {
		if from, to := 4*time.Second, 6*time.Second; at >= from && at < to {
			return to - at
		}
		return time.Millisecond
	}
	for _, c := range []struct {
		name     string
		rate     float64
		p50, p90 time.Duration
	}{
		{"as fast as it can", 0, time.Millisecond, time.Millisecond},
		{"at a rate", 100, time.Millisecond, time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake()
				f.took = pause
				seconds := 0
				r, err := Run(t.Context(), f.clients(1), Work{Duration: 10 * time.Second, Rate: c.rate, Keys: 10, ValueSize: 3},
					func(Second) { seconds++ })
				if err != nil {
					t.Fatal(err)
				}
				near(t, "p50", r.Writes.P50, c.p50)
				// While it catches up, a client needs 1 ms for an operation that is due every 10 ms. So
				// 200 operations wait between 2 s and 0, followed by a few more.
				if c.rate == 0 {
					near(t, "p90", r.Writes.P90, c.p90)
				} else if r.Writes.P90 < c.p90 {
					t.Errorf("p90 is %v, want at least %v", r.Writes.P90, c.p90)
				}
				near(t, "the longest", r.Writes.Max, 2*time.Second)
				near(t, "the silence", r.Silence, 2*time.Second)
				if seconds < 10 {
					t.Errorf("it told of %d seconds, want 10", seconds)
				}
				if want := c.rate; want > 0 && (r.Writes.PerSecond < want-1 || r.Writes.PerSecond > want+1) {
					t.Errorf("%.1f writes a second, want %.0f", r.Writes.PerSecond, want)
				}
			})
		})
	}
}

func TestFailuresAndReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		f.fails = func(at time.Duration) error {
			if at < time.Second {
				return errors.New("no leader")
			}
			return nil
		}
		r, err := Run(t.Context(), f.clients(20), Work{Duration: 5 * time.Second, ReadRatio: 0.5, Keys: 100, Prefix: "a-", ValueSize: 7}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if r.Failures["no leader"] == 0 || r.Failed() != r.Failures["no leader"] {
			t.Errorf("the failures are %v", r.Failures)
		}
		if r.Silence < time.Second || r.Silence > 1100*time.Millisecond {
			t.Errorf("the silence is %v, want a second", r.Silence)
		}
		if share := float64(r.Reads.Count) / float64(r.Reads.Count+r.Writes.Count); share < 0.45 || share > 0.65 {
			t.Errorf("%.2f of the answers are reads, want half, and some more for the failed writes", share)
		}
		if r.Reads.Count != f.gets.Load() {
			t.Errorf("%d reads in the result, the store served %d", r.Reads.Count, f.gets.Load())
		}
		for key, size := range f.keys {
			if len(key) != len("a-00000000") || size != 7 {
				t.Errorf("key %q has %d bytes", key, size)
			}
		}
	})
}

func TestFill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tries := atomic.Int64{}
		f := newFake()
		f.fails = func(time.Duration) error {
			if tries.Add(1)%10 == 0 {
				return errors.New("once")
			}
			return nil
		}
		w := Work{Duration: 1, Keys: 2500, Prefix: "k"}
		if err := Fill(t.Context(), f.clients(8), w, nil); err != nil {
			t.Fatal(err)
		}
		if len(f.keys) != w.Keys {
			t.Errorf("there are %d keys, want %d", len(f.keys), w.Keys)
		}
		broken := newFake()
		broken.fails = func(time.Duration) error { return errors.New("always") }
		if err := Fill(t.Context(), broken.clients(8), w, nil); err == nil || err.Error() != "always" {
			t.Errorf("a store that takes nothing: %v", err)
		}
	})
}
