//go:build long

package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestCheck runs etcdctl's performance check. Its verdict depends on the machine.
func TestCheck(t *testing.T) {
	if os.Getenv("KEYVAL_TEST_MATRIX") != "full" {
		t.Skip("it takes more than a minute: make etcd-suites runs it")
	}
	t.Parallel()
	c := start(t, 3)
	for what, want := range map[string]string{"perf": "Throughput ", "datascale": "Approximate system memory used"} {
		// The exit code reports whether the results are good enough.
		out, _ := exec.Command(filepath.Join(programs, "etcdctl"), "--endpoints", strings.Join(c.nodes.Endpoints(), ","), "check", what).CombinedOutput()
		if !strings.Contains(string(out), want) {
			t.Errorf("check %s does not end: %s", what, out[max(0, len(out)-500):])
		}
	}
}
