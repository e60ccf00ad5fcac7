package node

import (
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/fsm"
)

// A quorumModel is a follower behind a pipeline. As in the transports, the pipeline takes two requests
// plus those that the follower can handle in a round trip, and entries that wait share a request.
type quorumModel struct{ trip, sync, perByte time.Duration }

// replicate answers entries until the channel is closed.
func (m quorumModel) replicate(entries <-chan modelEntry, b *batcher) {
	window, results := make(chan struct{}, 2+min(64, m.trip/m.sync)), make([]fsm.Result, maxEntryCommands)
	var free time.Time
	for first := range entries {
		window <- struct{}{}
		request, size := []modelEntry{first}, len(first.data)
		for range len(entries) {
			e := <-entries
			request, size = append(request, e), size+len(e.data)
		}
		free = later(free, time.Now()).Add(m.sync + time.Duration(size)*m.perByte)
		time.AfterFunc(time.Until(free)+m.trip, func() {
			<-window
			for _, e := range request {
				b.applied(0, e.data, results, nil)
				close(e.applied)
			}
		})
	}
}

type modelEntry struct {
	data    []byte
	applied chan struct{}
}

type modelResult struct {
	p50, p99 time.Duration
	entries  int
}

// run lets clients write in a loop. Unless spaced is set, the batcher does not learn the round trip.
func (m quorumModel) run(t *testing.T, spaced bool) (r modelResult) {
	const clients, warmUp, writes = 32, 25, 15
	synctest.Test(t, func(t *testing.T) {
		entries := make(chan modelEntry, maxEntriesInFlight)
		defer close(entries)
		b := newBatcher(func(data []byte) raft.ApplyFuture {
			e := modelEntry{data, make(chan struct{})}
			entries <- e
			r.entries++
			return hungFuture{end: e.applied}
		}, maxEntryCommands, oldest(), new(atomic.Int32))
		defer closeBatcher(t, b)
		go m.replicate(entries, b)
		if spaced {
			b.spacing.noteRoundTrip(m.trip)
		}
		took := make([]time.Duration, clients*writes)
		var wg sync.WaitGroup
		for c := range clients {
			wg.Go(func() {
				random := rand.New(rand.NewPCG(uint64(c), 0))
				for i := -warmUp; i < writes; i++ {
					time.Sleep(time.Duration(random.Int64N(int64(300 * time.Microsecond))))
					began := time.Now()
					if _, err := b.propose(t.Context(), put("k", 128)); err != nil {
						t.Error(err)
					}
					took[c*writes+max(i, 0)] = time.Since(began)
				}
			})
		}
		wg.Wait()
		slices.Sort(took)
		r.p50, r.p99 = took[len(took)/2], p99(took)
	})
	return r
}

func TestSpacing(t *testing.T) {
	const us, ms = time.Microsecond, time.Millisecond
	for _, tt := range []struct {
		name string
		quorumModel
		want float64 // the highest p99, relative to a round trip and a sync; 0 if spacing cannot help
	}{
		{"zones", quorumModel{2 * ms, 300 * us, 50}, 1.3},
		{"regions", quorumModel{20 * ms, 300 * us, 50}, 1.08},
		{"regions and fast disks", quorumModel{20 * ms, 20 * us, 0}, 1.04},
		{"regions and cloud disks", quorumModel{20 * ms, 900 * us, 50}, 1.1},
		{"zones and cloud disks", quorumModel{2 * ms, 900 * us, 50}, 1.5},
		{"one machine", quorumModel{100 * us, 300 * us, 50}, 0},
		{"zones and slow disks", quorumModel{2 * ms, 10 * ms, 50}, 0},
		{"regions and slow disks", quorumModel{20 * ms, 10 * ms, 50}, 0},
		{"a thin link", quorumModel{20 * ms, 300 * us, 8 * us}, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := tt.run(t, true)
			if tt.want == 0 {
				if want := tt.run(t, false); got.p50 > want.p50*21/20 || got.p99 > want.p99*21/20 || got.entries > want.entries*11/10 {
					t.Errorf("got %+v, want no worse than %+v without spacing", got, want)
				}
			} else if want := time.Duration(tt.want * float64(tt.trip+tt.sync)); got.p99 > want {
				t.Errorf("got a p99 of %v, want at most %v", got.p99, want)
			}
		})
	}
}

// distantPeers delays the requests to each member.
type distantPeers struct {
	raft.LoopbackTransport
	trips map[raft.ServerID]time.Duration
}

func (d distantPeers) AppendEntries(id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	time.Sleep(d.trips[id])
	return d.LoopbackTransport.AppendEntries(id, to, args, resp)
}

func TestSpacingFollowsNearestQuorum(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		trips := map[raft.ServerID]time.Duration{"n1": 2 * time.Millisecond, "n2": 20 * time.Millisecond}
		net.wrap = func(inner raft.LoopbackTransport) raft.Transport { return distantPeers{inner, trips} }
		nodes := net.cluster(3)
		trip := &nodes[0].batcher.spacing.trip
		net.await("the round trip to n1", func() bool { return trip.Load() == int64(trips["n1"]) })
		net.kill(nodes[1])
		net.await("the round trip to n2", func() bool { return trip.Load() == int64(trips["n2"]) })
		for _, id := range []string{"n1", "n2"} {
			if err := nodes[0].Remove(t.Context(), id, true); err != nil {
				t.Fatal(err)
			}
		}
		net.await("no round trip", func() bool { return trip.Load() == 0 })
	})
}
