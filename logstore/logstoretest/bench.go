package logstoretest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/syncprobe"
)

// A Contestant is a store in a comparison, or on a [Scorecard].
type Contestant struct {
	Name string
	Open logstore.Opener

	// Module is the module whose version a scorecard shows next to the name. It may be
	// empty.
	Module string

	// Volatile marks a store that loses its data on Close.
	Volatile bool

	// Lacks lists the name prefixes of rules for features the store lacks, such as
	// read-only. A store does not pass if that leaves out a rule that Raft relies on.
	Lacks []string
}

// Bench benchmarks the operations Raft performs on a durable store: synced appends of 1,
// 8 and 64 entries of 128 B, 1 KiB and 16 KiB, sequential and random reads, truncating
// the first half of the log, and opening a log. Each is a sub-benchmark that reports
// p50-µs and p99-µs for the operation alone, per batch where there is one. Work between
// operations, such as refilling the log, is excluded. Bench prints a line unless the store
// seems to sync.
//
// The logs that are read and opened have 10,000 entries, or 1,000 with -short. The
// environment variable STORAGETEST_ENTRIES overrides that; 1000000 takes minutes with
// some stores.
func Bench(b *testing.B, open logstore.Opener) {
	b.Helper()
	compare(b, []Contestant{{Open: open}})
}

// BenchCompare is Bench for several stores in one run. They take turns at each operation,
// so that background load affects them equally. Metric names start with the contestant's
// name, and name-ratio is its p50 divided by that of the first. There is no ratio if either
// store seems not to sync.
func BenchCompare(b *testing.B, first Contestant, others ...Contestant) {
	b.Helper()
	compare(b, append([]Contestant{first}, others...))
}

func compare(b *testing.B, contestants []Contestant) {
	b.Helper()
	ranked := make([]bool, len(contestants))
	for i, c := range contestants {
		name := cmp.Or(c.Name, "the store")
		r, err := syncprobe.Run(b.TempDir(), c.Open, logstore.Options{})
		if err != nil {
			b.Fatalf("%s: %v", name, err)
		}
		if r.Outcome != syncprobe.SeemsToSync {
			fmt.Println(name, r) // b.Log would need -v
		}
		// A broken store gets no figures for the other operations either.
		trial := &runner{open: c.Open, dir: b.TempDir()}
		if err = trial.reopen(); err == nil {
			_, err = trial.cutHalf(100)
		}
		if err := errors.Join(err, trial.close()); err != nil {
			b.Fatalf("%s: %v", name, err)
		}
		ranked[i] = r.Outcome != syncprobe.SeemsNotToSync
	}
	for _, c := range benchCases(logLength(b)) {
		b.Run(c.name, func(b *testing.B) { report(b, contestants, ranked, measure(b, c, contestants)) })
	}
}

func logLength(b *testing.B) uint64 {
	b.Helper()
	if s := os.Getenv("STORAGETEST_ENTRIES"); s != "" {
		n, err := strconv.ParseUint(s, 10, 32)
		if err != nil || n < 2 {
			b.Fatalf("STORAGETEST_ENTRIES=%s: want a number of at least 2", s)
		}
		return n
	}
	if testing.Short() {
		return 1000
	}
	return 10_000
}

func measure(b *testing.B, c benchCase, contestants []Contestant) [][]time.Duration {
	b.Helper()
	runners := make([]*runner, len(contestants))
	for i, contestant := range contestants {
		r := &runner{open: contestant.Open, dir: b.TempDir()}
		b.Cleanup(func() {
			if err := r.close(); err != nil {
				b.Error(err)
			}
		})
		if err := errors.Join(r.reopen(), c.prepare(r)); err != nil {
			b.Fatalf("prepare %s: %v", contestant.Name, err)
		}
		runners[i] = r
	}
	took := make([][]time.Duration, len(contestants))
	for b.Loop() {
		for i, r := range runners {
			d, err := c.op(r)
			if err != nil {
				b.Fatalf("%s: %v", contestants[i].Name, err)
			}
			took[i] = append(took[i], d)
		}
	}
	return took
}

func report(b *testing.B, contestants []Contestant, ranked []bool, took [][]time.Duration) {
	b.Helper()
	b.ReportMetric(0, "ns/op") // it would include the work between operations
	for i, c := range contestants {
		prefix := ""
		if c.Name != "" {
			prefix = c.Name + "-"
		}
		slices.Sort(took[i])
		b.ReportMetric(microseconds(took[i], 50), prefix+"p50-µs")
		b.ReportMetric(microseconds(took[i], 99), prefix+"p99-µs")
		if len(contestants) > 1 && ranked[0] && ranked[i] {
			b.ReportMetric(microseconds(took[i], 50)/microseconds(took[0], 50), prefix+"ratio")
		}
	}
}

// microseconds returns a percentile of sorted, in microseconds.
func microseconds(sorted []time.Duration, percent int) float64 {
	return max(float64(sorted[(len(sorted)-1)*percent/100].Nanoseconds()), 1) / 1000
}

// A runner holds a store under benchmark and the current position in its log.
type runner struct {
	open  logstore.Opener
	dir   string
	store logstore.Store

	first, next uint64
}

func (r *runner) close() error {
	if r.store == nil {
		return nil
	}
	err := r.store.Close()
	r.store = nil
	return err
}

func (r *runner) reopen() error {
	if err := r.close(); err != nil {
		return err
	}
	s, err := r.open(r.dir, logstore.Options{})
	if err != nil {
		return fmt.Errorf("open: %w", err)
	}
	r.store = s
	return nil
}

// A benchCase is one operation that is timed.
type benchCase struct {
	name    string
	prepare func(*runner) error
	op      func(*runner) (time.Duration, error)
}

func benchCases(length uint64) []benchCase {
	var all []benchCase
	for _, size := range []int{128, 1 << 10, 16 << 10} {
		for _, n := range []uint64{1, 8, 64} {
			all = append(all, benchCase{
				fmt.Sprintf("append/entries=%d/size=%d", n, size),
				func(*runner) error { return nil },
				func(r *runner) (time.Duration, error) { return r.append(n, size) },
			})
		}
	}
	holding := func(r *runner) error { return r.fill(length) }
	return append(all,
		benchCase{"read/in-order", holding, func(r *runner) (time.Duration, error) {
			if r.next++; r.next > length {
				r.next = 1
			}
			return r.read(r.next)
		}},
		benchCase{"read/any", holding, func(r *runner) (time.Duration, error) { return r.read(1 + rand.Uint64N(length)) }},
		benchCase{"cut-half", func(*runner) error { return nil }, func(r *runner) (time.Duration, error) { return r.cutHalf(1000) }},
		benchCase{fmt.Sprintf("reopen/entries=%d", length), holding, func(r *runner) (time.Duration, error) { return r.openAgain(length) }},
	)
}

func batchAt(from, n uint64, size int) []*raft.Log {
	logs := make([]*raft.Log, n)
	random := rand.NewChaCha8([32]byte{byte(from), byte(from >> 8), byte(from >> 16)}) // incompressible data
	for i := range logs {
		data := make([]byte, size)
		_, _ = random.Read(data) // never fails
		logs[i] = &raft.Log{Index: from + uint64(i), Term: 1, Data: data, AppendedAt: time.Now()}
	}
	return logs
}

// append occasionally truncates the head, as Raft does after a snapshot.
func (r *runner) append(n uint64, size int) (time.Duration, error) {
	const most = 16 << 20 // bytes of log
	if held := r.next - r.first; held*uint64(size) > most {
		cut := r.first + held/2
		if err := r.store.DeleteRange(r.first+1, cut); err != nil {
			return 0, err
		}
		r.first = cut
	}
	logs := batchAt(r.next+1, n, size)
	r.next += n
	began := time.Now()
	err := r.store.StoreLogs(logs)
	return time.Since(began), err
}

// fill stores entries 1 to n of 128 B.
func (r *runner) fill(n uint64) error {
	for i := uint64(1); i <= n; i += 1000 {
		if err := r.store.StoreLogs(batchAt(i, min(1000, n-i+1), 128)); err != nil {
			return err
		}
	}
	return nil
}

func (r *runner) read(index uint64) (time.Duration, error) {
	var l raft.Log
	began := time.Now()
	err := r.store.GetLog(index, &l)
	took := time.Since(began)
	if err == nil && l.Index != index {
		err = fmt.Errorf("GetLog(%d): got entry %d", index, l.Index)
	}
	return took, err
}

// cutHalf fills the log up to n entries of 1 KiB and cuts the first half.
func (r *runner) cutHalf(n uint64) (time.Duration, error) {
	missing := n - (r.next - r.first)
	logs := batchAt(r.next+1, missing, 1<<10)
	if err := r.store.StoreLogs(logs); err != nil {
		return 0, err
	}
	r.next += missing
	low, high := r.first+1, r.first+n/2
	r.first = high
	began := time.Now()
	if err := r.store.DeleteRange(low, high); err != nil {
		return 0, err
	}
	return time.Since(began), r.checkEnds(logs[high+1-logs[0].Index], logs[missing-1])
}

// checkEnds checks the first and the last entry that a truncation must have left.
func (r *runner) checkEnds(first, last *raft.Log) error {
	if got, err := r.store.FirstIndex(); err != nil {
		return err
	} else if got != first.Index {
		return fmt.Errorf("after a truncation, FirstIndex is %d, want %d", got, first.Index)
	}
	for _, want := range []*raft.Log{first, last} {
		var got raft.Log
		if err := r.store.GetLog(want.Index, &got); err != nil {
			return fmt.Errorf("after a truncation, GetLog(%d): %w", want.Index, err)
		}
		if !bytes.Equal(got.Data, want.Data) {
			return fmt.Errorf("after a truncation, entry %d has other data", want.Index)
		}
	}
	return nil
}

// openAgain times opening until the end of the log is known.
func (r *runner) openAgain(length uint64) (time.Duration, error) {
	if err := r.close(); err != nil {
		return 0, err
	}
	began := time.Now()
	err := r.reopen()
	if err != nil {
		return 0, err
	}
	last, err := r.store.LastIndex()
	took := time.Since(began)
	if err == nil && last != length {
		err = fmt.Errorf("LastIndex is %d, want %d", last, length)
	}
	return took, err
}
