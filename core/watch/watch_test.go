package watch

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/feedtest"
)

// firstChange is a [Delivery] that stops at the first change.
type firstChange struct {
	*Watch
	progress []uint64 // the revisions that were reported before it
	revision uint64
}

func (d *firstChange) Changes(after fsm.Position) (fsm.Position, bool, error) {
	at, err := d.Read(after, func(e fsm.Event) bool {
		d.revision = e.ModRevision
		return true
	})
	return at, d.revision == 0, err
}

func (d *firstChange) Quiet(revision uint64) (bool, error) {
	d.progress = append(d.progress, revision)
	return len(d.progress) < 1000, nil
}

// followDuring follows the key k from a revision on, with a progress report every millisecond, and calls
// change once the watch waits.
func followDuring(t *testing.T, h *Hub, after uint64, change func()) (*firstChange, error) {
	t.Helper()
	w, err := h.Join(fsm.Single("k"), &fsm.Position{Revision: after})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Leave()
	d, done := &firstChange{Watch: w}, make(chan error)
	go func() { done <- w.Follow(t.Context(), d, time.Millisecond) }()
	synctest.Wait()
	change()
	return d, <-done
}

func TestProgressDoesNotPassUndeliveredChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := feedtest.New()
		h := NewHub(n, Limits{Watches: 2})
		defer newGroupReader(t, h, 1, fsm.Single("slow")).leave()
		d, err := followDuring(t, h, 0, func() {
			n.Put(t, "slow") // its watch does not read, so others wait for turnTimeout
			synctest.Wait()
			n.Put(t, "k")
		})
		if got := slices.Compact(d.progress); err != nil || d.revision != 2 || !slices.Equal(got, []uint64{1}) {
			t.Errorf("got progress %v, then revision %d, %v; want [1], then 2", got, d.revision, err)
		}
	})
}

// A client may resume at a node that lacks the changes that it has already received.
func TestWatchAheadOfNodeDoesNotGoBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := feedtest.New()
		d, err := followDuring(t, NewHub(n, Limits{Watches: 1}), 2, func() {
			for range 3 {
				time.Sleep(10 * time.Millisecond)
				n.Put(t, "k")
			}
		})
		if got := slices.Compact(d.progress); err != nil || d.revision != 3 || !slices.Equal(got, []uint64{2}) {
			t.Errorf("got progress %v, then revision %d, %v; want [2], then 3", got, d.revision, err)
		}
	})
}
