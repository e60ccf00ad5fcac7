package files_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
	"github.com/forkbikash/keyval/storage/synctrace"
)

func TestSyncsInOrder(t *testing.T) {
	synctrace.Run(t, `\.tmp$`, func(root string) {
		done := func(call string, err error) {
			if err != nil {
				t.Fatalf("%s: %v", call, err)
			}
			synctrace.Durable(t, call+" returns")
		}
		dir := filepath.Join(root, "a", "b")
		_, err := files.MkdirAll(dir)
		done("MkdirAll", err)
		for range 2 {
			done("WriteFile", files.WriteFile(filepath.Join(dir, "replaced"), []byte("x")))
		}
		f, err := os.Create(filepath.Join(dir, "finished"))
		if err == nil {
			_, err = f.WriteString("x")
		}
		done("Finish", files.Finish(f, err))
		done("Empty", files.Empty(dir))
	})
}
