package bench

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/app"
)

// Run measures how long commits take, and prints a table of the results after the usual benchmark
// lines. A commit is a write of 128 bytes that is durable on a majority and applied.
//
// The table has a column for each log store of plugs, over the transport tcp, and one for each other
// transport, with the log store wal. If plugs has no tcp or wal, the first by name takes its place,
// or the built-in one if it has none at all. The rows are clusters of 3 and 5 nodes in this
// process, with 1 and 64 clients, on three networks:
//
//   - local: no delay
//   - zones: a round trip of 2 ms to each follower
//   - regions: round trips of 20 and 40 ms, and with five nodes also 70 and 140 ms
//
// A transport gets addresses on 127.0.0.1. If it does not open, it also gets certificates, or else
// paths of Unix sockets. One that does not use TCP cannot be delayed, and is measured only on the
// first network. With -short, Run measures 64 clients on the first network and one client on the
// second.
//
// Each log store is vetted first. One that fails when a node truncates its log fails the benchmark,
// and one that seems not to sync is marked in the table. One whose opener returns
// [errors.ErrUnsupported] is left out.
//
// The benchmark lines report p50-µs, p99-µs and writes/s. Their names have the form
// store=wal/nodes=3/clients=1/net=zones, with transport=tcp after the store if plugs has several.
func Run(b *testing.B, plugs app.Plugs) {
	b.Helper()
	plugs = supported(b, plugs)
	all := matrix(plugs, testing.Short())
	name := func(s setup) string { return s.name(len(plugs.Transports) > 1) }
	announce(b, all, name, func(s setup) time.Duration { return s.estimate(benchtime()) })
	var results []result
	vetted := verdicts{}
	for _, s := range all {
		useFirstCPUs()
		b.Run(name(s), func(b *testing.B) {
			l, err := measureLimit(b.TempDir(), s)
			if err != nil {
				b.Fatal(err)
			}
			r := result{setup: s, cpus: runtime.GOMAXPROCS(0), limit: l, verdict: vetted.of(b, plugs, s.store)}
			defer func() { // b.Skip and b.Fatal do not return
				r.skipped, r.failed = b.Skipped(), b.Failed()
				results = append(results, r)
			}()
			if r.verdict.err != nil {
				b.Fatal(r.verdict.err)
			}
			measure(b, plugs, &r)
		})
	}
	fmt.Print(report(results))
}

func withDefaults(plugs app.Plugs) app.Plugs {
	builtin := app.Builtin()
	if len(plugs.LogStores) == 0 {
		plugs.LogStores = only(builtin.LogStores, "wal")
	}
	if len(plugs.Transports) == 0 {
		plugs.Transports = only(builtin.Transports, "tcp")
	}
	return plugs
}

func only[O any](openers map[string]O, name string) map[string]O {
	return map[string]O{name: openers[name]}
}

// backends returns the pairs of a log store and a transport that are compared.
func backends(plugs app.Plugs) (columns []setup) {
	baseStore, baseTransport := baseline(plugs.LogStores, "wal"), baseline(plugs.Transports, "tcp")
	for _, store := range slices.Sorted(maps.Keys(plugs.LogStores)) {
		columns = append(columns, setup{store: store, transport: baseTransport})
	}
	for _, transport := range slices.Sorted(maps.Keys(plugs.Transports)) {
		if transport != baseTransport {
			columns = append(columns, setup{store: baseStore, transport: transport})
		}
	}
	return columns
}

// matrix returns the cells of the table, row by row, so that the backends of a row are measured
// close together.
func matrix(plugs app.Plugs, short bool) (all []setup) {
	for _, network := range []network{local, zones, regions} {
		for _, clients := range []int{1, 64} {
			if inShort := network == local && clients == 64 || network == zones && clients == 1; short && !inShort {
				continue
			}
			for _, nodes := range []int{3, 5} {
				for _, c := range backends(plugs) {
					all = append(all, setup{c.store, c.transport, nodes, clients, 128, network})
				}
			}
		}
	}
	return all
}

// baseline returns preferred if openers has it, and otherwise their first name.
func baseline[O any](openers map[string]O, preferred string) string {
	if _, ok := openers[preferred]; ok {
		return preferred
	}
	return slices.Min(slices.Collect(maps.Keys(openers)))
}

func (s setup) name(withTransport bool) string {
	return fmt.Sprintf("%s/clients=%d/net=%s", s.clusterName(withTransport), s.clients, s.network.name)
}

func (s setup) clusterName(withTransport bool) string {
	name := "store=" + s.store
	if withTransport {
		name += "/transport=" + s.transport
	}
	return fmt.Sprintf("%s/nodes=%d", name, s.nodes)
}

// minWrites is the number of writes that a 99th percentile needs. One client of a distant quorum
// makes fewer in a second, so a measurement goes on until it has them, unless -benchtime is a count.
const minWrites = 100

// announce prints an estimate of the time that the selected clusters take. After that, the result
// lines show progress.
func announce[S any](b *testing.B, all []S, name func(S) string, estimate func(S) time.Duration) {
	b.Helper()
	clusters, total := 0, time.Duration(0)
	for _, s := range all {
		if selected(b.Name() + "/" + name(s)) {
			clusters, total = clusters+1, total+estimate(s)
		}
	}
	if clusters == 0 {
		_, _ = fmt.Fprintf(os.Stderr, "No cluster matches. The parts of -bench apply in order to names such as %s/%s\n", b.Name(), name(all[0]))
		if testing.Short() {
			_, _ = fmt.Fprintln(os.Stderr, "-short leaves out most clusters.")
		}
		return
	}
	n := repetitions()
	_, _ = fmt.Fprintf(os.Stderr, "clusters to measure: %d, in about %v\n", n*clusters, (time.Duration(n) * total).Round(time.Second))
}

// startAndStop is about how long a cluster takes beside its measurement.
const startAndStop = 900 * ms

// estimate returns about how long it takes to measure s for a duration, or else for a number of
// writes.
func (s setup) estimate(d time.Duration, writes int) time.Duration {
	commit := s.network.toQuorum(s.nodes) + ms
	if d > 0 {
		writes = minWrites
	}
	const beforehand = warmUpRounds + 3 // and the probes of the limit
	return startAndStop + s.learningTime() + beforehand*commit + max(d*6/5, time.Duration(writes/s.clients)*commit)
}

// A result is one measurement of a setup.
type result struct {
	setup
	cpus            int
	skipped, failed bool
	verdict         verdict

	p50, p99 time.Duration
	busy     float64       // the fraction of the CPUs that the cluster used
	late     time.Duration // how late the links delivered, on average
	limit    limit
}

func measure(b *testing.B, plugs app.Plugs, r *result) {
	b.Helper()
	c := startWarm(b, plugs, r.setup)
	if d := r.learningTime(); d > 0 {
		c.warmUp(b, d)
	}
	least := 0
	if d, _ := benchtime(); d > 0 {
		least = minWrites
	}
	before, looping := c.delivered(), true
	m, err := c.write(func() bool {
		looping = looping && b.Loop()
		least--
		return looping || least >= 0
	})
	if err != nil {
		b.Fatal(err)
	}
	after := c.delivered()
	r.p50, r.p99 = m.percentile(500), m.percentile(990)
	r.busy = m.cpu.Seconds() / m.took.Seconds() / float64(min(r.cpus, runtime.NumCPU()))
	r.late = (after.Late - before.Late) / time.Duration(max(after.Writes-before.Writes, 1))
	b.ReportMetric(0, "ns/op") // it is 1 / writes/s
	b.ReportMetric(microseconds(r.p50), "p50-µs")
	b.ReportMetric(microseconds(r.p99), "p99-µs")
	b.ReportMetric(m.perSecond(), "writes/s")
}

// warmUpRounds is the number of writes per client that prepare connections, files and pipelines.
const warmUpRounds = 5

// learningTime returns how long the nodes get to learn the delays, which begin only after the cluster
// has formed. They go by the fastest of their last eight heartbeats.
func (s setup) learningTime() time.Duration {
	const heartbeats, longestPause = 8, 200 * ms
	if s.clients == 1 || !s.network.delayed() { // a single small write is never held back
		return 0
	}
	return heartbeats * (longestPause + s.network.roundTrips[s.nodes-2])
}

// startWarm starts a cluster that runs until tb ends, and warms it up.
func startWarm(tb testing.TB, plugs app.Plugs, s setup) *cluster {
	tb.Helper()
	c, err := start(tb.TempDir(), plugs, s)
	if errors.Is(err, errNoDelay) {
		tb.Skip(err)
	}
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := c.close(); err != nil {
			tb.Error(err)
		}
	})
	c.warmUp(tb, 0)
	return c
}

// warmUp writes for at least d.
func (c *cluster) warmUp(tb testing.TB, d time.Duration) {
	tb.Helper()
	for began, more := time.Now(), true; more; more = time.Since(began) < d {
		if _, err := c.write(times(warmUpRounds * c.clients)); err != nil {
			tb.Fatal(err)
		}
	}
}
