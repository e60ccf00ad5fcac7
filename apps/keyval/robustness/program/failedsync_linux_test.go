//go:build long

package program_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// startTraced starts the node under strace with the given options. It returns a function that reads
// the trace of the node's syncs.
func (n *node) startTraced(options ...string) (trace func() string) {
	t := n.c.t
	t.Helper()
	harness.NeedCommand(t, "strace", "strace", "-D", "true")
	file := filepath.Join(n.c.dir, "trace")
	// With -D, the node is the test's own child, and can be killed as usual.
	args := slices.Concat([]string{"-D", "-f", "-y", "-o", file, "-e", "trace=fsync"}, options, []string{binary}, n.args())
	n.program, n.c.line = "strace", func(*node) []string { return args }
	n.start()
	n.program, n.c.line = "", nil
	return func() string {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
}

// The previous process may have changed a directory and then failed to sync it, or been killed.
func TestStartSyncsExistingDirectories(t *testing.T) {
	t.Parallel()
	n := newCluster(t, "wal", "-secure").node()
	check := func(when string, dirs ...string) {
		t.Helper()
		trace := n.startTraced()
		kill9(n)
		// The first write to the log may already depend on the directories.
		before, _, _ := strings.Cut(trace(), filepath.Join(n.Dir, "log"))
		for _, dir := range dirs {
			if !strings.Contains(before, dir+">") {
				t.Errorf("%s did not sync %s before it opened the log", when, dir)
			}
		}
	}
	if err := os.Mkdir(n.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	check("the first start", filepath.Dir(n.Dir), n.c.dir)
	check("a restart", n.Dir, n.security(), filepath.Join(n.Dir, "snapshots"))
}

func TestPurgeSyncsDirectories(t *testing.T) {
	t.Parallel()
	n := startCluster(t, "wal", 1).nodes[0]
	kill9(n)
	succeeds(t, "migrate", "-to", "bolt", n.Dir)
	n.c.store = "bolt"
	trace := n.startTraced()
	n.awaitReady()
	check := func(patterns ...string) {
		t.Helper()
		n.put("password", "secret")
		n.put("password", "changed")
		from := len(trace())
		if r := run(t, "purge", "-yes", "-endpoints", n.HTTP, "password"); r.code != 0 {
			t.Fatal(r.stderr)
		}
		n.awaitPurged(0)
		for _, p := range patterns {
			if !regexp.MustCompile(regexp.QuoteMeta(n.Dir) + p + ">").MatchString(trace()[from:]) {
				t.Errorf("the purge did not sync %s%s", n.Dir, p)
			}
		}
	}
	// The old log may be a mount point, which remains.
	check("/log", `/snapshots/[\d-]+\.tmp`)
	// No old log is left, as when a purge is retried because it failed to sync the removal.
	check("")
}

func TestSecureSyncsDataDirectory(t *testing.T) {
	t.Parallel()
	n := newCluster(t, "wal").node()
	trace := n.startTraced()
	n.awaitReady()
	// The folder exists if an earlier attempt created it and then failed to sync.
	if err := os.Mkdir(n.security(), 0o700); err != nil {
		t.Fatal(err)
	}
	from := len(trace())
	if r := runIn(t, n.c.dir, "secure", "-endpoints", n.HTTP); r.code != 0 {
		t.Fatal(r.stderr)
	}
	if got := trace()[from:]; !strings.Contains(got, n.Dir+">") {
		t.Errorf("the node did not sync %s:\n%s", n.Dir, got)
	}

	if r := runIn(t, n.c.dir, "secure", "-off"); r.code != 0 {
		t.Fatal(r.stderr)
	}
	if got := trace(); strings.LastIndex(got, n.Dir+">") < strings.LastIndex(got, n.security()) {
		t.Errorf("the node did not sync the removal of %s", n.security())
	}
}
