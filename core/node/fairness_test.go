package node

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/internal/inorder"
	"github.com/forkbikash/keyval/core/kubernetes"
)

func p99(took []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(took))[len(took)*99/100]
}

// While one prefix sends five times the capacity, no write to another is shed, those writes wait little,
// and the cluster still works at its capacity.
func TestFloodPaysForItself(t *testing.T) {
	for _, tt := range []struct {
		name               string
		size, most         int
		perEntry, distance time.Duration
	}{
		{"small values", 10, 100, 50 * time.Millisecond, 0},
		{"a distant quorum", 10, 100, 50 * time.Millisecond, 50 * time.Millisecond},
		{"large values", 100 << 10, maxEntryCommands, 100 * time.Millisecond, 0},
		{"a thin link", 10 << 10, maxEntryCommands, 500 * time.Millisecond, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log := &busyLog{perEntry: tt.perEntry, most: tt.most, distance: tt.distance}
				b := newBatcher(log.apply, tt.most, oldest(), new(atomic.Int32))
				defer closeBatcher(t, b)
				const lasting, others = 10 * time.Second, 500
				var light [2][]time.Duration
				var writing sync.WaitGroup
				for i, key := range []string{kubernetes.LeasePrefix + "node", "/registry/pods/default/web"} {
					writing.Go(func() { light[i] = offer(t, b, key, others, lasting/others, 10) })
				}
				each := time.Duration(b.fraction(1, tt.size) * float64(tt.perEntry))
				able := int(lasting / each)
				flood := offer(t, b, "/registry/example.com/reports/r", 5*able, each/5, tt.size)
				writing.Wait()
				for _, took := range light {
					// What was queued before the flood was noticed cannot be overtaken.
					if settled := took[len(took)/4:]; len(took) != others || p99(settled) > p99(flood)/4 {
						t.Errorf("%d of %d other writes were accepted, with a p99 of %v; the flood's is %v", len(took), others, p99(settled), p99(flood))
					}
				}
				if len(flood) < able*85/100 || len(flood) > 2*able {
					t.Errorf("%d writes of the flood were accepted, of %d possible", len(flood), able)
				}
			})
		})
	}
}

// An ordered write is reported as queued before its commit, and does not take the express lane.
func TestOrderedWriteOvertakesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &busyLog{perEntry: 50 * time.Millisecond, most: 100}
		b := newBatcher(log.apply, log.most, oldest(), new(atomic.Int32))
		defer closeBatcher(t, b)
		var writing sync.WaitGroup
		defer writing.Wait()
		writing.Go(func() { offer(t, b, "other/k", 100, 20*time.Millisecond, 10) })
		writing.Go(func() { offer(t, b, "flood/k", 20000, 100*time.Microsecond, 10) })
		time.Sleep(1500 * time.Millisecond)
		var queued, ordered, ordinary time.Time
		put := command.Write(command.Put([]byte("light/k"), nil))
		var both sync.WaitGroup
		both.Go(func() {
			_, _ = b.propose(inorder.NewContext(t.Context(), func() { queued = time.Now() }), put)
			ordered = time.Now()
		})
		both.Go(func() {
			time.Sleep(2 * log.perEntry)
			_, _ = b.propose(t.Context(), put)
			ordinary = time.Now()
		})
		if both.Wait(); queued.IsZero() || !queued.Before(ordered) || !ordinary.Before(ordered) {
			t.Errorf("it was queued at %v and answered at %v, and a later express write at %v", queued, ordered, ordinary)
		}
	})
}

// When all disks get slow, larger entries keep up with the writes of two prefixes.
func TestFairnessOnSlowDisks(t *testing.T) {
	for _, delay := range []time.Duration{100 * time.Millisecond, 700 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			log := &busyLog{perEntry: time.Millisecond, most: 20}
			b := newBatcher(log.apply, log.most, oldest(), new(atomic.Int32))
			defer closeBatcher(t, b)
			offer(t, b, "a/k", 10, time.Millisecond, 10)
			log.distance = delay
			var writing sync.WaitGroup
			defer writing.Wait()
			every := delay / 20 // each prefix fills an entry during a sync
			for _, key := range []string{"a/k", "b/k"} {
				writing.Go(func() {
					const writes = 3000
					if took := offer(t, b, key, writes, every, 10); len(took) < writes*3/4 || p99(took[len(took)/2:]) > 2*delay {
						t.Errorf("with syncs of %v, %d of %d writes were accepted, in the end with a p99 of %v", delay, len(took), writes, p99(took[len(took)/2:]))
					}
				})
			}
		})
	}
}

// A flood that is spread over many prefixes is shed too, and Kubernetes' leases still get through.
func TestFloodOfManyPrefixes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &busyLog{perEntry: 50 * time.Millisecond, most: 100}
		b := newBatcher(log.apply, log.most, oldest(), new(atomic.Int32))
		defer closeBatcher(t, b)
		var writing sync.WaitGroup
		defer writing.Wait()
		for i := range 200 { // five times the capacity
			writing.Go(func() {
				time.Sleep(time.Duration(i) * 100 * time.Microsecond)
				if took := offer(t, b, fmt.Sprintf("job%d/k", i), 150, 20*time.Millisecond, 10); slices.Max(append(took, 0)) > 3*time.Second {
					t.Errorf("a write took %v", slices.Max(took))
				}
			})
		}
		if took := offer(t, b, kubernetes.LeasePrefix+"node", 150, 20*time.Millisecond, 10); len(took) != 150 || p99(took) > maxBacklogWait/2 {
			t.Errorf("%d of 150 leases were renewed, with a p99 of %v", len(took), p99(took))
		}
	})
}
