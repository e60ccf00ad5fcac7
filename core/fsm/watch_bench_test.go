//go:build unix

package fsm

import (
	"fmt"
	"testing"
)

// BenchmarkEvents measures one watcher that reads each batch of 64 puts after it is applied, with a
// million keys. It reports the watcher's own time in nanoseconds per batch, for a watcher that
// matches every change and for one that matches none.
func BenchmarkEvents(b *testing.B) {
	for name, r := range map[string]Range{"all": {}, "none": Prefix("x")} {
		b.Run(name, func(b *testing.B) {
			s := &stateStore{state: benchState()}
			keys, value := benchBatchOf(), make([]byte, benchValue)
			at := Position{Revision: s.state.Revision()}
			b.ReportAllocs()
			for n := 0; b.Loop(); n++ {
				b.StopTimer()
				for i := range keys {
					benchKey(keys[i], (n*benchBatch+i)%benchKeys)
				}
				s.put(keys, value)
				b.StartTimer()
				events, next, err := s.state.Events(r, at, 0)
				if err != nil || r == (Range{}) && len(events) != benchBatch {
					b.Fatal(fmt.Errorf("%d events, %w", len(events), err))
				}
				at = next
			}
		})
	}
}
