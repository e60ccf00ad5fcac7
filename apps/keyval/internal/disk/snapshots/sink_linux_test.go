package snapshots

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// A kill during the removal must not leave half a snapshot under the name of a complete one.
func TestFailedSnapshotIsRenamedBeforeRemoval(t *testing.T) {
	s := begin(t, mustOpenSnapshots(t, t.TempDir())).(*sink)
	dir, err := os.Open(s.dir)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close() //nolint:errcheck // it was only read
	s.SnapshotSink = failedSync{s.SnapshotSink, func() {}}
	if s.Close() == nil {
		t.Fatal("Close succeeded, want an error")
	}
	got, err := os.Readlink(fmt.Sprint("/proc/self/fd/", dir.Fd()))
	if want := partial + " (deleted)"; !strings.HasSuffix(got, want) {
		t.Errorf("got last name %q, error %v; want the suffix %q", got, err, want)
	}
}
