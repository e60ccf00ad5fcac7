//go:build long

package differential

import (
	"flag"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

var (
	firstSeed = flag.Uint64("seed", 1, "seed of the first run")
	hours     = flag.Float64("hours", 0, "begin further runs, with the seeds that follow, for so long")
	requests  = flag.Int("requests", 1500, "how many requests a run sends")
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// TestLikeEtcd sends the same requests to keyval and to etcd.
func TestLikeEtcd(t *testing.T) {
	etcd := harness.NeedEtcd(t)
	end := time.Now().Add(time.Duration(*hours * float64(time.Hour)))
	for seed := *firstSeed; ; seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Run("requests", func(t *testing.T) { compareRequests(t, etcd, seed) })
			t.Run("rights", func(t *testing.T) { compareRights(t, etcd, seed) })
			t.Run("large", func(t *testing.T) { compareLarge(t, etcd, seed) })
			t.Run("lists", func(t *testing.T) { checkLists(t, etcd, seed) })
		})
		if !time.Now().Before(end) {
			return
		}
	}
}
