//go:build long

package kubernetes

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"k8s.io/klog/v2"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
)

// program is the keyval under test: the one that KEYVAL_TEST_BINARY names, or one that TestMain builds.
var program string

func TestMain(m *testing.M) {
	flag.Parse()
	if !testing.Verbose() {
		klog.LogToStderr(false) // Kubernetes logs every lost connection
		klog.SetOutput(nil)
	}
	code, err := buildAndRun(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func buildAndRun(m *testing.M) (code int, err error) {
	dir, err := os.MkdirTemp("", "keyval-kubernetes-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // best effort
	if program, err = fleet.TestProgram(filepath.Join(dir, "keyval"), "../../../apps/keyval", "."); err != nil {
		return 0, err
	}
	return m.Run(), nil
}
