//go:build long

package differential

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
)

var (
	firstSeed = flag.Uint64("seed", 1, "seed of the first run")
	hours     = flag.Float64("hours", 0, "begin further runs, with the seeds that follow, for so long")
	requests  = flag.Int("requests", 1500, "how many requests a run sends")
)

// etcdEnv names the etcd to compare with.
const etcdEnv = "KEYVAL_TEST_ETCD"

// keyval is the program under test: the one that KEYVAL_TEST_BINARY names, or one that TestMain builds.
var keyval string

func TestMain(m *testing.M) {
	flag.Parse()
	code, err := buildAndRun(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func buildAndRun(m *testing.M) (code int, err error) {
	if os.Getenv(etcdEnv) == "" {
		return m.Run(), nil
	}
	dir, err := os.MkdirTemp("", "keyval-differential-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // best effort
	if keyval, err = fleet.TestProgram(filepath.Join(dir, "keyval"), "../../../../apps/keyval", "."); err != nil {
		return 0, err
	}
	return m.Run(), nil
}

// TestLikeEtcd sends the same requests to keyval and to etcd.
func TestLikeEtcd(t *testing.T) {
	etcd := os.Getenv(etcdEnv)
	if etcd == "" {
		t.Skipf("%s names no etcd, so keyval's answers are not compared with one: make tools-etcd builds it as bin/tools/etcd-*/server", etcdEnv)
	}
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
