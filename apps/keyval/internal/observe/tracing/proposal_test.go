package tracing

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"
)

// An entry's time is that of the first acknowledgement that has it, whether that came before
// or after the entry was applied.
func TestEntryIsTimedByFirstAcknowledgement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		told := map[string]time.Duration{}
		notify := func(member string, at time.Time) { told[member] = at.Sub(began) }
		expect := func(want map[string]time.Duration) {
			t.Helper()
			if !maps.Equal(told, want) {
				t.Errorf("got %v, want %v", told, want)
			}
			clear(told)
		}
		tracer := &Tracer{}
		for i := range uint64(100) { // more than is remembered
			time.Sleep(time.Millisecond)
			tracer.Stored("a", i+1)
			if i < 98 {
				tracer.Stored("b", i+1)
			}
		}
		tracer.disks.follow(99, notify)
		expect(map[string]time.Duration{"a": 99 * time.Millisecond})
		time.Sleep(time.Second)
		tracer.Stored("b", 100) // both at once
		expect(map[string]time.Duration{"b": 1100 * time.Millisecond})

		// An entry that is too old gets no time, instead of a wrong one.
		tracer.disks.follow(1, notify)
		expect(nil)

		// A member that is gone does not hold entries forever.
		tracer.disks.follow(101, notify)
		tracer.Stored("a", 101)
		expect(map[string]time.Duration{"a": 1100 * time.Millisecond})
		time.Sleep(followTimeout + time.Second)
		tracer.Stored("a", 102)
		if left := len(tracer.disks.following); left != 0 {
			t.Errorf("%d are followed still", left)
		}
	})
}
