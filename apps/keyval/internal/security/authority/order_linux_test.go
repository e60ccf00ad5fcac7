package authority

import (
	"path/filepath"
	"testing"

	"github.com/forkbikash/keyval/storage/synctrace"
)

func TestFolderSyncsInOrder(t *testing.T) {
	synctrace.Run(t, `\.tmp$`, func(dir string) {
		done := func(call string, err error) {
			if err != nil {
				t.Fatalf("%s: %v", call, err)
			}
			synctrace.Durable(t, call+" returns")
		}
		f := Folder(filepath.Join(dir, "security"))
		done("Begin", f.Begin())
		a, err := New()
		done("New", err)
		done("Keep", f.Keep(a))
		done("Finish", f.Finish())
		done("Remove", f.Remove())
	})
}
