//go:build unix

package fsm

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// BenchmarkDeleteBesideOthers deletes increasing numbers of keys, as a range or with their lease. It
// reports how long that took, and the longest concurrent read and write until the sweep finished. As a
// baseline for a busy machine, it also reports the longest read while another goroutine takes the lock
// for a tenth of a millisecond at a time.
func BenchmarkDeleteBesideOthers(b *testing.B) {
	for _, keys := range []int{10_000, 100_000, benchKeys} {
		b.Run(fmt.Sprintf("range/keys=%d", keys), func(b *testing.B) {
			benchDelete(b, keys, 0, command.Write(command.DeleteRange(nil, []byte("x"))))
		})
		b.Run(fmt.Sprintf("lease/keys=%d", keys), func(b *testing.B) {
			benchDelete(b, keys, 1, command.RevokeLease(1, 1))
		})
	}
}

func benchDelete(b *testing.B, keys int, lease uint64, deletion *pb.Command) {
	var took, write, read, control time.Duration
	work := make([]byte, 1<<20)
	for b.Loop() {
		b.StopTimer()
		s, index := New(), uint64(0)
		apply := func(c *pb.Command) (Result, time.Duration) {
			index++
			start := time.Now()
			r := s.Apply(index, 1, []*pb.Command{c})[0]
			return r, time.Since(start)
		}
		apply(command.GrantLease(time.Hour))
		key, value := make([]byte, 16), make([]byte, benchValue)
		for i := range keys {
			benchKey(key, i)
			apply(command.Write(command.PutLeased(key, value, lease)))
		}
		control = max(control, longestRead(s, func() {
			for range 5000 {
				s.mu.Lock()
				xxhash.Sum64(work)
				s.mu.Unlock()
			}
		}))
		b.StartTimer()
		read = max(read, longestRead(s, func() {
			r, once := apply(deletion)
			if took = max(took, once); r.Deleted != uint64(keys) {
				b.Errorf("%+v instead of %d keys", r, keys)
			}
			var swept atomic.Bool
			go func() {
				for more := true; more; { // as a node does it
					start := time.Now()
					more = s.Sweep()
					time.Sleep(time.Since(start))
				}
				swept.Store(true)
			}()
			for !swept.Load() {
				_, once := apply(command.Write(command.Put([]byte("xyz"), value)))
				write = max(write, once)
			}
		}))
	}
	for name, longest := range map[string]time.Duration{"deletion-ms": took, "write-ms": write, "read-ms": read, "read-beside-lock-ms": control} {
		b.ReportMetric(float64(longest.Microseconds())/1000, name)
	}
}

// longestRead returns the duration of the slowest read of a key while work runs.
func longestRead(s *State, work func()) (longest time.Duration) {
	var done atomic.Bool
	var reader sync.WaitGroup
	reader.Go(func() {
		for !done.Load() {
			start := time.Now()
			s.Get([]byte("xyz"))
			longest = max(longest, time.Since(start))
			time.Sleep(100 * time.Microsecond)
		}
	})
	work()
	done.Store(true)
	reader.Wait()
	return longest
}
