//go:build unix && long

package program_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// moveToDisks moves each part of the data directory $1 to a world-readable directory, as another disk
// might be, and leaves a symbolic link.
const moveToDisks = `set -e
for part in log snapshots shadow; do
	mkdir -m 755 "$1-$part" && mkdir -m 0 "$1-$part/lost+found"
	mv "$1/$part"/* "$1-$part" && rmdir "$1/$part" && ln -s "$1-$part" "$1/$part"
done`

// A node whose directories are on other disks restarts after a kill, makes them private, and ignores
// the file system's own files in them.
func TestDataDirectorySpansDisks(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := newCluster(t, store, append([]string{"-shadow-log-store=bolt"}, eager...)...)
		n := c.node()
		home := filepath.Dir(n.Dir)
		chmod(t, filepath.Dir(c.dir), 0o755) // which t.TempDir made private
		user := unprivileged(t, home)
		asUser := func(program string, args ...string) *process {
			t.Helper()
			return launchAs(t, user, program, home, []string{"HOME=" + home}, args...)
		}
		run := func() {
			t.Helper()
			n.adopt(asUser(binary, n.args()...))
			n.awaitReady()
		}
		sh := func(script string) {
			t.Helper()
			if p := asUser("/bin/sh", "-c", script, "sh", n.Dir); p.Code(t) != 0 {
				t.Fatal(p.Tail())
			}
		}
		sh(`mkdir -m 755 "$1" && mkdir -m 0 "$1/lost+found"`)
		run()
		for range 60 {
			n.put("key", "value")
		}
		awaitSnapshot(t, n)
		kill9(n)
		sh(moveToDisks)
		run()
		if err := n.has("key", "value"); err != nil {
			t.Error(err)
		}
		for _, part := range []string{"log", "snapshots", "shadow"} {
			if info, err := os.Stat(n.Dir + "-" + part); err != nil || info.Mode().Perm()&0o077 != 0 {
				t.Errorf("%s is open to others: %v, %v", part, info, err)
			}
		}
		kill9(n)

		to := map[string]string{"bolt": "wal", "wal": "bolt", "pebble": "bolt"}[store]
		p := asUser(binary, "log", "migrate", "-prune", "-to", to, n.Dir)
		if code := p.Code(t); code != 0 || !strings.Contains(p.Stdout.String(), "the old log is still in "+n.Dir+"-log;") {
			t.Errorf("it exited with %d and does not say what became of the log:\n%s", code, p.Tail())
		}
		if _, err := os.Lstat(filepath.Join(n.Dir, "log")); err == nil {
			t.Error("the link to the old log is still there")
		}
	})
}
