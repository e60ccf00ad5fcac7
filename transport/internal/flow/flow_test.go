package flow

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// server is a queue whose items are served in order: a link with an endless buffer, or a disk.
type server struct {
	mu   sync.Mutex
	free time.Time

	burst   time.Duration // work that an idle server does at once, like a token bucket
	longest time.Duration // the longest time that an item has taken
}

// serve returns when an item that arrives at the given time is done.
func (s *server) serve(arrives time.Time, takes time.Duration) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if idle := arrives.Add(-s.burst); idle.After(s.free) {
		s.free = idle
	}
	s.free = s.free.Add(takes)
	s.longest = max(s.longest, s.free.Sub(arrives))
	return arrives.Add(max(0, s.free.Sub(arrives)))
}

// A transfer uses most of a link, and keeps the queue in front of it short.
func TestMeter(t *testing.T) {
	for _, mbit := range []int64{1, 10, 100, 1000} {
		for _, trip := range []time.Duration{time.Millisecond, 30 * time.Millisecond, 100 * time.Millisecond} {
			t.Run(fmt.Sprintf("%d Mbit, %v", mbit, trip), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					const ideal = 20 * time.Second
					rate := mbit * 125_000
					took, queue := transfer(t, NewMeter(new(Uplink).NewPath()), new(server), rate*int64(ideal/time.Second), rate, trip)
					if took > ideal*11/10 || queue > 200*time.Millisecond {
						t.Errorf("it took %v, with a queue of %v, want about %v and a short queue", took, queue, ideal)
					}
				})
			})
		}
	}
}

// transfer sends size bytes over link. It returns the time until the last report, and the longest
// queue after the first second.
func transfer(t *testing.T, m *Meter, link *server, size, rate int64, trip time.Duration) (took, queue time.Duration) {
	t.Helper()
	var reports sync.WaitGroup
	began := time.Now()
	for size > 0 {
		n := int64(m.Reserve(size, nil))
		size -= n
		sent := link.serve(time.Now(), time.Duration(n*int64(time.Second)/rate))
		if time.Since(began) > time.Second {
			queue = max(queue, time.Until(sent))
		}
		reports.Go(func() {
			time.Sleep(time.Until(sent) + trip)
			if err := m.Received(n); err != nil {
				t.Error(err)
			}
		})
	}
	reports.Wait()
	return time.Since(began), queue
}

// Transfers to several members share the uplink without lengthening its queue, in any start order.
func TestMetersShareAnUplink(t *testing.T) {
	for _, members := range []int{2, 4} {
		synctest.Test(t, func(t *testing.T) {
			const rate, trip = 250_000, 5 * time.Millisecond
			var uplink Uplink
			var link server
			var transfers sync.WaitGroup
			for i := range members {
				p := uplink.NewPath()
				p.NoteHeartbeat(trip)
				transfers.Go(func() {
					time.Sleep(time.Duration(i) * 300 * time.Millisecond)
					for range 10 {
						if _, queue := transfer(t, NewMeter(p), &link, 2*rate, rate, trip); queue > 300*time.Millisecond {
							t.Errorf("%d members: got a queue of %v", members, queue)
							return
						}
					}
				})
			}
			transfers.Wait()
		})
	}
}

// A shaper lets a burst pass at any speed, so a thin link first looks like a fast one. The queue must
// stay well below the leader lease of 500 ms even then.
func TestMetersBehindAShaper(t *testing.T) {
	for _, burst := range []time.Duration{0, 100 * time.Millisecond, 250 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			const rate, trip = 125_000, 2 * time.Millisecond
			var uplink Uplink
			link := server{burst: burst}
			var transfers sync.WaitGroup
			for range 2 {
				p := uplink.NewPath()
				p.NoteHeartbeat(trip)
				transfers.Go(func() {
					for m := NewMeter(p); time.Now().Minute() < 2; time.Sleep(time.Until(time.Now().Truncate(20 * time.Second).Add(20 * time.Second))) {
						transfer(t, m, &link, 400_000, rate, trip)
					}
				})
			}
			if transfers.Wait(); link.longest > 200*time.Millisecond {
				t.Errorf("with a burst of %v, the queue reached %v", burst, link.longest)
			}
		})
	}
}

// When a route gets longer, the extra delay is not mistaken for a queue forever.
func TestMeterAfterRouteChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate = 10_000_000
		m, link := NewMeter(new(Uplink).NewPath()), new(server)
		transfer(t, m, link, rate, rate, time.Millisecond)
		if took, _ := transfer(t, m, link, 60*rate, rate, 200*time.Millisecond); took > 70*time.Second {
			t.Errorf("it took %v, want about a minute", took)
		}
	})
}

// The transfer that learns the new distance first does not make the other take it for a queue.
func TestMetersAfterRouteChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate = 500_000
		var uplink Uplink
		var transfers sync.WaitGroup
		for i := range 2 {
			m, link := NewMeter(uplink.NewPath()), new(server)
			transfer(t, m, link, rate, rate, time.Millisecond)
			transfers.Go(func() {
				time.Sleep(time.Duration(i+1) * 10 * time.Second)
				if took, _ := transfer(t, m, link, 120*rate, rate, 240*time.Millisecond); took > 135*time.Second {
					t.Errorf("transfer %d took %v, want about two minutes", i, took)
				}
			})
		}
		transfers.Wait()
	})
}

// A far member that learns its new distance holds back the near ones only briefly.
func TestRouteChangeSparesNearMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate, size = 100_000_000, 2_000_000
		var uplink Uplink
		var transfers sync.WaitGroup
		for _, trip := range []time.Duration{20 * time.Millisecond, 40 * time.Millisecond, 70 * time.Millisecond, 140 * time.Millisecond} {
			p := uplink.NewPath()
			p.NoteHeartbeat(time.Millisecond)
			transfers.Go(func() {
				if took, _ := transfer(t, NewMeter(p), new(server), size, rate, trip); trip < 50*time.Millisecond && took > 2*time.Second {
					t.Errorf("at %v it took %v", trip, took)
				}
			})
		}
		transfers.Wait()
	})
}

// A transfer to a distant peer causes a longer queue than one to a near peer tolerates.
func TestDistantMeterLeavesAShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate = 500_000
		var uplink Uplink
		var link server
		var distant sync.WaitGroup
		near := NewMeter(uplink.NewPath())
		transfer(t, near, &link, rate, rate, 2*time.Millisecond)
		distant.Go(func() { transfer(t, NewMeter(uplink.NewPath()), &link, 300*rate, rate, 240*time.Millisecond) })
		time.Sleep(10 * time.Second)
		if took, _ := transfer(t, near, &link, 10*rate, rate, 2*time.Millisecond); took > 100*time.Second {
			t.Errorf("it took %v, want at least a tenth of the link", took)
		}
		if distant.Wait(); link.longest > 300*time.Millisecond {
			t.Errorf("the queue reached %v", link.longest)
		}
	})
}

func TestMeterRejectsFalseReports(t *testing.T) {
	m := NewMeter(new(Uplink).NewPath())
	n := int64(m.Reserve(100, nil))
	for _, wrong := range []int64{-1, 0, n + 1} {
		if m.Received(wrong) == nil {
			t.Errorf("a report of %d bytes out of %d was accepted", wrong, n)
		}
	}
}

// An entry takes about a round trip and a sync, whether or not the peer has time to sync each alone.
func TestWindow(t *testing.T) {
	const ms = time.Millisecond
	for _, tc := range []struct{ trip, sync, every, want time.Duration }{
		{100 * ms, ms, 10 * ms, 102 * ms},
		{100 * ms, ms, 2 * ms, 103 * ms},
		{100 * ms, 5 * ms, 2 * ms, 110 * ms},
		{250 * ms, 2 * ms, ms, 256 * ms},
		{10 * ms, 50 * ms, 2 * ms, 130 * ms},
		{0, 50 * ms, 2 * ms, 130 * ms}, // half a sync to be sent, the sync before it, and its own
	} {
		t.Run(fmt.Sprint(tc.trip, tc.sync, tc.every), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := new(Uplink).NewPath()
				p.NoteHeartbeat(tc.trip)
				if got := medianLatency(NewWindow(p, 0), tc.trip, tc.sync, tc.every); got > tc.want {
					t.Errorf("got a median of %v, want at most %v", got, tc.want)
				}
			})
		})
	}
}

// medianLatency sends an entry at each interval as Raft does: a request has all that are waiting.
func medianLatency(w *Window, trip, takes, every time.Duration) time.Duration {
	var disk server
	var latencies []time.Duration
	var responses sync.WaitGroup
	for next, end := time.Now(), time.Now().Add(10*time.Second); next.Before(end); {
		time.Sleep(time.Until(next))
		var entries []time.Time
		for ; !next.After(time.Now()); next = next.Add(every) {
			entries = append(entries, next)
		}
		w.Acquire(nil)
		sent := time.Now()
		answered := disk.serve(sent.Add(trip/2), takes).Add(trip / 2)
		for _, written := range entries {
			latencies = append(latencies, answered.Sub(written))
		}
		responses.Go(func() {
			time.Sleep(time.Until(answered))
			w.Release(sent, len(entries))
		})
		w.Pace(len(entries), nil)
	}
	responses.Wait()
	slices.Sort(latencies)
	return latencies[len(latencies)/2]
}

func TestWindowSize(t *testing.T) {
	for _, tc := range []struct {
		name        string
		heartbeats  []time.Duration
		fixed, want int
	}{
		{"unknown path", nil, 0, atPeer},
		{"local network with a late heartbeat", []time.Duration{200 * time.Microsecond, time.Second}, 0, atPeer},
		{"long path, before any response", []time.Duration{64 * time.Millisecond}, 0, 8},
		{"fixed", []time.Duration{time.Second}, 5, 5},
	} {
		p, done := new(Uplink).NewPath(), make(chan struct{})
		close(done)
		for _, took := range tc.heartbeats {
			p.NoteHeartbeat(took)
		}
		got := 0
		for w := NewWindow(p, tc.fixed); w.Acquire(done); {
			got++
		}
		if got != tc.want {
			t.Errorf("%s: got %d requests in flight, want %d", tc.name, got, tc.want)
		}
	}
}
