//go:build long

package sqlitestore

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

// A killed process's write-ahead log may have failed to sync, so Open writes it again.
func TestOpenRewritesWriteAheadLog(t *testing.T) {
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	written := func() (n int) {
		counts, err := os.ReadFile("/proc/self/io")
		if err != nil {
			t.Skipf("this kernel does not count writes: %v", err)
		}
		_, err = fmt.Sscanf(string(counts), "rchar: %d\nwchar: %d", new(int), &n)
		check(err)
		return n
	}
	const size = 200_000
	dir, killed := t.TempDir(), t.TempDir()
	s, err := Open(dir, logstore.Options{})
	check(err)
	check(s.StoreLog(&raft.Log{Index: 1, Data: make([]byte, size)}), os.CopyFS(killed, os.DirFS(dir)), s.Close())

	before := written()
	s, err = Open(killed, logstore.Options{})
	check(err)
	if n := written() - before; n < size {
		t.Errorf("Open wrote %d bytes, want at least %d", n, size)
	}
	check(s.GetLog(1, new(raft.Log)), s.Close())
}
