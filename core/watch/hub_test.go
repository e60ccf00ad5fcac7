package watch

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/feedtest"
)

// collector collects a watch's events up to the last revision.
type collector struct {
	*Watch
	got   []fsm.Event
	last  uint64
	limit int
}

func (c *collector) Changes(after fsm.Position) (fsm.Position, bool, error) {
	events, at, err := c.hub.feed.Events(c.keys, after, c.limit)
	c.got = append(c.got, events...)
	return at, at.Revision < c.last || at.N > 0, err
}

func (c *collector) Quiet(uint64) (bool, error) { return true, nil }

// Watches that join, read at their own pace and leave during writes get every change in their
// range, in order and once.
func TestWatchesAmongWriters(t *testing.T) {
	t.Parallel()
	n := feedtest.New()
	h := NewHub(n, Limits{Watches: 1000})
	const writes = 500
	ranges := []fsm.Range{{}, fsm.Prefix("a"), fsm.Single("b1"), fsm.Single("a3"), {From: "a5", To: "b5"}, fsm.Single("never")}
	var watching sync.WaitGroup
	for i := range 4 * len(ranges) {
		keys := ranges[i%len(ranges)]
		watching.Go(func() {
			w, err := h.Join(keys, &fsm.Position{})
			if err != nil {
				t.Error(err)
				return
			}
			defer w.Leave()
			c := &collector{Watch: w, last: writes, limit: 1 + i}
			if err := w.Follow(t.Context(), c, time.Millisecond); err != nil {
				t.Errorf("%+v: %v", keys, err)
			}
			want, _, err := n.Events(keys, fsm.Position{}, 10*writes)
			if err != nil || !slices.EqualFunc(c.got, want, func(a, b fsm.Event) bool { return a.Key == b.Key && a.ModRevision == b.ModRevision }) {
				t.Errorf("%+v: got %d events, want %d, %v", keys, len(c.got), len(want), err)
			}
		})
	}
	r := rand.New(rand.NewPCG(1, 2))
	for range writes - 1 {
		keys := make([]string, 1+r.IntN(3))
		for i := range keys {
			keys[i] = fmt.Sprintf("%c%d", "ab"[r.IntN(2)], 3*r.IntN(4)+i)
		}
		n.Put(t, keys...)
	}
	n.Put(t, "never", "a3", "a7", "b1")
	watching.Wait()
	if h.count != 0 || h.topics != nil || len(h.active) != 0 {
		t.Errorf("%d watches are left, %d of them active, and the topics %v", h.count, len(h.active), h.topics)
	}
}

// A watch ends if the state is replaced by an older one, instead of looping in search of changes
// that the hub has seen.
func TestStateRolledBack(t *testing.T) {
	n := feedtest.New()
	n.Put(t, "a")
	h := NewHub(n, Limits{Watches: 2})
	first, err := h.Join(fsm.Range{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer first.Leave()
	n.Replace(fsm.New())
	w, err := h.Join(fsm.Range{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Leave()
	if err := w.Follow(t.Context(), &collector{Watch: w, last: 9, limit: 9}, time.Hour); !errors.Is(err, fsm.ErrFutureRevision) {
		t.Errorf("got %v, want %v", err, fsm.ErrFutureRevision)
	}
}
