package authority

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

// The keys of a killed node are removed, and those of a running node are kept.
func TestStaleTemporaryFoldersAreRemoved(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv("TMP", os.Getenv("TMPDIR"))
	killed, lock, err := Temporary()
	if err != nil {
		t.Fatal(err)
	}
	runs, held, err := Temporary()
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close() //nolint:errcheck // the test is over
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	long := time.Now().Add(-time.Hour)
	for _, f := range []Folder{killed, runs} {
		if err := os.Chtimes(filepath.Join(string(f), lockName), long, long); err != nil {
			t.Fatal(err)
		}
	}
	_, third, err := Temporary()
	if err != nil {
		t.Fatal(err)
	}
	defer third.Close() //nolint:errcheck // the test is over
	if _, err := os.Stat(string(killed)); !os.IsNotExist(err) {
		t.Errorf("what a killed node left is still there: %v", err)
	}
	if _, err := os.Stat(string(runs)); err != nil {
		t.Errorf("the folder of a node that runs: %v", err)
	}
}
