package watch

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/feedtest"
)

// groupReader follows the watches of a group, and records what each has read.
type groupReader struct {
	*Group
	limit int
	got   map[*Watch][]fsm.Event
}

func newGroupReader(t *testing.T, h *Hub, limit int, ranges ...fsm.Range) *groupReader {
	t.Helper()
	r := &groupReader{h.NewGroup(), limit, map[*Watch][]fsm.Event{}}
	for _, keys := range ranges {
		w, err := r.Join(keys, &fsm.Position{})
		if err != nil {
			t.Fatal(err)
		}
		r.got[w] = nil
		r.read(t, w)
	}
	return r
}

func (r *groupReader) read(t *testing.T, w *Watch) {
	t.Helper()
	for w.Behind() {
		events, at, err := r.hub.feed.Events(w.keys, w.At(), r.limit)
		if err == nil {
			err = w.Advance(at)
		}
		if err != nil {
			t.Fatal(err)
		}
		r.got[w] = append(r.got[w], events...)
	}
	w.Await()
}

func (r *groupReader) leave() {
	for w := range r.got {
		w.Leave()
	}
}

// The watches of a group get every change in their ranges, in order and once, whether the group
// waits for its turn or catches up. None misses anything up to the revision that CatchUp returns.
func TestGroupsAmongWriters(t *testing.T) {
	t.Parallel()
	n := feedtest.New()
	h := NewHub(n, Limits{Watches: 1000})
	const writes = 500
	ranges := []fsm.Range{{}, fsm.Prefix("a"), fsm.Single("b1"), fsm.Single("a3"), {From: "a5", To: "b5"}, fsm.Single("never")}
	var watching sync.WaitGroup
	for i := range 20 {
		r := newGroupReader(t, h, 1+i, ranges...)
		watching.Go(func() {
			defer r.leave()
			for seen := uint64(0); seen < writes; {
				var due []*Watch
				if i%2 == 0 {
					due, seen = r.CatchUp()
				} else {
					<-r.Turn()
					due, seen = r.Due(), n.Revision()
				}
				for _, w := range due {
					r.read(t, w)
				}
			}
			for due, _ := r.CatchUp(); len(due) > 0; due, _ = r.CatchUp() {
				for _, w := range due {
					r.read(t, w)
				}
			}
			for w, got := range r.got {
				want, _, err := n.Events(w.keys, fsm.Position{}, 10*writes)
				if err != nil || !slices.EqualFunc(got, want, func(a, b fsm.Event) bool { return a.Key == b.Key && a.ModRevision == b.ModRevision }) {
					t.Errorf("%+v: got %d events, want %d, %v", w.keys, len(got), len(want), err)
				}
			}
		})
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range writes {
		keys := make([]string, 1+random.IntN(3))
		for i := range keys {
			keys[i] = fmt.Sprintf("%c%d", "ab"[random.IntN(2)], 3*random.IntN(4)+i)
		}
		n.Put(t, keys...)
	}
	watching.Wait()
	if h.count != 0 || h.topics != nil || len(h.active) != 0 {
		t.Errorf("%d watches are left, %d of them active, and the topics %v", h.count, len(h.active), h.topics)
	}
}

// CatchUp finds the watches that have something to read. The others have nothing up to its
// revision.
func TestCatchUp(t *testing.T) {
	n := feedtest.New()
	h := NewHub(n, Limits{Watches: 10})
	r := newGroupReader(t, h, 10, fsm.Single("a"), fsm.Single("b"))
	defer r.leave()
	if due, at := r.CatchUp(); len(due) != 0 || at != 0 {
		t.Errorf("before a change: got %d watches at revision %d", len(due), at)
	}
	n.Put(t, "c")
	n.Put(t, "b")
	n.Put(t, "c")
	due, at := r.CatchUp()
	if len(due) != 1 || due[0].keys != fsm.Single("b") || at != 3 {
		t.Fatalf("got %d watches at revision %d, want that of b at 3", len(due), at)
	}
	if got := due[0].At(); got != (fsm.Position{Revision: 1}) {
		t.Errorf("the watch is at %+v, want it in front of the change", got)
	}
	if again, _ := r.CatchUp(); len(again) != 0 {
		t.Errorf("%d watches are due that have not read yet", len(again))
	}
	if r.read(t, due[0]); len(r.got[due[0]]) != 1 {
		t.Errorf("got %d events, want 1", len(r.got[due[0]]))
	}
	if empty := h.NewGroup(); empty.Due() != nil {
		t.Error("a group without watches has some that are due")
	}
}

// A client that reads nothing for a long time costs no memory, however much the others read.
func TestStuckGroupHoldsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := feedtest.New()
		h := NewHub(n, Limits{Watches: 10})
		stuck, waiting, busy := newGroupReader(t, h, 10, fsm.Single("k")), newGroupReader(t, h, 10, fsm.Single("k")), newGroupReader(t, h, 10, fsm.Single("k"))
		defer stuck.leave()
		defer waiting.leave()
		defer busy.leave()
		n.Put(t, "k")
		held, _ := stuck.CatchUp() // and never read
		for range 100 {
			n.Put(t, "k")
			due, _ := busy.CatchUp()
			for _, w := range due {
				busy.read(t, w)
			}
		}
		var asleep *Watch
		for asleep = range waiting.got {
		}
		for name, l := range map[string]*quietPeriod{"that has something to read": held[0].next, "that was not asked": asleep.waits} {
			length := 0
			for ; l != nil; l = l.next {
				length++
			}
			if length > 3 {
				t.Errorf("a watch %s holds %d quiet periods", name, length)
			}
		}
	})
}

// load counts the deliveries in flight, each of which takes 1 ms.
type load struct {
	mu             sync.Mutex
	now, most, all int
	busy           time.Duration // time with any delivery in flight
	since          time.Time
}

func (l *load) add(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.now > 0 {
		l.busy += time.Since(l.since)
	}
	l.since = time.Now()
	l.now += n
	l.most, l.all = max(l.most, l.now), l.all+max(n, 0)
}

type loadDelivery struct {
	*load
	*Watch
	takes time.Duration
}

func (d loadDelivery) Changes(after fsm.Position) (fsm.Position, bool, error) {
	_, at, err := d.hub.feed.Events(d.keys, after, 0)
	d.add(1)
	time.Sleep(d.takes)
	d.add(-1)
	return at, true, err
}

func (d loadDelivery) Quiet(uint64) (bool, error) { return true, nil }

// However many watches there are, few deliver at a time, and during writes the node gets at least
// as much time for other work. A slow client delays no other.
func TestDeliveriesDoNotStarveWrites(t *testing.T) {
	for _, slow := range []int{0, 3} {
		t.Run(fmt.Sprint("slow=", slow), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const watches, writes = 1000, 2000
				n, sum, stuck := feedtest.New(), &load{}, &load{}
				h := NewHub(n, Limits{Watches: 2 * watches})
				ctx, cancel := context.WithCancel(t.Context())
				var watching sync.WaitGroup
				for i := range watches + slow {
					w, err := h.Join(fsm.Prefix("k"), nil)
					if err != nil {
						t.Fatal(err)
					}
					d := loadDelivery{sum, w, time.Millisecond}
					if i >= watches {
						d.load, d.takes = stuck, time.Hour
					}
					watching.Go(func() {
						defer w.Leave()
						if err := w.Follow(ctx, d, time.Hour); !errors.Is(err, context.Canceled) {
							t.Error(err)
						}
					})
				}
				synctest.Wait()
				began := time.Now()
				for range writes {
					n.Put(t, "k")
					time.Sleep(time.Millisecond)
				}
				if sum.most > maxConcurrentTurns || sum.all < watches {
					t.Errorf("%d deliveries, up to %d at a time, want at least %d and at most %d at a time", sum.all, sum.most, watches, maxConcurrentTurns)
				}
				if took := time.Since(began); sum.busy > took*6/10 {
					t.Errorf("deliveries took %v of %v", sum.busy, took)
				}
				cancel()
				watching.Wait()
			})
		})
	}
}

func TestPacedGroupPausesForWrites(t *testing.T) {
	for _, tc := range []struct {
		name    string
		paced   bool
		watches int
		gap     time.Duration // between writes
		pauses  bool
	}{
		{"many watches", true, 2 * maxConcurrentTurns, maxWork / 2, true},
		{"few watches", true, maxConcurrentTurns, maxWork / 2, false},
		{"not paced", false, 2 * maxConcurrentTurns, maxWork / 2, false},
		{"it keeps up", true, 2 * maxConcurrentTurns, 2 * maxWork, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := feedtest.New()
				r := newGroupReader(t, NewHub(n, Limits{Watches: 100}), chunkEvents, slices.Repeat([]fsm.Range{{}}, tc.watches)...)
				defer r.leave()
				if tc.paced {
					r.Pace()
				}
				const writes = 100
				var writer sync.WaitGroup
				defer writer.Wait()
				writer.Go(func() {
					for range writes {
						n.Put(t, "k")
						time.Sleep(tc.gap)
					}
				})
				var longest time.Duration
				for seen := uint64(0); seen < writes; {
					began := time.Now()
					<-r.Turn()
					longest = max(longest, time.Since(began))
					due := r.Due()
					time.Sleep(maxWork)
					for _, w := range due {
						r.read(t, w)
						seen = w.At().Revision
					}
				}
				if pauses := longest >= restFactor*maxWork; pauses != tc.pauses {
					t.Errorf("the longest wait for a turn was %v; want a pause: %v", longest, tc.pauses)
				}
			})
		})
	}
}
