package standby

import (
	"sync"
	"sync/atomic"
	"time"
)

// A kept connection can die without a reset: a firewall forgets it, or its peer moves. Silence alone does
// not show that, because the peer may be paused, and a new connection may be impossible to open. So a
// connection counts as dead only if it stays silent while the peer answers on a new one.

const (
	// Patience is how long a small request waits before a new connection is tried, besides two round trips. A
	// leader then replaces the connection for its heartbeats before it would step down.
	Patience = 200 * time.Millisecond
	// bulkPatience is the same for entries and snapshots, and the pause between two attempts.
	bulkPatience = time.Second
	// minGrace is how much later than the new connection the old one may answer.
	minGrace = 50 * time.Millisecond
	// bulkPause follows the drop of entries or a snapshot. They may only have been slow, so the next attempt
	// gets the transport's whole timeout.
	bulkPause = time.Minute
)

// A Request waits for its response on a kept connection.
type Request struct {
	Bulk      bool          // it has entries or a snapshot
	RoundTrip time.Duration // to the peer; 0 if unknown

	// Heard changes whenever something arrives on the connection.
	Heard *atomic.Uint64
	// Ask reports whether the peer answers on a new connection. By then, something must be due on the old one.
	Ask func() bool
	// Drop closes the connection.
	Drop func()
}

// A Watchdog drops the dead connections to one peer. The zero value is ready to use.
type Watchdog struct {
	mu          sync.Mutex
	droppedBulk time.Time
}

// Watch watches r until something arrives on its connection, or stop is called, which must happen once.
func (w *Watchdog) Watch(r Request) (stop func()) {
	stopped := make(chan struct{})
	heard, patience := r.Heard.Load(), Patience
	if r.Bulk {
		patience = bulkPatience
	}
	silentAfter := func(d time.Duration) bool {
		select {
		case <-time.After(d):
			return r.Heard.Load() == heard
		case <-stopped:
			return false
		}
	}
	timer := time.AfterFunc(patience+2*r.RoundTrip, func() {
		for silent := r.Heard.Load() == heard; silent; silent = silentAfter(bulkPatience) {
			if began := time.Now(); r.Ask() {
				// A peer that was paused answers on both connections, in any order.
				grace := minGrace + min(time.Since(began), bulkPatience)
				if silentAfter(grace) && w.mayDrop(r.Bulk) {
					r.Drop()
				}
				return
			}
		}
	})
	return func() {
		close(stopped)
		timer.Stop()
	}
}

func (w *Watchdog) mayDrop(bulk bool) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !bulk { // this request was not just slow, so the others may be dead too
		w.droppedBulk = time.Time{}
		return true
	}
	if time.Since(w.droppedBulk) < bulkPause {
		return false
	}
	w.droppedBulk = time.Now()
	return true
}
