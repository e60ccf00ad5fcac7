//go:build long

package sqlitestore

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

func TestCheckFiles(t *testing.T) {
	for _, name := range []string{fileName, fileName + "-wal"} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			opened, err := Open(dir, logstore.Options{})
			if err != nil {
				t.Fatal(err)
			}
			s := opened.(*Store)
			defer s.Close() //nolint:errcheck // the directory is removed
			if err := errors.Join(s.StoreLog(&raft.Log{Index: 1}), s.Scrub(), s.CheckFiles(), os.Remove(filepath.Join(dir, name))); err != nil {
				t.Fatal(err)
			}
			if err := s.CheckFiles(); err == nil || !strings.Contains(err.Error(), name+" is gone") {
				t.Errorf("got %v, want an error that names the file", err)
			}
		})
	}
}
