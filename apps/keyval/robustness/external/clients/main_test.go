//go:build long

package clients

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// programs is a directory with etcdctl, created by TestMain. keyval is also linked there as etcd, so that
// it accepts etcd's flags.
var programs string

func TestMain(m *testing.M) { os.Exit(harness.Main(m, installPrograms, makePatient)) }

func installPrograms() error {
	program, err := harness.FindProgram()
	if err != nil {
		return err
	}
	programs = filepath.Dir(program)
	return errors.Join(os.Symlink(program, keyval()), fleet.Build(filepath.Join(programs, "etcdctl"), ".", "go.etcd.io/etcd/etcdctl/v3"))
}
