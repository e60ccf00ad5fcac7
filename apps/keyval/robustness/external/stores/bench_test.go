//go:build long

package main

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/bench"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/pebblestore"
	"github.com/forkbikash/keyval/storage/sqlitestore"
	"github.com/forkbikash/keyval/storage/walstore"
)

var (
	rounds = flag.Int("rounds", 3, "how often BenchmarkSteady measures each store")
	only   = flag.String("store", "", "measure this store in this process")
)

// engines returns the stores on disk without the guard, which the benchmark adds as a node does.
func engines() map[string]logstore.Opener {
	ours := map[string]logstore.Opener{"bolt": boltstore.Open, "wal": walstore.Open, "pebble": pebblestore.Open, "sqlite": sqlitestore.Open}
	all := maps.Clone(ours)
	for _, s := range contestants() {
		if !s.Volatile && ours[strings.TrimSuffix(s.Name, "store")] == nil {
			all[s.Name] = s.Open
		}
	}
	return all
}

// BenchmarkSteady measures every store on disk for make log-store-table. The stores alternate, and each
// round has its own process, because a store may panic, exit or hang.
func BenchmarkSteady(b *testing.B) {
	stores := engines()
	if *only != "" {
		bench.RunSteady(b, app.Plugs{LogStores: map[string]logstore.Opener{*only: stores[*only]}})
		return
	}
	for range *rounds {
		for _, name := range slices.Sorted(maps.Keys(stores)) {
			fmt.Print(measure(b, name))
		}
	}
	b.SkipNow() // it has no result of its own
}

// measure returns the benchmark lines of one round, or a line that says why there are none.
func measure(b *testing.B, store string) (lines string) {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), 10*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0], append(os.Args[1:], "-test.short", "-store="+store)...)
	cmd.Env = append(os.Environ(), "TMPDIR="+b.TempDir()) // a process that dies leaves its files
	out, err := cmd.CombinedOutput()
	for line := range strings.Lines(string(out)) {
		if strings.HasPrefix(line, "BenchmarkSteady/") && strings.Contains(line, "p50-ms") {
			lines += line
		}
	}
	if err != nil || lines == "" {
		return fmt.Sprintf("cannot-run: %s\n\t%s\n", store, strings.ReplaceAll(string(out[:min(len(out), 2000)]), "\n", "\n\t"))
	}
	return lines
}
