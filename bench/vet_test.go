//go:build long

package bench

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/memstore"
)

// unsynced is a store that survives Close, as in the page cache, and never reaches a disk.
type unsynced struct{ logstore.Store }

func (unsynced) Close() error { return nil }

const entryPointEnv = "KEYVAL_TEST_BENCH_ENTRY_POINT"

// BenchmarkBadStores is the program that TestBadStoresAreNotApproved runs.
func BenchmarkBadStores(b *testing.B) {
	run := map[string]func(*testing.B, app.Plugs){"Run": Run, "RunSteady": RunSteady}[os.Getenv(entryPointEnv)]
	if run == nil {
		b.Skip("it is part of a test")
	}
	var cached sync.Map
	run(b, app.Plugs{LogStores: map[string]logstore.Opener{
		"fails": badTruncations["fails"].store.open, "panics": badTruncations["panics"].store.open, "overshoots": badTruncations["overshoots"].store.open,
		"volatile": memstore.Open, "works": boltstore.Open,
		"unsynced": func(dir string, _ logstore.Options) (logstore.Store, error) {
			s, _ := cached.LoadOrStore(dir, unsynced{memstore.New()})
			return s.(logstore.Store), nil
		},
		"wal": func(string, logstore.Options) (logstore.Store, error) {
			return nil, fmt.Errorf("on this system: %w", errors.ErrUnsupported)
		},
	}})
}

func TestBadStoresAreNotApproved(t *testing.T) {
	for entryPoint, pattern := range map[string]string{"Run": "BadStores//nodes=3//local", "RunSteady": "BadStores//nodes=3"} {
		t.Run(entryPoint, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^$", "-test.bench="+pattern, "-test.short", "-test.benchtime=5x", "-steady.duration=100ms", "-steady.value=128")
			cmd.Env = append(os.Environ(), entryPointEnv+"="+entryPoint)
			out, err := cmd.CombinedOutput()
			t.Logf("%s", out)
			if err == nil {
				t.Error("the benchmark passed")
			}
			const is = "( is not ranked, because it)? "
			for _, want := range []string{
				"fails" + is + "fails when its log is truncated: ", "panics" + is + "fails when its log is truncated: ", "overshoots" + is + "fails when its log is truncated: ",
				"volatile" + is + "loses its log", `\d ! \||volatile \(not durable\)`,
				"unsynced" + is + "(seems not to|may or may not) sync", // TMPDIR may be in memory
				"Continuing without the log store wal", `store=works/\S+ 5 `,
			} {
				if !regexp.MustCompile(want).MatchString(strings.Join(strings.Fields(string(out)), " ")) {
					t.Errorf("the output does not match %q", want)
				}
			}
			if got := strings.Count(string(out), "--- FAIL: BenchmarkBadStores/"); got != 3 {
				t.Errorf("%d stores failed, want 3", got)
			}
		})
	}
}

func TestVetTruncatesLongLog(t *testing.T) {
	store := altered{deleteRange: func(s logstore.Store, low, high uint64) error {
		if high-low > 8000 {
			return errBroken
		}
		return s.DeleteRange(low, high)
	}}
	if v := vet(t, store.open); !errors.Is(v.err, errBroken) {
		t.Errorf("got %v, want %v", v.err, errBroken)
	}
}
