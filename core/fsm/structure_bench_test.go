//go:build unix

package fsm

import (
	"bytes"
	"encoding/binary"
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

	iradix "github.com/hashicorp/go-immutable-radix/v2"
	"github.com/tidwall/btree"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// The benchmark that chose the structure: 1 M keys of 16 bytes with values of
// 128, in batches of 64 on one core. Run it with
//
//	go test ./fsm -run - -bench Structure -benchtime 1048576x -cpu 1
//
// Each candidate keeps the same facts of a key and copies key and value, as the state must; the
// last is the whole state, with its checksum, history and feed of changes. On a shared machine,
// compare CPU time. Medians on a busy machine, in thousands of puts per CPU second:
//
//	                               insert  update  bytes per key  consistent reader
//	Go map                         735     933     288            no
//	B-tree in place                368     325     240            no
//	B-tree copied for every batch  104     57      240            yes
//	immutable radix tree           97      65      575            yes
//	Go map with a B-tree index     227     712     274            yes
//	the whole state                423     658     220            yes
const (
	benchKeys  = 1 << 20
	benchBatch = 64
	benchValue = 128
)

type candidate interface {
	// put applies one batch at one revision each.
	put(keys [][]byte, value []byte)
}

var candidates = []struct {
	name string
	new  func() candidate
}{
	{"go map", func() candidate { return &mapStore{items: map[string]benchItem{}} }},
	{"btree in place", func() candidate { return &btreeStore{tree: newBenchTree()} }},
	{"btree copied per batch", func() candidate { return &btreeStore{tree: newBenchTree(), copied: true} }},
	{"map and btree index", func() candidate {
		return &indexedStore{items: map[string]*indexedItem{}, order: btree.NewBTreeGOptions(
			func(a, b *indexedItem) bool { return a.key < b.key }, btree.Options{NoLocks: true})}
	}},
	{"immutable radix", func() candidate { return &radixStore{tree: iradix.New[benchItem]()} }},
	{"keyval", func() candidate { return &stateStore{state: New()} }},
}

func BenchmarkStructure(b *testing.B) {
	for _, c := range candidates {
		b.Run("insert/"+c.name, func(b *testing.B) {
			report := startPuts(b)
			for done := 0; done < b.N; done += benchKeys {
				putAll(c.new(), min(b.N-done, benchKeys))
			}
			report()
		})
		b.Run("update/"+c.name, func(b *testing.B) {
			before := heapBytes()
			s := c.new()
			putAll(s, benchKeys)
			held := float64(heapBytes()-before) / benchKeys
			keys, value := benchBatchOf(), make([]byte, benchValue)
			random := rand.New(rand.NewPCG(1, 2))
			report := startPuts(b)
			for n := 0; n < b.N; n += benchBatch {
				for i := range keys {
					benchKey(keys[i], random.IntN(benchKeys))
				}
				binary.LittleEndian.PutUint64(value, uint64(n))
				s.put(keys, value)
			}
			report()
			b.ReportMetric(held, "B/key")
			runtime.KeepAlive(s)
		})
	}
}

func putAll(s candidate, n int) {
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

func heapBytes() uint64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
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

// benchItem is what a candidate keeps of a key.
type benchItem struct {
	value                []byte
	create, mod, version uint64
}

func (it benchItem) next(value []byte, revision uint64) benchItem {
	if it.version == 0 {
		it.create = revision
	}
	return benchItem{append([]byte(nil), value...), it.create, revision, it.version + 1}
}

type mapStore struct {
	items    map[string]benchItem
	revision uint64
}

func (s *mapStore) put(keys [][]byte, value []byte) {
	for _, k := range keys {
		s.revision++
		s.items[string(k)] = s.items[string(k)].next(value, s.revision)
	}
}

// indexedStore is the structure of keyval's state put together from a map and
// tidwall's btree.
type indexedStore struct {
	items    map[string]*indexedItem
	order    *btree.BTreeG[*indexedItem]
	revision uint64
}

type indexedItem struct {
	key string
	benchItem
}

func (s *indexedStore) put(keys [][]byte, value []byte) {
	for _, k := range keys {
		s.revision++
		it, found := s.items[string(k)]
		if !found {
			it = &indexedItem{key: string(k)}
			s.items[it.key] = it
			s.order.Set(it)
		}
		it.benchItem = it.next(value, s.revision)
	}
}

type treeItem struct {
	key string
	benchItem
}

func newBenchTree() *btree.BTreeG[treeItem] {
	return btree.NewBTreeGOptions(func(a, b treeItem) bool { return a.key < b.key }, btree.Options{NoLocks: true})
}

type btreeStore struct {
	tree     *btree.BTreeG[treeItem]
	copied   bool
	reader   *btree.BTreeG[treeItem] // what a snapshot would read
	revision uint64
}

func (s *btreeStore) put(keys [][]byte, value []byte) {
	for _, k := range keys {
		s.revision++
		it, found := s.tree.Get(treeItem{key: string(k)})
		if !found {
			it.key = string(k)
		}
		it.benchItem = it.next(value, s.revision)
		s.tree.Set(it)
	}
	if s.copied {
		s.reader = s.tree.Copy()
	}
}

type radixStore struct {
	tree     *iradix.Tree[benchItem]
	revision uint64
}

func (s *radixStore) put(keys [][]byte, value []byte) {
	txn := s.tree.Txn()
	for _, k := range keys {
		s.revision++
		it, _ := txn.Get(k)
		txn.Insert(append([]byte(nil), k...), it.next(value, s.revision))
	}
	s.tree = txn.Commit()
}

// stateStore is the state itself, checksum and revisions included.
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
				if _, err := s.state.List(Query{Range: Range{From: "8"}}); err != nil {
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
