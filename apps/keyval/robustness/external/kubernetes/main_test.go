//go:build long

package kubernetes

import (
	"flag"
	"os"
	"testing"

	"k8s.io/klog/v2"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// program is the keyval under test.
var program string

func TestMain(m *testing.M) {
	flag.Parse()
	if !testing.Verbose() {
		klog.LogToStderr(false) // Kubernetes logs every lost connection
		klog.SetOutput(nil)
	}
	os.Exit(harness.Main(m, func() (err error) {
		program, err = harness.FindProgram()
		return err
	}))
}
