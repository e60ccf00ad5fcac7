package node

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// A busyLog answers entries one at a time. Each takes a time proportional to its size, plus the
// latency of a distant quorum.
type busyLog struct {
	perEntry time.Duration // for a full entry
	most     int           // commands per entry
	distance time.Duration

	mu   sync.Mutex
	free time.Time
}

func (l *busyLog) apply(data []byte) raft.ApplyFuture {
	commands, err := command.Decode(data)
	part := max(float64(len(commands))/float64(l.most), float64(len(data))/maxEntryBytes)
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); l.free.Before(now) {
		l.free = now
	}
	l.free = l.free.Add(time.Duration(part * float64(l.perEntry)))
	return fakeFuture{at: l.free.Add(l.distance), results: make([]fsm.Result, len(commands)), err: err}
}

// hang makes l answer nothing for the given time.
func (l *busyLog) hang(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.free = time.Now().Add(d)
}

// offer proposes writes at a fixed rate, unless they are rejected, and returns the latencies of the
// accepted ones.
func offer(t *testing.T, b *batcher, key string, writes int, every time.Duration, size int) (took []time.Duration) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	for range writes {
		time.Sleep(every)
		wg.Go(func() {
			began := time.Now()
			c := put(key, size)
			if b.sheds([]*pb.Command{c}) {
				return
			}
			if _, err := b.propose(t.Context(), c); err != nil {
				t.Error(err)
			}
			mu.Lock()
			defer mu.Unlock()
			took = append(took, time.Since(began))
		})
	}
	wg.Wait()
	return took
}

// Under any overload, a node works at full capacity and answers accepted writes within a second
// plus the quorum's latency.
func TestOverload(t *testing.T) {
	for _, tt := range []struct {
		name               string
		size, most         int
		perEntry, distance time.Duration
	}{
		{"small values", 10, 100, 50 * time.Millisecond, 0},
		{"an entry a write", 10, 1, 2 * time.Millisecond, 0},
		{"a distant quorum", 10, 100, 50 * time.Millisecond, 200 * time.Millisecond},
		{"large values", 100 << 10, maxEntryCommands, 40 * time.Millisecond, 0},
		{"very large values", 1 << 20, maxEntryCommands, 50 * time.Millisecond, 0},
	} {
		for _, times := range []int{2, 5} {
			t.Run(fmt.Sprintf("%s, %d times the capacity", tt.name, times), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					log := &busyLog{perEntry: tt.perEntry, most: tt.most, distance: tt.distance}
					b := newBatcher(log.apply, tt.most, oldest(), new(atomic.Int32))
					defer closeBatcher(t, b)
					const lasting = 3 * time.Second
					each := time.Duration(b.fraction(1, tt.size) * float64(tt.perEntry))
					took := offer(t, b, "key", int(lasting/each)*times, each/time.Duration(times), tt.size)
					if longest := slices.Max(took) - tt.distance; longest > time.Second {
						t.Errorf("a write took %v", longest)
					}
					if able := int(lasting / each); len(took) < able*95/100 {
						t.Errorf("%d writes were accepted, of %d possible", len(took), able)
					}
				})
			})
		}
	}
}

// Without overload nothing is rejected: neither a burst after slow writes, nor writes during a
// brief disk stall.
func TestNoOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &busyLog{perEntry: 5 * time.Millisecond, most: maxEntryCommands, distance: 100 * time.Millisecond}
		b := newBatcher(log.apply, log.most, oldest(), new(atomic.Int32))
		defer closeBatcher(t, b)
		all := func(what string, writes int, every time.Duration) {
			t.Helper()
			if got := len(offer(t, b, "key", writes, every, 10)); got != writes {
				t.Errorf("%s: %d of %d writes were accepted", what, got, writes)
			}
		}
		all("the first ones", 10, 70*time.Millisecond)
		all("a burst soon after the start", 5000, 0)
		all("now and then", 100, 70*time.Millisecond)
		all("a burst", 5000, 0)
		log.hang(2 * time.Second)
		all("a disk that hangs", 2500, time.Millisecond)
		all("afterwards", 2500, time.Millisecond)
	})
}

// A brief pause of the machine makes answers few and late, which says nothing about its capacity.
func TestBriefPauseIsNotOverload(t *testing.T) {
	b, now := &batcher{backlog: 0.5}, time.Now()
	for range 3 {
		now = now.Add(300 * time.Millisecond)
		b.pace.answered(0.01, 400*time.Millisecond, now)
	}
	if b.sheds([]*pb.Command{put("key", 1)}) {
		t.Error("half an entry is too much")
	}
	if b.backlog = 5; !b.sheds([]*pb.Command{put("key", 1)}) {
		t.Error("five entries are not too much where a part of one takes a third of a second")
	}
}

// An overloaded node refuses writes, and keeps leases and the cluster going.
func TestOverloadShedsOnlyWrites(t *testing.T) {
	for c, want := range map[*pb.Command]bool{
		put("key", 1):                      true,
		command.Txn(nil, nil, nil):         true,
		command.KeepLease(1):               false,
		command.RevokeLease(1, 1):          false,
		command.Noop():                     false,
		command.RemoveMember("a", 0, true): false,
	} {
		if sheddable(c) != want {
			t.Errorf("%v can wait: %v, want %v", c, !want, want)
		}
	}
}
