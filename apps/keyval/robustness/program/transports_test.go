//go:build long

package program_test

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// transportFlags are the flags that every node needs for a transport, in addition to its name.
var transportFlags = map[string]func(t *testing.T) []string{
	"tls": certificates,
}

// certificates creates certificates that all nodes of a cluster can share, because they run on one
// host.
func certificates(t *testing.T) []string {
	t.Helper()
	dir := t.TempDir()
	for _, args := range [][]string{{"cert", "init", dir}, {"cert", "issue", "-host", host, dir}} {
		if r := run(t, args...); r.code != 0 {
			t.Fatalf("%s: exit code %d: %s", args, r.code, r.stderr)
		}
	}
	node := filepath.Join(dir, host)
	return []string{"-raft-ca=" + filepath.Join(dir, "ca.crt"), "-raft-cert=" + node + ".crt", "-raft-key=" + node + ".key"}
}

// eachPlug runs test with every built-in transport and every built-in log store, in parallel. It uses
// the fewest pairs that cover them all.
func eachPlug(t *testing.T, test func(t *testing.T, store string, flags []string)) {
	t.Helper()
	plugs := app.Builtin()
	transports, stores := slices.Sorted(maps.Keys(plugs.Transports)), slices.Sorted(maps.Keys(plugs.LogStores))
	for i, transport := range transports {
		for k, store := range stores {
			if i%len(stores) != k && k%len(transports) != i && os.Getenv(matrixEnv) != "full" {
				continue
			}
			t.Run(transport+"/"+store, func(t *testing.T) {
				t.Parallel()
				flags := []string{"-transport=" + transport}
				if more := transportFlags[transport]; more != nil {
					flags = append(flags, more(t)...)
				}
				test(t, store, flags)
			})
		}
	}
}

// With every backend, a cluster loses its leader, which returns, and catches up a node that is too far
// behind for the log.
func TestEachTransportAndLogStore(t *testing.T) {
	t.Parallel()
	eachPlug(t, func(t *testing.T, store string, flags []string) {
		c := startCluster(t, store, 3, slices.Concat(flags, frequentSnapshots, harness.Timeouts(time.Second))...)
		w := startWriting("key", c.nodes...)
		w.awaitMore(t, 50)
		away := c.leader()
		kill9(away)
		w.awaitMore(t, 50)
		away.start("-join", c.leader().HTTP) // a node that persists nothing must join again
		awaitCut(t, 1, c.nodes...)
		acked := w.stop()

		fresh := c.join(c.leader())
		c.awaitKeys(acked, c.nodes...)
		fresh.awaitInstalled()
		c.awaitSameState()
	})
}
