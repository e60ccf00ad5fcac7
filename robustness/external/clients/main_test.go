//go:build long

package clients

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
)

// programs is a directory with etcdctl and keyval, created by TestMain. keyval is also linked there as
// etcd, so that it accepts etcd's flags.
var programs string

func TestMain(m *testing.M) {
	code, err := buildAndRun(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func buildAndRun(m *testing.M) (code int, err error) {
	if programs, err = os.MkdirTemp("", "keyval-clients-"); err != nil {
		return 0, err
	}
	defer os.RemoveAll(programs) //nolint:errcheck // best effort
	if err := fleet.Build(filepath.Join(programs, "etcdctl"), ".", "go.etcd.io/etcd/etcdctl/v3"); err != nil {
		return 0, err
	}
	if err := makePatient(); err != nil {
		return 0, err
	}
	program, err := fleet.TestProgram(keyval(), "../../../apps/keyval", ".")
	if err == nil && program != keyval() {
		err = os.Symlink(program, keyval())
	}
	if err != nil {
		return 0, err
	}
	if err := os.Symlink("etcd", filepath.Join(programs, "keyval")); err != nil {
		return 0, err
	}
	return m.Run(), nil
}
