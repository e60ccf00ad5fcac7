package offline

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/logstore"
)

func TestBackupReadsUpToDamage(t *testing.T) {
	overwrite := func(t *testing.T, elem ...string) {
		mustDo(t, os.WriteFile(filepath.Join(elem...), bytes.Repeat([]byte("garbage "), 2000), 0o600))
	}
	for _, store := range []string{"bolt", "pebble", "wal"} {
		for _, c := range []struct {
			name   string
			damage func(t *testing.T, path string)
			want   string
		}{
			{"entry", func(t *testing.T, path string) { replaceBelow(t, filepath.Join(path, "log"), "key25", "kez25") }, "22 keys"},
			{"marker", func(t *testing.T, path string) { overwrite(t, path, "keyval.json") }, "23 keys"},
			{"guard", func(t *testing.T, path string) { overwrite(t, path, "log", "guard.mark") }, "23 keys"},
			{"newest snapshot", func(t *testing.T, path string) { overwrite(t, addSnapshot(t, path, 29, "c1"), "state.bin") }, "23 keys"},
			{"whole log", func(t *testing.T, path string) {
				mustDo(t, filepath.WalkDir(filepath.Join(path, "log"), func(name string, e fs.DirEntry, err error) error {
					if err == nil && !e.IsDir() {
						overwrite(t, name)
					}
					return err
				}))
			}, "18 keys"},
		} {
			t.Run(store+"/"+c.name, func(t *testing.T) {
				t.Parallel()
				path := member(t, store, filled(t, 24))
				inLog(t, path, func(s logstore.Store) { mustDo(t, s.StoreLogs(aLog(25, 25))) })
				addSnapshot(t, path, 20, "c1")
				c.damage(t, path)
				untouched(t, path, func() {
					got := keyval("log", "backup", "-file", filepath.Join(t.TempDir(), "saved"), path)
					if got.code != cmdline.ExitFailure || !strings.Contains(got.stdout, c.want) || !strings.Contains(got.stderr, "may lack later writes") {
						t.Errorf("got %+v, want %s and exit code 1", got, c.want)
					}
				})
			})
		}
	}
}

func TestBackupNeedsSomethingIntact(t *testing.T) {
	path := member(t, "bolt", filled(t, 5))
	mustDo(t, os.WriteFile(filepath.Join(path, "keyval.json"), nil, 0o600))
	mustDo(t, os.RemoveAll(filepath.Join(path, "log")))
	got := keyval("log", "backup", "-file", filepath.Join(t.TempDir(), "saved"), path)
	if got.code != cmdline.ExitFailure || !strings.Contains(got.stderr, "from before the damage") {
		t.Errorf("got %+v, want a failure", got)
	}
}

// replaceBelow replaces text in all files below dir.
func replaceBelow(t *testing.T, dir, text, with string) {
	t.Helper()
	mustDo(t, filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		return os.WriteFile(name, bytes.ReplaceAll(b, []byte(text), []byte(with)), 0o600)
	}))
}
