//go:build long

package program_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func TestInMemoryNodeWritesNothing(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"-inmem", "-log-store=inmem"} {
		t.Run(flag, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, "", append([]string{flag}, eager...)...)
			c.found()
			c.join(c.nodes[0])
			w := startWriting("key", c.nodes...)
			w.awaitMore(t, 200) // enough for snapshots
			acked := w.stop()
			c.awaitKeys(acked, c.nodes...)
			for _, n := range c.nodes {
				// Its working and home directory is the data directory's parent.
				if files := tree(t, filepath.Dir(n.Dir)); len(files) != 0 {
					t.Errorf("%s left %v", n.ID, files)
				}
				n.expectNoOpenFile(t)
				if code := n.term(); code != 0 {
					t.Errorf("%s ended with %d", n.ID, code)
				}
			}
		})
	}
}

// expectNoOpenFile checks that the process has no file open for writing, on systems that expose this.
func (n *node) expectNoOpenFile(t *testing.T) {
	t.Helper()
	if runtime.GOOS != "linux" {
		return
	}
	proc := fmt.Sprintf("/proc/%d", n.Cmd.Process.Pid)
	open, err := os.ReadDir(proc + "/fd")
	if err != nil || len(open) == 0 {
		t.Fatalf("what %s has open: %v, %v", n.ID, open, err)
	}
	for _, fd := range open {
		name, err := os.Readlink(filepath.Join(proc, "fd", fd.Name()))
		if err != nil || !filepath.IsAbs(name) || strings.HasPrefix(name, "/dev/") {
			continue // closed meanwhile, or not a file
		}
		info, err := os.ReadFile(filepath.Join(proc, "fdinfo", fd.Name()))
		if errors.Is(err, fs.ErrNotExist) {
			continue // closed meanwhile
		}
		var pos, flags int
		if _, err := fmt.Sscanf(string(info), "pos: %d\nflags: %o", &pos, &flags); err != nil {
			t.Errorf("how %s has %s open: %v in %q", n.ID, name, err, info)
		}
		if err == nil && flags&(os.O_WRONLY|os.O_RDWR) != 0 {
			t.Errorf("%s has %s open for writing", n.ID, name)
		}
	}
}
