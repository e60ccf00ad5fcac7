//go:build long

package program_test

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

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/core/command"
)

const (
	lastRelease = "9748e300"
	oldRelease  = "514f6b48" // the last one that can write a format below command.OldestWritten
)

// releases has the releases that the tests build and run: the last one of each format that a cluster can
// hold. Fixtures stand for the others.
var releases = map[string]uint32{oldRelease: 11, lastRelease: 12}

// forReleases runs test in parallel for each release.
func forReleases(t *testing.T, test func(t *testing.T, release string)) {
	t.Helper()
	for release := range releases {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			test(t, release)
		})
	}
}

const root = "../../../.."

var oldPrograms = func() map[string]func() (string, error) {
	all := map[string]func() (string, error){}
	for commit := range releases {
		all[commit] = sync.OnceValues(func() (string, error) { return buildCommit(commit) })
	}
	return all
}()

// buildRelease returns the path of a release's program, which is built once and cached in bin.
func buildRelease(t *testing.T, commit string) string {
	t.Helper()
	harness.NeedCommand(t, "commit "+commit+", which git fetch --unshallow gets", "git", "-C", root, "cat-file", "-e", commit+"^{commit}")
	program, err := oldPrograms[commit]()
	if err != nil {
		t.Fatal(err)
	}
	return program
}

// buildCommit builds without the race detector, because an old program's races cannot be fixed.
func buildCommit(commit string) (string, error) {
	from, err := filepath.Abs(root)
	if err != nil {
		return "", err
	}
	kept := filepath.Join(from, "bin", "releases", strings.Join([]string{commit, runtime.GOOS, runtime.GOARCH}, "-"))
	if _, err := os.Stat(kept); err == nil {
		return kept, nil
	}
	source, err := os.MkdirTemp("", "keyval-source-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(source) //nolint:errcheck // best effort
	for _, args := range [][]string{
		{"clone", "--quiet", "--shared", "--no-checkout", from, source},
		{"-C", source, "checkout", "--quiet", "--detach", commit},
	} {
		if out, err := exec.Command("git", args...).CombinedOutput(); err != nil {
			return "", fmt.Errorf("git %s: %w\n%s", strings.Join(args, " "), err, out)
		}
	}
	// Another run may be doing the same, so the program appears atomically.
	part := fmt.Sprint(kept, ".", os.Getpid())
	if err := fleet.Build(part, source, harness.Package); err != nil {
		return "", err
	}
	return kept, os.Rename(part, kept)
}

func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	for commit := range releases {
		t.Run(commit, func(t *testing.T) { testRollingUpgrade(t, commit) })
	}
}

// A cluster of an earlier release is upgraded while clients write: each node in turn is killed and
// restarted with the current program. Nodes of both releases become leader, send each other snapshots
// and have the same state. Afterwards the cluster uses the newest formats, and can still replay what it
// wrote in the older ones.
func testRollingUpgrade(t *testing.T, release string) {
	onStore(t, func(t *testing.T, store string) {
		c := newCluster(t, store, eager...)
		c.program = buildRelease(t, release)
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
			under(fmt.Sprintf("replacement-%d-of-%s", replaced, n.ID), func(w *writes) {
				kill9(n)
				w.awaitMore(t, 100) // the node receives these later
				n.program = program
				n.start()
				n.awaitReady()
			})
		}
		replace(first, binary) // the first node, still on the old release, is the leader
		replace(c.nodes[0], binary)
		replace(last, c.program) // an upgraded node is now the leader, and sends what this one missed
		replace(last, binary)
		c.awaitFormat(command.Version)
		under("upgraded", func(*writes) {
			kill9(c.nodes...)
			c.startAll(c.nodes...)
		})
		if releases[release] < command.Version {
			c.nodes[0].expectTooNewFor(c.program)
		} else {
			replace(c.nodes[0], c.program)
		}
	})
}

// expectTooNewFor kills n, and checks that an old program refuses its directory.
func (n *node) expectTooNewFor(program string) {
	t := n.c.t
	t.Helper()
	kill9(n)
	n.program = program
	if err := n.launch(); err != nil {
		t.Fatal(err)
	}
	if code := n.Code(t); code == 0 || !strings.Contains(n.Stderr.String(), "newer version of keyval: upgrade this node") {
		t.Errorf("the old release ended with %d on newer data, and printed:\n%s", code, n.Tail())
	}
}

// The last release's command line, and therefore its Go client, works with a current node.
func TestCommandsOfLastRelease(t *testing.T) {
	t.Parallel()
	old, c := buildRelease(t, lastRelease), startCluster(t, "", 1)
	lease := strings.TrimSpace(c.oldCommand(old, "lease", "grant", "1h"))
	for _, step := range []struct{ line, want string }{
		{"put -lease " + lease + " a 1", ""},
		{"get a", "1"},
		{"list a", "a"},
		{"export a", `"key":"a"`},
		{"lock once /bin/echo held", "held"},
		{"elect once value -- /bin/echo leads", "leads"},
		{"lease list", lease},
		{"members", "node0"},
		{"status", "node0"},
		{"del a", ""},
		{"lease revoke " + lease, ""},
	} {
		if got := c.oldCommand(old, strings.Fields(step.line)...); !strings.Contains(got, step.want) {
			t.Errorf("keyval %s printed %q, want %q", step.line, got, step.want)
		}
	}
}
