//go:build long

package process_test

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
)

// firstRelease is the commit from which every later one must be able to upgrade a cluster.
const firstRelease = "d1b1f53"

// buildFirstRelease returns the path of that commit's program, which is built once and cached in bin.
func buildFirstRelease(t *testing.T) string {
	t.Helper()
	if out, err := exec.Command("git", "-C", root, "cat-file", "-e", firstRelease+"^{commit}").CombinedOutput(); err != nil {
		lacks := fmt.Sprintf("commit %s is not in this clone: git fetch --unshallow gets it (%v: %s)", firstRelease, err, out)
		if os.Getenv("CI") != "" {
			t.Fatal(lacks)
		}
		t.Skip(lacks)
	}
	program, err := oldProgram()
	if err != nil {
		t.Fatal(err)
	}
	return program
}

const root = "../../.."

// Build without the race detector, because the old program's races cannot be fixed.
var oldProgram = sync.OnceValues(func() (string, error) {
	from, err := filepath.Abs(root)
	if err != nil {
		return "", err
	}
	kept := filepath.Join(from, "bin", "releases", strings.Join([]string{firstRelease, runtime.GOOS, runtime.GOARCH}, "-"))
	if _, err := os.Stat(kept); err == nil {
		return kept, nil
	}
	source := filepath.Join(built, "source")
	for _, args := range [][]string{
		{"clone", "--quiet", "--shared", "--no-checkout", from, source},
		{"-C", source, "checkout", "--quiet", "--detach", firstRelease},
	} {
		if out, err := exec.Command("git", args...).CombinedOutput(); err != nil {
			return "", fmt.Errorf("git %s: %w\n%s", strings.Join(args, " "), err, out)
		}
	}
	program, err := buildWith("keyval-"+firstRelease, source, "github.com/forkbikash/keyval/apps/keyval", false)
	if err != nil {
		return "", err
	}
	return program, keep(program, kept)
})

// keep atomically copies a program to path.
func keep(program, path string) error {
	dir := filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o755); err != nil { //nolint:gosec // like the rest of bin
		return err
	}
	b, err := os.ReadFile(program)
	if err != nil {
		return err
	}
	part, err := os.MkdirTemp(dir, "part-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(part) //nolint:errcheck // best effort
	whole := filepath.Join(part, "keyval")
	if err := os.WriteFile(whole, b, 0o755); err != nil { //nolint:gosec // it must be executable
		return err
	}
	return os.Rename(whole, path)
}

// A cluster of the first release is upgraded while clients write: each node in turn is killed and
// restarted with the current program. Nodes of both releases become leader, send each other snapshots
// and have the same state. Afterwards the cluster uses the newest formats, and can still replay what it
// wrote in the older ones.
func TestRollingUpgrade(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := newCluster(t, store, eager...)
		c.program = buildFirstRelease(t)
		c.found()
		c.join(c.nodes[0])
		c.join(c.nodes[0])
		c.members(c.nodes...)

		acked := map[string]string{}
		under := func(when string, do func(*writes)) {
			t.Helper()
			w := startWriting(when, c.nodes...)
			w.awaitMore(t, 100)
			do(w)
			w.awaitMore(t, 100)
			maps.Copy(acked, w.stop())
			c.awaitKeys(acked, c.nodes...)
			c.awaitSameState()
			t.Logf("%s: %d writes are there", when, len(acked))
		}
		first, last := c.nodes[1], c.nodes[2]
		replaced := 0
		replace := func(n *node, program string) {
			t.Helper()
			replaced++
			under(fmt.Sprintf("replacement-%d-of-%s", replaced, n.id), func(w *writes) {
				kill9(n)
				w.awaitMore(t, 100) // the node receives these later
				n.program = program
				n.start()
				n.awaitReady()
			})
		}
		replace(first, binary) // the first node, still on the first release, is the leader
		replace(c.nodes[0], binary)
		replace(last, c.program) // an upgraded node is now the leader, and sends what this one missed
		c.expectNoHistory()
		upgraded := time.Now()
		replace(last, binary)
		for _, n := range c.nodes {
			await(t, "the newest formats", func() error {
				s, err := n.status()
				if err == nil && s.MinVersion != command.Version {
					err = fmt.Errorf("%s may write version %d of %d", n.id, s.MinVersion, command.Version)
				}
				return err
			})
		}
		c.expectHistorySince(t.Context(), upgraded)
		under("upgraded", func(*writes) {
			kill9(c.nodes...)
			c.startAll(c.nodes...)
		})

		old := c.nodes[0]
		kill9(old)
		old.program = c.program
		if err := old.launch(); err != nil {
			t.Fatal(err)
		}
		if code := old.code(t); code == 0 || !strings.Contains(old.stderr.String(), "newer version of keyval: upgrade this node") {
			t.Errorf("the first release ended with %d on newer data, and printed:\n%s", code, old.tail())
		}
	})
}
