package transporttest

import (
	"fmt"
	"io"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
)

// A Contestant is a transport in a comparison.
type Contestant struct {
	Name string
	Open rafttransport.Opener

	// Module is the transport's module, such as github.com/hashicorp/raft. A scorecard
	// shows its version. It may be empty.
	Module string

	// Bind generates addresses, as for [RunAt]. Nil means ports of 127.0.0.1.
	Bind func() string
}

// Bench benchmarks the operations Raft performs on a transport, between two nodes on this
// machine: round trips of a heartbeat and of a request with one entry, a pipeline of
// requests with 1 and 64 entries, and a 64 MiB snapshot. Entries are 128 B or 16 KiB.
//
// Each is a sub-benchmark that reports either p50-µs and p99-µs of a round trip, or the
// median entries/s or MB/s. It also reports allocs/entry, or allocs if there are no
// entries, for both nodes together.
func Bench(b *testing.B, open rafttransport.Opener) {
	b.Helper()
	compare(b, []Contestant{{Open: open}})
}

// BenchCompare is Bench for several transports in one run. They take turns at each
// operation, so that background load affects them equally. Metric names start with the
// contestant's name, and name-ratio is its median time divided by that of the first.
func BenchCompare(b *testing.B, first Contestant, others ...Contestant) {
	b.Helper()
	compare(b, append([]Contestant{first}, others...))
}

func compare(b *testing.B, contestants []Contestant) {
	b.Helper()
	for _, c := range benchCases() {
		b.Run(c.name, func(b *testing.B) { measure(b, c, contestants) })
	}
}

func measure(b *testing.B, c benchCase, contestants []Contestant) {
	b.Helper()
	ops := make([]func() error, len(contestants))
	allocs := make([]float64, len(contestants))
	for i, contestant := range contestants {
		l := newLab(patience, contestant.Bind, contestant.Open)
		if l.bind == nil {
			l.bind = new(ports).next
		}
		b.Cleanup(func() {
			if err := l.end(); err != nil {
				b.Error(err)
			}
		})
		op, err := c.prepare(l)
		if err == nil {
			allocs[i], err = countAllocs(op)
		}
		if err != nil {
			b.Fatalf("%s: %v", contestant.Name, err)
		}
		ops[i] = op
	}
	took := make([][]time.Duration, len(contestants))
	for b.Loop() {
		for i, op := range ops {
			began := time.Now()
			if err := op(); err != nil {
				b.Fatalf("%s: %v", contestants[i].Name, err)
			}
			took[i] = append(took[i], time.Since(began))
		}
	}
	report(b, c, contestants, took, allocs)
}

// countAllocs returns the allocations per call of op, after one warm-up call.
func countAllocs(op func() error) (float64, error) {
	const times = 5
	if err := op(); err != nil {
		return 0, err
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range times {
		if err := op(); err != nil {
			return 0, err
		}
	}
	runtime.ReadMemStats(&after)
	return float64(after.Mallocs-before.Mallocs) / times, nil
}

func report(b *testing.B, c benchCase, contestants []Contestant, took [][]time.Duration, allocs []float64) {
	b.Helper()
	b.ReportMetric(0, "ns/op") // it would sum all contestants
	for i, contestant := range contestants {
		prefix := ""
		if contestant.Name != "" {
			prefix = contestant.Name + "-"
		}
		slices.Sort(took[i])
		median := percentile(took[i], 50)
		if c.unit == "" {
			b.ReportMetric(median*1e6, prefix+"p50-µs")
			b.ReportMetric(percentile(took[i], 99)*1e6, prefix+"p99-µs")
		} else {
			b.ReportMetric(c.amount/median, prefix+c.unit)
		}
		if c.entries == 0 {
			b.ReportMetric(allocs[i], prefix+"allocs")
		} else {
			b.ReportMetric(allocs[i]/float64(c.entries), prefix+"allocs/entry")
		}
		if len(contestants) > 1 {
			b.ReportMetric(median/percentile(took[0], 50), prefix+"ratio")
		}
	}
}

// percentile returns a percentile of sorted, in seconds.
func percentile(sorted []time.Duration, percent int) float64 {
	return max(sorted[(len(sorted)-1)*percent/100], 1).Seconds()
}

// A benchCase is one operation that is timed.
type benchCase struct {
	name    string
	entries int     // entries per operation
	amount  float64 // amount moved per operation
	unit    string  // throughput unit; empty for a round trip
	prepare func(*lab) (op func() error, err error)
}

func benchCases() []benchCase {
	all := []benchCase{
		{name: "heartbeat", prepare: roundTrip(beat())},
		{name: "request/entries=1/size=128", entries: 1, prepare: roundTrip(batch(1, 128))},
	}
	const requests = 256
	for _, size := range []int{128, 16 << 10} {
		for _, n := range []int{1, 64} {
			all = append(all, benchCase{
				name:    fmt.Sprintf("pipeline/entries=%d/size=%d", n, size),
				entries: requests * n, amount: float64(requests * n), unit: "entries/s",
				prepare: pipelining(requests, batch(n, size)),
			})
		}
	}
	const snapshot = 64 << 20
	return append(all, benchCase{name: "snapshot", amount: snapshot / 1e6, unit: "MB/s", prepare: installing(snapshot)})
}

func batch(entries, size int) *raft.AppendEntriesRequest {
	req := numbered(1)
	req.Entries = nil
	for i := range entries {
		req.Entries = append(req.Entries, &raft.Log{Index: uint64(i) + 2, Term: 1, Data: make([]byte, size)})
	}
	return req
}

// benchPair is a pair whose second node answers at once and keeps nothing.
func (l *lab) benchPair() (a, b *node, err error) {
	a, b, err = l.pair(nil)
	if err != nil {
		return nil, nil, err
	}
	b.SetHeartbeatHandler(answerBeat)
	go func() {
		for {
			select {
			case rpc := <-b.rpcs:
				if rpc.Reader == nil {
					rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
					continue
				}
				_, err := io.Copy(io.Discard, rpc.Reader)
				rpc.Respond(&raft.InstallSnapshotResponse{Success: true}, err)
			case <-l.over:
				return
			}
		}
	}()
	return a, b, nil
}

func roundTrip(req *raft.AppendEntriesRequest) func(*lab) (func() error, error) {
	return func(l *lab) (func() error, error) {
		a, b, err := l.benchPair()
		var resp raft.AppendEntriesResponse
		return func() error { return a.AppendEntries(b.id, b.LocalAddr(), req, &resp) }, err
	}
}

// pipelining sends requests in one pipeline, which stays open.
func pipelining(requests int, req *raft.AppendEntriesRequest) func(*lab) (func() error, error) {
	return func(l *lab) (func() error, error) {
		a, b, err := l.benchPair()
		if err != nil {
			return nil, err
		}
		p, err := a.AppendEntriesPipeline(b.id, b.LocalAddr())
		if err != nil {
			return nil, err
		}
		responses := p.Consumer()
		return func() error {
			failed := make(chan error, 1)
			go func() {
				for range requests {
					if _, err := p.AppendEntries(req, new(raft.AppendEntriesResponse)); err != nil {
						failed <- err
						return
					}
				}
			}()
			for range requests {
				select {
				case f := <-responses:
					if err := f.Error(); err != nil {
						return err
					}
				case err := <-failed:
					return err
				}
			}
			return nil
		}, nil
	}
}

func installing(size int64) func(*lab) (func() error, error) {
	return func(l *lab) (func() error, error) {
		a, b, err := l.benchPair()
		return func() error { return a.install(b, size, &tape{end: size}) }, err
	}
}
