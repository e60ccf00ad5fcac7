package standby

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestWatchdog(t *testing.T) {
	const ms, never = time.Millisecond, time.Hour
	for _, tc := range []struct {
		name      string
		bulk      bool
		old       time.Duration // when the kept connection answers
		refuses   time.Duration // until when new ones fail
		takes     time.Duration // for a new one to answer
		wantDrops int32         // of two requests
	}{
		{"healthy", false, 100 * ms, 0, 0, 0},
		{"forgotten", false, never, 0, 0, 2},
		{"forgotten during a partition", false, never, 3000 * ms, 0, 2},
		{"no new connections", false, never, never, 0, 0},
		{"paused peer", false, 3500 * ms, 0, 3000 * ms, 0},
		{"slow entries", true, 5000 * ms, 0, 0, 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var (
					w     Watchdog
					heard atomic.Uint64
					drops atomic.Int32
				)
				for range 2 {
					began := time.Now()
					ask := func() bool {
						time.Sleep(tc.takes)
						return time.Since(began) > tc.refuses
					}
					time.AfterFunc(tc.old, func() { heard.Add(1) })
					stop := w.Watch(Request{Bulk: tc.bulk, Heard: &heard, Ask: ask, Drop: func() { drops.Add(1) }})
					time.Sleep(10 * time.Second)
					stop()
				}
				if got := drops.Load(); got != tc.wantDrops {
					t.Errorf("got %d drops, want %d", got, tc.wantDrops)
				}
			})
		})
	}
}

func TestDeadHeartbeatEndsBulkPause(t *testing.T) {
	var w Watchdog
	for i, bulk := range []bool{true, false, true} {
		if !w.mayDrop(bulk) {
			t.Errorf("connection %d is kept", i)
		}
	}
}
