package archive

import (
	"context"
	"io"
	"slices"
	"sync"
	"testing"
	"time"
)

// A crashingStore records the contents of a store after each change, as a crash would leave them.
type crashingStore struct {
	*memoryStore
	changing sync.Mutex
	states   []*memoryStore
}

func (s *crashingStore) change(do func() error) error {
	s.changing.Lock()
	defer s.changing.Unlock()
	err := do()
	s.states = append(s.states, s.clone())
	return err
}

func (s *crashingStore) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	return s.change(func() error { return s.memoryStore.Put(ctx, name, r, size) })
}

func (s *crashingStore) Delete(ctx context.Context, name string) error {
	return s.change(func() error { return s.memoryStore.Delete(ctx, name) })
}

// wantListedMoments checks that an archive restores each moment that its ranges promise.
func wantListedMoments(t *testing.T, a *Archive, c *fakeCluster) {
	t.Helper()
	for i, at := range c.times {
		if slices.ContainsFunc(a.Ranges(), func(r Range) bool { return !at.Before(r.From) && !at.After(r.To) }) {
			wantState(t, a, Target{Time: at}, c, i+1)
		}
	}
}

// Wherever a prune stops, the archive has one range without holes, and no loss is reported.
func TestPruningCanStopAfterEachStep(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, whole *memoryStore) {
		for range 3 {
			archiveWrites(t, c, whole, Options{}, 3)
			time.Sleep(2 * day)
		}
		archiveWrites(t, c, whole, Options{}, 3)
		plan, s := whole.open().PlanPruning("ONE", time.Now()), &crashingStore{memoryStore: whole}
		if len(plan.bases) < 2 || len(plan.rest) < 2 {
			t.Fatalf("the plan deletes %q and %q, want several bases and segments", plan.bases, plan.rest)
		}
		plan.store = s
		must(0, plan.Apply(t.Context()))
		for i, state := range s.states {
			a := state.open()
			if ranges := a.Ranges(); len(ranges) != 1 {
				t.Fatalf("after step %d: got the ranges %+v, want one", i+1, ranges)
			}
			wantListedMoments(t, a, c)
			wantState(t, a, Target{}, c, len(c.log))
			wantLoss(t, c, state, false)
		}
	})
}

// Wherever the archiver stops, the archive restores what it lists, and the next archiver completes it.
func TestArchiverCanStopAfterEachStep(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, whole *memoryStore) {
		s := &crashingStore{memoryStore: whole}
		for range 2 {
			archiveWrites(t, c, s, Options{}, 3)
			time.Sleep(2 * day)
		}
		for _, state := range s.states {
			wantListedMoments(t, state.open(), c)
			next := c.copyAt(len(c.log))
			archiveWrites(t, next, state, Options{}, 1)
			wantState(t, state.open(), Target{}, next, len(next.log))
		}
	})
}
