package bench

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/app"
)

// Run measures how long commits take, and prints the results after the usual benchmark lines:
// first a table for one machine, and then one for distant nodes. A commit is a write of 128 bytes that
// is durable on a majority and applied. The backends of a row alternate for five rounds.
//
// A table has a column for each log store of plugs, over the transport tcp, and one for each other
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
// [errors.ErrUnsupported] is left out. The flag -bench.store=wal:segment=64MiB of go test adds a column
// for a store with those settings, and may be repeated.
//
// The benchmark lines report p50-µs, p99-µs and writes/s. Their names have the form
// store=wal/nodes=3/clients=1/net=zones, with transport=tcp after the store if plugs has several.
func Run(b *testing.B, plugs app.Plugs) {
	b.Helper()
	plugs = supported(b, plugs)
	all := matrix(plugs, testing.Short())
	name := func(s setup) string { return s.name(len(plugs.Transports) > 1) }
	announce(b, all, name, func(s setup) time.Duration { return s.estimate(len(backends(plugs))) })
	all = slices.DeleteFunc(all, func(s setup) bool { return !selected(b.Name() + "/" + name(s)) })
	vetted := verdicts{}
	for _, table := range groupBy(all, func(s setup) bool { return s.network.delayed() }) {
		var measured results
		for _, row := range groupBy(table, setup.row) {
			var repeated [][]*trial // for each value of -count and -cpu
			for column, s := range row {
				repetition := -1
				useFirstCPUs()
				b.Run(name(s), func(b *testing.B) {
					// The first benchmark of a row measures all of it. Package testing begins each
					// repetition with an N of 1; the calls with a higher N only report again.
					if b.N == 1 {
						if repetition++; repetition == len(repeated) {
							repeated = append(repeated, measureRow(b, plugs, vetted, row))
						}
						measured = append(measured, repeated[repetition][column].result)
					}
					repeated[repetition][column].reportMetrics(b)
				})
			}
		}
		fmt.Print(report(measured))
	}
}

// maxIterations is the N at which package testing ends a benchmark that takes no time.
const maxIterations = 1e9

func (t *trial) reportMetrics(b *testing.B) {
	b.Helper()
	switch {
	case t.skipped:
		b.Skip(t.err)
	case t.failed:
		b.Fatal(t.err)
	}
	// Package testing predicts the next N from this one, so only its last call may have another.
	if d, _ := benchtime(); b.N >= maxIterations || b.Elapsed() >= d {
		b.N = len(t.writes.latencies) //nolint:staticcheck // it is only printed: the row has been measured
	}
	b.ReportMetric(0, "ns/op") // it is 1 / writes/s
	b.ReportMetric(microseconds(t.p50), "p50-µs")
	b.ReportMetric(microseconds(t.p99), "p99-µs")
	b.ReportMetric(t.perSecond, "writes/s")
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

// estimate returns about how long it takes to measure s in a row with that many columns.
func (s setup) estimate(columns int) time.Duration {
	d, writes := s.budget(benchtime())
	commit := s.network.toQuorum(s.nodes) + ms
	const beforehand = warmUpRounds + 3 // and the probes of the limit
	shared := startAndStop + s.learningTime() + beforehand*commit
	return shared/time.Duration(columns) + max(d*6/5, time.Duration(writes/s.clients)*commit)
}
