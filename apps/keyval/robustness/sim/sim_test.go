package sim

import (
	"fmt"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(400) // a run has a small heap and allocates a lot
	}
	os.Exit(m.Run())
}

// setting reads a number from the environment.
func setting(t *testing.T, name string, or uint64) uint64 {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return or
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s=%s: want a whole number", name, text)
	}
	return n
}

// TestFaults checks that clusters keep their guarantees under every mix of faults. It makes
// KEYVAL_SIM_RUNS runs of KEYVAL_SIM_MINUTES each, in virtual time, beginning with the seed
// KEYVAL_SIM_SEED. KEYVAL_SIM_FAULTS restricts the faults to a comma-separated list, and
// KEYVAL_SIM_CLOCKS=wild lets clocks drift in every run. Every fifth run checks liveness, and with
// KEYVAL_SIM_SLOW=1 all do. KEYVAL_SIM_RESULTS names a file that gets one line per run. Runs that are
// already in it are not repeated. Every seventh run has an archiver, and with KEYVAL_SIM_ARCHIVE=1 all do.
func TestFaults(t *testing.T) {
	length := time.Duration(setting(t, "KEYVAL_SIM_MINUTES", 3)) * time.Minute
	simulate(t, setting(t, "KEYVAL_SIM_SEED", 3), setting(t, "KEYVAL_SIM_RUNS", 1), length)
}

func simulate(t *testing.T, first, runs uint64, length time.Duration) {
	t.Helper()
	all := readResults(t, os.Getenv("KEYVAL_SIM_RESULTS"))
	t.Cleanup(func() { t.Log(all) })
	for i := range runs {
		seed := first + i
		if all.has(seed) {
			continue
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			begun := time.Now()
			c := Config{
				Seed: seed, Nodes: []int{3, 3, 5}[seed%3], Length: length, Archive: seed%7 == 3 || os.Getenv("KEYVAL_SIM_ARCHIVE") == "1",
				Connections: seed%4 == 1, Quiet: seed%8 > 1, ClockDrift: seed%4 == 0 || os.Getenv("KEYVAL_SIM_CLOCKS") == "wild",
			}
			if c.Slow = seed%5 == 0 || os.Getenv("KEYVAL_SIM_SLOW") == "1"; c.Slow {
				c.ClockDrift = false
			}
			if seed%4 == 3 {
				c.Remembered = 20
			}
			if seed%8 == 6 {
				c.SnapshotDir = t.TempDir()
			}
			if names := os.Getenv("KEYVAL_SIM_FAULTS"); names != "" {
				c.Faults = strings.Split(names, ",")
			}
			r := Run(t, c)
			all.add(t, resultOf(c, r, time.Since(begun)))
			if err := r.Err(); err != nil {
				t.Errorf("seed %d: %v\nwhat happened is in %s", seed, err, r.Save(t, os.Getenv("KEYVAL_SIM_DIR")))
			}
		})
	}
}
