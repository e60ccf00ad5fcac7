package files_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
)

func TestSizeCountsAFileOnce(t *testing.T) {
	dir := t.TempDir()
	err := errors.Join(
		os.WriteFile(filepath.Join(dir, "a"), make([]byte, 1000), 0o600),
		os.WriteFile(filepath.Join(dir, "b"), make([]byte, 1000), 0o600),
		os.Mkdir(filepath.Join(dir, "d"), 0o700),
		os.Link(filepath.Join(dir, "a"), filepath.Join(dir, "d", "link")),
	)
	if err != nil {
		t.Fatal(err)
	}
	if size, err := files.Size(dir); err != nil || size != 2000 {
		t.Errorf("got %d, %v; want the 2000 bytes of two files", size, err)
	}
}
