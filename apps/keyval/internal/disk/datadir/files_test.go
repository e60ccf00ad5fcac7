package datadir_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
)

func TestSizeCountsAFileOnce(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"a", "b"} {
		mustDo(t, os.WriteFile(filepath.Join(dir, name), make([]byte, 1000), 0o600))
	}
	mustDo(t, os.Mkdir(filepath.Join(dir, "d"), 0o700))
	mustDo(t, os.Link(filepath.Join(dir, "a"), filepath.Join(dir, "d", "link")))
	if size, err := datadir.Size(dir); err != nil || size != 2000 {
		t.Errorf("got %d, %v; want the 2000 bytes of two files", size, err)
	}
}
