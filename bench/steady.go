package bench

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/storage/bytesize"
)

// RunSteady measures the tail latency of the backends of plugs in the steady state, and prints a
// table, a conclusion and a recommendation after the usual benchmark lines. It chooses and vets the
// backends as [Run] does.
//
// Clusters of 3 and 5 nodes get writes at a fixed rate, and a write's latency counts from when it
// was due. Each node takes a snapshot and truncates its log at least three times; a short run makes
// snapshots due sooner than a node's defaults do. The keys and their history are kept small, so that
// the results show the log store and not the size of the snapshots. Afterwards, every node must have
// the acknowledged values, and its whole log, also when that is opened again.
//
// The backends alternate for five rounds, or one with -short, and a rank test compares them. By default,
// three nodes also get 32 MiB in values of 64 KiB, which makes a store change its files several times.
// These flags of go test set the load; the first two leave out that case:
//
//	-steady.value=128,16KiB  sizes of the values; default 128
//	-steady.rate=2000        writes per second; default 1000, but at most 5 MiB of values
//	-steady.duration=1m      of each measurement; default 2s, and at least 100 writes
//	-steady.series           also print the latency over time, as lines of JSON
//
// The benchmark lines have names such as store=wal/nodes=3/value=128B/rate=1000/round=1. They report
// p50-ms, p99-ms, quiet-p99-ms (between truncations), stall-ms (the slowest write), writes/s and
// truncations. On Linux, disk-B/write is what one node writes to its log and snapshots.
func RunSteady(b *testing.B, plugs app.Plugs) {
	b.Helper()
	plugs = supported(b, plugs)
	rounds := minRounds
	if testing.Short() {
		rounds = 1
	}
	all := steadyFlags.matrix(plugs, rounds)
	name := func(r steadyResult) string { return r.name(len(plugs.Transports) > 1) }
	announce(b, all, name, func(r steadyResult) time.Duration { return startAndStop + r.duration })
	var results []steadyResult
	vetted := verdicts{}
	for _, planned := range all {
		useFirstCPUs()
		b.Run(name(planned), func(b *testing.B) {
			r := planned
			r.cpus, r.verdict = runtime.GOMAXPROCS(0), vetted.of(b, plugs, r.store)
			for first := true; b.Loop(); first = false { // once, whatever -benchtime says
				if first && r.verdict.err == nil {
					r.verdict.err = r.measure(b, plugs)
				}
			}
			if results = append(results, r); r.verdict.err != nil {
				b.Fatal(r.verdict.err)
			}
			r.reportMetrics(b)
		})
	}
	for _, r := range results {
		if steadyFlags.series && r.verdict.err == nil {
			if err := json.NewEncoder(os.Stdout).Encode(r.series); err != nil {
				b.Error(err)
			}
		}
	}
	fmt.Print(steadyReport(results))
}

// steadyOptions are the flags of [RunSteady].
type steadyOptions struct {
	values   []int // nil for the default
	rate     int   // 0 for the default
	duration time.Duration
	series   bool
}

var steadyFlags = defineSteadyFlags(flagSet())

func defineSteadyFlags(flags *flag.FlagSet) *steadyOptions {
	o := &steadyOptions{duration: 2 * time.Second}
	flags.Func("steady.value", "`sizes` of the values in the steady state, separated by commas (default 128)", func(s string) error {
		o.values = nil
		for size := range strings.SplitSeq(s, ",") {
			n, err := bytesize.Parse(size)
			if err != nil || n > 32<<20 {
				return errors.New("want sizes of up to 32MiB, such as 128,16KiB")
			}
			if !slices.Contains(o.values, int(n)) {
				o.values = append(o.values, int(n))
			}
		}
		return nil
	})
	flags.Func("steady.rate", "`writes` per second in the steady state (default 1000, but at most 5 MiB of values)", func(s string) (err error) {
		if o.rate, err = strconv.Atoi(s); err != nil || o.rate < 1 || o.rate > 1e6 {
			return errors.New("want a whole number from 1 to 1000000")
		}
		return nil
	})
	flags.Func("steady.duration", "`duration` of each measurement of the steady state (default 2s)", func(s string) (err error) {
		if o.duration, err = time.ParseDuration(s); err != nil || o.duration <= 0 {
			return errors.New("want a positive duration, such as 30s")
		}
		return nil
	})
	flags.BoolVar(&o.series, "steady.series", false, "print the latency over time in the steady state, as lines of JSON")
	return o
}

// The load that makes the stores change their files: four of wal's segments, or 32 of pebble's memtables.
const (
	largeValue  = 64 << 10
	largeRate   = 200
	largeWrites = 512
)

// loads returns the workloads of a round, without their backends.
func (o *steadyOptions) loads() (all []workload) {
	values := o.values
	if values == nil {
		values = []int{128}
	}
	add := func(nodes, value, rate, writes int) {
		w := workload{nodes: nodes, value: value, network: local, rate: rate}
		w.duration = max(o.duration, w.due(writes))
		all = append(all, w)
	}
	for _, value := range values {
		for _, nodes := range []int{3, 5} {
			add(nodes, value, cmp.Or(o.rate, min(max(5<<20/max(value, 1), 1), 1000)), minWrites)
		}
	}
	if o.values == nil && o.rate == 0 {
		add(3, largeValue, largeRate, largeWrites)
	}
	return all
}

// matrix returns the measurements to make, in their order.
func (o *steadyOptions) matrix(plugs app.Plugs, rounds int) (all []steadyResult) {
	for round := 1; round <= rounds; round++ {
		for _, w := range o.loads() {
			for _, s := range backends(plugs) {
				w.store, w.transport = s.store, s.transport
				all = append(all, steadyResult{workload: w, round: round})
			}
		}
	}
	return all
}

// A steadyResult is one measurement of a workload.
type steadyResult struct {
	workload
	steadyFigures
	round, cpus int
	verdict     verdict
	series      series
}

func (r *steadyResult) name(withTransport bool) string {
	return fmt.Sprintf("%s/value=%s/rate=%d/round=%d", r.clusterName(withTransport), bytesize.Exact(int64(r.value)), r.rate, r.round)
}

func (r *steadyResult) measure(b *testing.B, plugs app.Plugs) error {
	b.Helper()
	recorded, err := r.run(b.TempDir(), plugs, r.verdict.volatile)
	if err == nil {
		r.steadyFigures, r.series = recorded.figures(), recorded.series(b.Name())
	}
	return err
}

func (f steadyFigures) reportMetrics(b *testing.B) {
	b.Helper()
	b.ReportMetric(0, "ns/op")
	for unit, value := range map[string]float64{
		"p50-ms": milliseconds(f.p50), "p99-ms": milliseconds(f.p99), "quiet-p99-ms": milliseconds(f.quietP99), "stall-ms": milliseconds(f.stall),
		"writes/s": f.perSecond, "disk-B/write": float64(f.disk), "truncations": float64(f.truncations),
	} {
		if value > 0 {
			b.ReportMetric(value, unit)
		}
	}
}
