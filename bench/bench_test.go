package bench

import (
	"errors"
	"flag"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
	"github.com/forkbikash/keyval/transport/tcp"
)

// BenchmarkCommit compares the built-in log stores.
func BenchmarkCommit(b *testing.B) { Run(b, app.Plugs{LogStores: app.Builtin().LogStores}) }

// BenchmarkSteady compares the durable built-in log stores.
func BenchmarkSteady(b *testing.B) {
	stores := app.Builtin().LogStores
	delete(stores, inMemory)
	RunSteady(b, app.Plugs{LogStores: stores})
}

// startWarm starts a cluster that runs until tb ends, and warms it up.
func startWarm(tb testing.TB, plugs app.Plugs, s setup) *cluster {
	tb.Helper()
	c, err := start(tb.TempDir(), plugs, s)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := c.close(); err != nil {
			tb.Error(err)
		}
	})
	if err := c.warmUp(0); err != nil {
		tb.Fatal(err)
	}
	return c
}

// recorded is a store that reports each of its appends.
type recorded struct {
	logstore.Store
	appended func()
}

func (s recorded) StoreLogs(logs []*raft.Log) error {
	s.appended()
	return s.Store.StoreLogs(logs)
}

func TestBackendsOfRowAlternate(t *testing.T) {
	setFlag(t, "benchtime", "52x")
	var mu sync.Mutex
	var order []string
	plugs, vetted := app.Builtin(), verdicts{"broken": {err: errBroken}}
	row := []setup{{"broken", "tcp", 3, 1, 128, local}}
	for _, name := range []string{"a", "b"} {
		plugs.LogStores[name] = func(dir string, o logstore.Options) (logstore.Store, error) {
			s, err := plugs.LogStores["bolt"](dir, o)
			return recorded{s, func() {
				mu.Lock()
				defer mu.Unlock()
				order = append(order, name)
			}}, err
		}
		vetted[name], row = verdict{}, append(row, setup{name, "tcp", 3, 1, 128, local})
	}
	for _, got := range measureRow(t, plugs, vetted, row) {
		if broken := got.store == "broken"; got.failed != broken || !broken && len(got.writes.latencies) != 52 {
			t.Errorf("%s: got %d writes and error %v", got.store, len(got.writes.latencies), got.err)
		}
	}
	if turns := regexp.MustCompile("a{3,}b{3,}").FindAllString(strings.Join(order, ""), -1); len(turns) < minRounds {
		t.Errorf("the stores appended in the order %s, want %d rounds", strings.Join(order, ""), minRounds)
	}
}

func TestStoreSettings(t *testing.T) {
	var got string
	stores := map[string]logstore.Opener{"mine": func(_ string, o logstore.Options) (logstore.Store, error) {
		got = o.Arg
		return nil, errBroken
	}}
	if err := addSettings(stores, []string{"mine:a=1,b=c:d"}); err != nil || len(stores) != 2 {
		t.Fatalf("got %d stores and error %v, want the store with and without settings", len(stores), err)
	}
	if _, err := stores["mine:a=1,b=c:d"]("", logstore.Options{}); !errors.Is(err, errBroken) || got != "a=1,b=c:d" {
		t.Errorf("the store got the settings %q, and returned %v", got, err)
	}
	for _, flag := range []string{"other:a=1", "mine", "mine:"} {
		if err := addSettings(stores, []string{flag}); err == nil {
			t.Errorf("-bench.store=%s is accepted", flag)
		}
	}
}

func TestWritesAreCounted(t *testing.T) {
	for _, s := range []setup{
		{"wal", "tls", 3, 8, 128, zones},
		{"inmem", "grpc", 1, 1, 0, local},
	} {
		t.Run(s.name(true), func(t *testing.T) {
			m, err := startWarm(t, app.Builtin(), s).write(times(200))
			if err != nil {
				t.Fatal(err)
			}
			if len(m.latencies) != 200 || m.percentile(500) <= 0 || m.percentile(999) < m.percentile(500) || m.perSecond() <= 0 {
				t.Errorf("200 writes were measured as %d, with a median of %v", len(m.latencies), m.percentile(500))
			}
		})
	}
}

// A busy machine only adds time, so these lower bounds always hold.
func TestCommitsWaitForTheQuorum(t *testing.T) {
	for nodes, want := range map[int]time.Duration{3: 20 * ms, 5: 40 * ms} {
		s := setup{"inmem", "tcp", nodes, 1, 128, regions}
		m, err := startWarm(t, app.Builtin(), s).write(times(3))
		if err != nil {
			t.Fatal(err)
		}
		l, err := measureLimit(t.TempDir(), s)
		if err != nil {
			t.Fatal(err)
		}
		if m.latencies[0] < want || l.roundTrip < want || l.total() <= l.roundTrip {
			t.Errorf("%d nodes: the fastest commit took %v and the limit is %+v, want a round trip of %v and a sync", nodes, m.latencies[0], l, want)
		}
	}
}

func TestTransportsThatCannotBeDelayed(t *testing.T) {
	plugs := app.Builtin()
	var memory memtransport.Network
	plugs.Transports["paths"] = func(c rafttransport.Config) (rafttransport.Transport, error) {
		if !filepath.IsAbs(c.Bind) {
			return nil, errors.New("want a path")
		}
		return memory.Open(c)
	}
	plugs.Transports["no-advertise"] = func(c rafttransport.Config) (rafttransport.Transport, error) {
		c.Advertise = ""
		return tcp.Open(c)
	}
	for _, name := range []string{"paths", "no-advertise"} {
		startWarm(t, plugs, setup{"inmem", name, 3, 1, 128, local})
		if _, err := start(t.TempDir(), plugs, setup{"inmem", name, 3, 1, 128, zones}); !errors.Is(err, errNoDelay) {
			t.Errorf("%s in zones: got %v, want %v", name, err, errNoDelay)
		}
	}
}

// failing is a store whose appends can be made to fail.
type failing struct {
	logstore.Store
	broken *atomic.Bool
}

var errBroken = errors.New("the disk is broken")

func (s failing) StoreLogs(logs []*raft.Log) error {
	if s.broken.Load() {
		return errBroken
	}
	return s.Store.StoreLogs(logs)
}

func TestFailedFollowerFailsTheMeasurement(t *testing.T) {
	var broken atomic.Bool
	plugs := app.Builtin()
	plugs.LogStores["failing"] = func(dir string, o logstore.Options) (logstore.Store, error) {
		s, err := plugs.LogStores["bolt"](dir, o)
		if strings.Contains(dir, "node2") {
			s = failing{s, &broken}
		}
		return s, err
	}
	c := startWarm(t, plugs, setup{"failing", "tcp", 3, 1, 128, local})
	broken.Store(true)
	if _, err := c.write(times(100_000)); !errors.Is(err, errBroken) {
		t.Errorf("got %v, want %v", err, errBroken)
	}
}

func TestMatrix(t *testing.T) {
	columns := func(plugs app.Plugs) (names []string) {
		for _, s := range matrix(withDefaults(plugs), false) {
			if s.network == regions && s.nodes == 5 && s.clients == 64 {
				names = append(names, s.store+"+"+s.transport)
			}
		}
		return names
	}
	for want, plugs := range map[string]app.Plugs{
		"bolt+tcp inmem+tcp pebble+tcp wal+tcp wal+grpc wal+tls": app.Builtin(),
		"mine+tcp": {LogStores: map[string]logstore.Opener{"mine": nil}},
		"wal+mine": {Transports: map[string]rafttransport.Opener{"mine": nil}},
	} {
		if got := strings.Join(columns(plugs), " "); got != want {
			t.Errorf("the columns are %s, want %s", got, want)
		}
	}
	if short := matrix(app.Builtin(), true); !slices.ContainsFunc(short, func(s setup) bool { return s.nodes == 5 }) {
		t.Error("-short measures no cluster of five nodes")
	}
}

func setFlag(t *testing.T, name, value string) {
	t.Helper()
	old := testFlag(name)
	if err := flag.Set("test."+name, value); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = flag.Set("test."+name, old) })
}

func TestEstimateCountsSelectedClusters(t *testing.T) {
	all := matrix(withDefaults(app.Plugs{LogStores: app.Builtin().LogStores}), false)
	for _, c := range []struct {
		bench, skip string
		want        int
	}{
		{".", "", 48},
		{"Commit/store=wal", "", 12},
		{"Commit/wal/5/clients=1$", "", 3},
		{"Commit/(wal|bolt)///zones", "", 8},
		{"Other|Commit/wal|Commit/[/|(]?pebble", "", 24},
		{".", "Commit////regions", 32},
		{"Commit/nodes=5", "", 0},
	} {
		t.Run(c.bench, func(t *testing.T) {
			setFlag(t, "bench", c.bench)
			setFlag(t, "skip", c.skip)
			got := 0
			for _, s := range all {
				if selected("BenchmarkCommit/" + s.name(false)) {
					got++
				}
			}
			if got != c.want {
				t.Errorf("with -skip %q, %d clusters are selected, want %d", c.skip, got, c.want)
			}
		})
	}
}

func TestReport(t *testing.T) {
	const us = time.Microsecond
	near := limit{roundTrip: 50 * us, sync: 200 * us, sharedSync: 600 * us}
	far := limit{roundTrip: 40100 * us, sync: 200 * us, sharedSync: 600 * us}
	got := report(results{
		// Three runs of one setup, in which the disk explains most of the excess.
		{setup: setup{"wal", "tcp", 3, 1, 128, local}, cpus: 2, p50: 700 * us, p99: 9 * ms, limit: near},
		{setup: setup{"wal", "tcp", 3, 1, 128, local}, cpus: 2, p50: 600 * us, p99: 2 * ms, limit: near},
		{setup: setup{"wal", "tcp", 3, 1, 128, local}, cpus: 2, p50: 900 * us, p99: 3 * ms, limit: near},
		// A backend that is slow on an idle machine.
		{setup: setup{"wal", "unix", 3, 1, 128, local}, cpus: 2, p50: 5 * ms, p99: 6 * ms, busy: 0.1, limit: near},
		{setup: setup{"wal", "tcp", 5, 64, 128, local}, cpus: 2, p50: 5 * ms, p99: 12 * ms, busy: 0.9, limit: near},
		{setup: setup{"wal", "unix", 5, 64, 128, local}, cpus: 2, failed: true, limit: near},
		{setup: setup{"wal", "tcp", 5, 1, 128, regions}, cpus: 2, p50: 41 * ms, p99: 120 * ms, busy: 0.9, late: 30 * us, limit: far},
		{setup: setup{"wal", "unix", 5, 1, 128, regions}, cpus: 2, skipped: true, limit: far},
	})
	const want = `
Commit latency in ms as p50 / p99, with GOMAXPROCS=2

| network | nodes | clients | limit |           wal |      wal+unix |
| ------- | ----: | ------: | ----: | ------------: | ------------: |
| local   |     3 |       1 |  0.25 | 0.70 / 3.00 * | 5.00 / 6.00   |
| local   |     5 |      64 |  0.25 | 5.00 / 12.0 * |      failed   |
| regions |     5 |       1 |  40.3 | 41.0 /  120   |         n/a   |

- The limit is the round trip to the quorum plus one sync (0.20 ms), both measured in this run.
- In cells with a *, sharing this machine's CPUs and disk dominates. They overstate the latency of
  nodes on separate machines, and the cost of five nodes.
- Cells with n/a were not measured: only a transport that listens on TCP at Config.Bind and dials
  Config.Advertise can be delayed.
- In regions, the round trips to the followers are 20 and 40 ms, and with five nodes also 70 and 140
  ms. 5 nodes reach a quorum in 40 ms (measured: 40.1). Under load, the delay each way was 0.03 ms
  too long on average.

`
	if got != want {
		t.Errorf("got:%s\nwant:%s", got, want)
	}
}

func TestReportWarnsOfUselessResults(t *testing.T) {
	got := report(results{{setup: setup{"wal", "tcp", 3, 1, 128, zones}, limit: limit{roundTrip: 6 * ms, sync: time.Microsecond}}})
	for _, want := range []string{"Set TMPDIR", "idle machine"} {
		if !strings.Contains(got, want) {
			t.Errorf("the report of a busy machine without a disk lacks %q:%s", want, got)
		}
	}
}
