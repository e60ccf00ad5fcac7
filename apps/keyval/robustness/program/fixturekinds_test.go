//go:build long

package program_test

import (
	"errors"
	"os"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

func TestReleasedMigratedData(t *testing.T) { forFixtures(t, "migrated", (*fixture).check) }
func TestReleasedSingleData(t *testing.T)   { forFixtures(t, "single", (*fixture).check) }
func TestReleasedEtcdData(t *testing.T)     { forFixtures(t, "etcd", (*fixture).check) }

// The members renew their certificates if those have expired. The CA never does.
func TestReleasedSecuredData(t *testing.T) {
	forFixtures(t, "secured", func(f *fixture) {
		f.check()
		f.admit(f.nodes[0], 0)
		f.node().start("-join", f.nodes[0].HTTP, "-join-token-file", f.join)
		f.members(f.nodes...)
		await(f.t, "a command to trust the CA", func() error {
			if got := f.launch(f.dir, []string{"KEYVAL_TOKEN=" + f.root.String()}, "get", "-endpoints", f.nodes[0].HTTP, "upgraded").result(f.t); got.code != 0 {
				return errors.New(got.stderr)
			}
			return nil
		})
	})
}

func TestReleasedSQLiteData(t *testing.T) {
	if os.Getenv(matrixEnv) != "full" {
		t.Skip("its program takes long to build: " + matrixEnv + "=full")
	}
	forFixtures(t, "sqlite", func(f *fixture) {
		f.program = harness.Build(f.t, "keyval-sqlite", "../../../keyval-sqlite", harness.RaceFlag, ".")
		f.check()
	})
}
