//go:build unix

package fsm

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// The benchmarks write a million keys of 16 bytes with values of 128, in batches of 64.
const (
	benchKeys  = 1 << 20
	benchBatch = 64
	benchValue = 128
)

func putAll(s *stateStore, n int) {
	keys, value := benchBatchOf(), make([]byte, benchValue)
	for i := 0; i < n; i += benchBatch {
		for j := range keys {
			benchKey(keys[j], i+j)
		}
		s.put(keys, value)
	}
}

// startPuts starts measuring. On a shared machine, compare CPU time, which includes the garbage
// collector's.
func startPuts(b *testing.B) (report func()) {
	runtime.GC()
	start := processorTime(b)
	b.ResetTimer()
	return func() {
		b.ReportMetric(float64(b.N)/(processorTime(b)-start).Seconds(), "puts/cpu-s")
	}
}

func processorTime(b *testing.B) time.Duration {
	var used syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
		b.Fatal(err)
	}
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}

func benchBatchOf() [][]byte {
	keys := make([][]byte, benchBatch)
	for i := range keys {
		keys[i] = make([]byte, 16)
	}
	return keys
}

// benchKey writes the i-th key. The keys are distinct and unordered.
func benchKey(key []byte, i int) {
	const digits = "0123456789abcdef"
	h := uint64(i) * 0x9e3779b97f4a7c15 // odd, so a permutation
	for at := range key {
		key[at] = digits[h>>60]
		h <<= 4
	}
}

// stateStore applies batches of puts to a state, and reuses their commands.
type stateStore struct {
	state    *State
	index    uint64
	commands []*pb.Command
	puts     []*pb.Mutation_Put
}

func (s *stateStore) put(keys [][]byte, value []byte) {
	if s.commands == nil {
		for _, k := range keys {
			c := command.Write(command.Put(k, value))
			s.commands = append(s.commands, c)
			s.puts = append(s.puts, c.GetWrite().GetMutations()[0].GetAction().(*pb.Mutation_Put))
		}
	}
	for i, p := range s.puts {
		p.Put = value
		s.commands[i].GetWrite().GetMutations()[0].Key = keys[i]
	}
	s.index++
	s.state.Apply(s.index, 1, s.commands)
}

// BenchmarkSnapshot and BenchmarkRestore are of a million keys.
func BenchmarkSnapshot(b *testing.B) {
	s := benchState()
	sn := s.Snapshot()
	defer sn.Release()
	for b.Loop() {
		n, err := sn.WriteTo(io.Discard)
		if err != nil {
			b.Fatal(err)
		}
		b.SetBytes(n)
	}
}

func BenchmarkRestore(b *testing.B) {
	var written bytes.Buffer
	sn := benchState().Snapshot()
	if _, err := sn.WriteTo(&written); err != nil {
		b.Fatal(err)
	}
	b.SetBytes(int64(written.Len()))
	for b.Loop() {
		if _, err := Restore(bytes.NewReader(written.Bytes())); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkPage reads 1,000 keys from the middle of states of increasing size.
func BenchmarkPage(b *testing.B) {
	for _, keys := range []int{10_000, 100_000, benchKeys} {
		b.Run(fmt.Sprintf("keys=%d", keys), func(b *testing.B) {
			s := &stateStore{state: New()}
			putAll(s, keys)
			for b.Loop() {
				if _, err := s.state.List(Query{From: "8"}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func benchState() *State {
	s := &stateStore{state: New()}
	putAll(s, benchKeys)
	return s.state
}

// BenchmarkApplyBesideSnapshots reports how long a batch takes while snapshots
// are written all the time, and while none is.
func BenchmarkApplyBesideSnapshots(b *testing.B) {
	for _, beside := range []bool{false, true} {
		b.Run(fmt.Sprintf("snapshots=%v", beside), func(b *testing.B) {
			s := &stateStore{state: benchState()}
			var done atomic.Bool
			var writer sync.WaitGroup
			if beside {
				writer.Go(func() {
					for !done.Load() {
						sn := s.state.Snapshot()
						sn.WriteTo(io.Discard) //nolint:errcheck // never fails
						sn.Release()
					}
				})
			}
			keys, value := benchBatchOf(), make([]byte, benchValue)
			random := rand.New(rand.NewPCG(1, 2))
			var took []time.Duration
			for b.Loop() {
				for i := range keys {
					benchKey(keys[i], random.IntN(benchKeys))
				}
				start := time.Now()
				s.put(keys, value)
				took = append(took, time.Since(start))
			}
			done.Store(true)
			writer.Wait()
			slices.Sort(took)
			b.ReportMetric(float64(took[len(took)/2].Microseconds()), "p50-us")
			b.ReportMetric(float64(took[len(took)*99/100].Microseconds()), "p99-us")
		})
	}
}
