//go:build linux && long

package process

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

func TestMain(m *testing.M) {
	MaybeRunUntrustedClients()
	os.Exit(harness.Main(m))
}

// Clusters of each log store and each transport survive faults concurrently. One is secured, and one
// faces only untrusted clients.
func TestFaults(t *testing.T) {
	binary := harness.Program(t)
	for seed, only := range []string{"", "", "", "abuse"} {
		o := Choose(uint64(seed))
		if o.Only = only; only != "" {
			o.Store = "bolt"
		}
		how := ""
		if o.Secured = o.Transport == "tls"; o.Secured {
			o.Transport, how = "tcp", "secured "
		}
		t.Run(strings.TrimSpace(how+o.Store+" on "+o.Transport+" "+only), func(t *testing.T) {
			t.Parallel()
			o.Binary, o.Dir, o.Length = binary, t.TempDir(), 15*time.Second
			o.MaxUntrusted = 1000 // the race detector is slow enough already
			r, err := Run(t.Context(), o)
			if err != nil {
				t.Fatal(err)
			}
			for _, b := range r.Broken {
				t.Error(b)
			}
			for _, f := range r.Faults {
				t.Logf("%v to %v: %s %s %s", f.From.Round(time.Millisecond), f.To.Round(time.Millisecond), f.Name, f.On, f.Note)
			}
			t.Logf("%d calls, recovered in %v, undecided %v", len(r.History.Ops), r.Recovery, r.Undecided)
			if t.Failed() {
				t.Logf("go run ./apps/keyval/robustness/cmd/soak -length 15s -seed %d -only %q does it again, and keeps what the nodes left", o.Seed, o.Only)
			}
			if len(r.LeftOut) > 0 {
				t.Run("other faults", func(t *testing.T) { harness.Need(t, "root, ip and strace", fmt.Errorf("%q", r.LeftOut)) })
			}
		})
	}
}
