//go:build long

package walstore

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

// A segment's first sync by a process is complete. Later ones leave out its timestamps.
func TestAppendsSyncOnlyData(t *testing.T) {
	const dirEnv = "WALSTORE_TEST_DIR"
	if dir := os.Getenv(dirEnv); dir != "" {
		for _, first := range []uint64{1, 4} { // a new segment, and then an existing one
			s, err := Open(dir, logstore.Options{})
			for i := uint64(0); i < 3 && err == nil; i++ {
				err = s.StoreLog(&raft.Log{Index: first + i, Term: 1})
			}
			if err != nil || s.Close() != nil {
				t.Fatalf("the store failed: %v", err)
			}
		}
		return
	}
	if err := exec.CommandContext(t.Context(), "strace", "true").Run(); err != nil && os.Getenv("KEYVAL_TEST_NO_SKIP") == "" {
		t.Skipf("needs strace: %v", err)
	}
	cmd := exec.CommandContext(t.Context(), "strace", "-f", "-y", "-e", "trace=fsync,fdatasync", os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), dirEnv+"="+t.TempDir())
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	var calls []string
	for _, m := range regexp.MustCompile(`(f\w*sync)\(\d+<.*\.wal>`).FindAllStringSubmatch(string(out), -1) {
		calls = append(calls, m[1])
	}
	// Opening an existing segment syncs it too.
	if got, want := strings.Join(calls, " "), "fsync fdatasync fdatasync fsync fsync fdatasync fdatasync"; got != want {
		t.Errorf("the segment was synced with %q, want %q\n%s", got, want, out)
	}
}
