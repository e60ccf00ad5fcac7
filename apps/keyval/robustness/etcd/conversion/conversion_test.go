//go:build linux && long

package conversion

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed")
	seeds     = flag.Uint64("seeds", 1, "how many seeds to run on each release")
	etcds     = flag.String("etcd", "", "directories with the programs of etcd's releases, separated by commas")
)

// A release is the programs of one version of etcd.
type release struct {
	minor            int
	server, restorer string
}

// releases returns those that -etcd names, by default 3.4, and then 3.7.
func releases(t *testing.T) (all []release) {
	t.Helper()
	dirs := strings.Split(*etcds, ",")
	if *etcds == "" {
		dirs = []string{harness.Path("bin/tools/etcd34")}
		if _, err := os.Stat(dirs[0]); err != nil {
			dirs = nil
			t.Run("3.4", func(t *testing.T) { harness.Need(t, "etcd 3.4, which make tools-etcd34 installs", err) })
		}
	}
	for _, dir := range dirs {
		r := release{server: filepath.Join(dir, "server"), restorer: filepath.Join(dir, "etcdutl")}
		if _, err := os.Stat(r.server); err != nil { // Debian's packages
			r = release{server: filepath.Join(dir, "server-package/usr/bin/etcd"), restorer: filepath.Join(dir, "client-package/usr/bin/etcdctl")}
		}
		all = append(all, r)
	}
	all = append(all, release{server: harness.NeedEtcd(t), restorer: harness.NeedEtcdTool(t, "etcdutl")})
	for i := range all {
		out, err := exec.CommandContext(t.Context(), all[i].server, "--version").Output()
		if err == nil {
			_, err = fmt.Sscanf(string(out), "etcd Version: 3.%d", &all[i].minor)
		}
		if err != nil {
			t.Fatalf("%s: %v", all[i].server, err)
		}
	}
	return all
}

// newCluster starts etcd. Its files are kept if the test fails.
func newCluster(t *testing.T, r release, seed uint64) *cluster {
	t.Helper()
	c := &cluster{t: t, release: r, root: harness.Dir(t), rand: rand.New(rand.NewPCG(seed, uint64(r.minor)))}
	c.found()
	return c
}

func TestConversion(t *testing.T) {
	all, keyval := releases(t), harness.Program(t)
	var refused atomic.Uint64
	t.Cleanup(func() {
		const meaningful = 30 // fewer seeds say little about the share
		total := *seeds * uint64(len(all))
		if t.Logf("%d of %d seeds were refused", refused.Load(), total); total >= meaningful && refused.Load() > total/10 {
			t.Error("nine seeds in ten must convert")
		}
	})
	for _, r := range all {
		t.Run(fmt.Sprint("3.", r.minor), func(t *testing.T) {
			t.Parallel()
			for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
				t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
					t.Parallel()
					c := newCluster(t, r, seed)
					c.live()
					c.checkRunning(keyval)
					c.end()
					if !c.move(keyval) {
						refused.Add(1)
					}
				})
			}
		})
	}
}

// check runs keyval etcd check with a member's flags.
func (c *cluster) check(keyval string, m *member, args ...string) (report string, ok bool) {
	c.t.Helper()
	temp := filepath.Join(c.root, c.name("temp"))
	c.must(os.Mkdir(temp, 0o700))
	cmd := exec.CommandContext(c.t.Context(), keyval, slices.Concat([]string{"etcd", "check"}, c.flagsOf(m), args)...)
	cmd.Env = []string{"TMPDIR=" + temp}
	out, err := cmd.CombinedOutput()
	if code := cmd.ProcessState.ExitCode(); code != 0 && code != 1 {
		c.t.Fatalf("the check failed: %v\n%s", err, out)
	}
	c.must(os.Remove(temp)) // it fails if the check has left a file
	return string(out), err == nil
}

// wantCounts verifies the numbers in a report.
func (c *cluster) wantCounts(report string, s *state) {
	c.t.Helper()
	want := fmt.Sprintf(`keys: +%d, at revision %d\nleases: +%d\nusers: +%d,`, s.keys, s.revision, s.leases, s.users)
	if !regexp.MustCompile(want).MatchString(report) {
		c.t.Errorf("the check says\n%s\nwant %s", report, want)
	}
}

// checkRunning verifies the check of a healthy etcd.
func (c *cluster) checkRunning(keyval string) {
	c.flush()
	m, password := c.members[0], filepath.Join(c.root, "password")
	c.must(os.WriteFile(password, []byte(rootPassword), 0o600))
	want := c.read(m, nil)
	report, ok := c.check(keyval, m, "--from-user=root", "--from-password-file", password)
	if !ok || !strings.Contains(report, "is running") {
		c.t.Fatalf("the check of the running etcd says\n%s", report)
	}
	c.wantCounts(report, want)
}

// move starts keyval on the stopped members, and reports whether it converted their data.
func (c *cluster) move(keyval string) bool {
	var others []string
	for _, m := range c.members[1:] {
		others = append(others, m.Dir)
	}
	before := c.files()
	report, ok := c.check(keyval, c.members[0], "--other-data-dirs", strings.Join(others, ","))
	if c.wantFiles(before, "the check"); !ok {
		c.wantRefusal(keyval, report)
		c.wantFiles(before, "a refusal")
		return false
	}
	want := c.readCopy(report)
	c.wantCounts(report, want)
	c.startKeyval(keyval)
	first, isOther := c.members[0], func(line string) bool { return !strings.HasPrefix(line, "member ") }
	c.await(first, "all members have joined", func(ctx context.Context) error {
		var now state
		if err := now.readMembers(ctx, first); err != nil {
			return err
		}
		if len(now.lines) < len(c.members) || slices.ContainsFunc(now.lines, func(line string) bool { return !slices.Contains(want.lines, line) }) {
			return fmt.Errorf("they differ from etcd's: %s", diff(&now, &state{lines: slices.DeleteFunc(slices.Clone(want.lines), isOther)}))
		}
		return nil
	})
	for _, m := range c.running() {
		if d := diff(c.read(m, want), want); d != "" {
			c.t.Fatalf("%s differs from etcd:\n%s", m.ID, d)
		}
	}
	c.await(first, "it takes a write", func(ctx context.Context) error {
		_, err := pb.NewKVClient(first.Conn).Put(ctx, &pb.PutRequest{Key: []byte("k")})
		return err
	})
	return true
}

func (c *cluster) startKeyval(keyval string) {
	for _, m := range c.members {
		c.runKeyval(keyval, m)
	}
}

// runKeyval starts keyval in place of a member, with a timeout that avoids elections on a busy machine.
func (c *cluster) runKeyval(keyval string, m *member, args ...string) {
	c.run(m, "keyval", keyval, slices.Concat([]string{"etcd"}, c.flagsOf(m), []string{"--election-timeout=2000"}, args)...)
}

// readCopy returns the state of an etcd on a copy of the directories. Entries that were not committed
// survive only if their member is elected, so only the one that the report calls the newest campaigns.
// The others do not vote for it if it lacks a committed entry.
func (c *cluster) readCopy(report string) *state {
	defer c.killAll()
	var newest *member
	for _, m := range c.members {
		dir := m.Dir + ".copy"
		if out, err := exec.CommandContext(c.t.Context(), "cp", "-a", "--sparse=always", m.Dir, dir).CombinedOutput(); err != nil {
			c.t.Fatalf("cp: %v\n%s", err, out)
		}
		args := append(c.flagsOf(m), "--data-dir", dir)
		if regexp.MustCompile(`(?m)^` + m.ID + ` .* newest$`).MatchString(report) {
			newest = m
		} else {
			args = append(args, "--election-timeout=50000", "--initial-election-tick-advance=false")
		}
		c.run(m, "copy", c.release.server, args...)
	}
	if newest == nil {
		c.t.Fatalf("the check names no newest member:\n%s", report)
	}
	return c.read(newest, nil)
}

// causes maps what keyval says when it refuses a random past to the words of docs/etcd.md for it.
var causes = map[string]string{
	"is not in the database yet":      "the log has a change that the database lacks",
	"one has missed a change":         "a member has missed that another was added or removed",
	"has missed that it was promoted": "or that it was promoted",
}

// wantRefusal verifies that keyval refuses for a cause that is in the report, and in the manual.
func (c *cluster) wantRefusal(keyval, report string) {
	manual, err := os.ReadFile("../../../../../docs/etcd.md")
	c.must(err)
	_, problems, _ := strings.Cut(report, "Problems:\n")
	problem, _, _ := strings.Cut(problems, "\n")
	c.t.Log("refused ", problem)
	for said, listed := range causes {
		if strings.Contains(problem, said) && strings.Contains(string(manual), listed) {
			c.startKeyval(keyval)
			c.awaitRefusal(said, c.members...)
			return
		}
	}
	c.t.Fatalf("the manual does not list the cause of\n%s", report)
}

// awaitRefusal waits until each member has exited or waits, and one has given a reason. It stops them.
func (c *cluster) awaitRefusal(reason string, members ...*member) {
	c.t.Helper()
	undecided := func(m *member) bool { return m.Running() && m.last.Says("there is no cluster yet") != nil }
	says := func(m *member) bool { return m.last.Says(reason) == nil }
	harness.Await(c.t, "a refusal", func() error {
		if slices.ContainsFunc(members, undecided) || !slices.ContainsFunc(members, says) {
			return fmt.Errorf("keyval does not refuse with %q", reason)
		}
		return nil
	})
	for _, m := range members {
		m.stop(false)
	}
}

// files returns the size and the time of each file of the members.
func (c *cluster) files() map[string]string {
	all := map[string]string{}
	for _, m := range c.members {
		c.must(filepath.WalkDir(m.Dir, func(name string, d fs.DirEntry, err error) error {
			info, missing := os.Lstat(name)
			if all[name] = ""; missing == nil && !d.IsDir() {
				all[name] = fmt.Sprint(info.Size(), info.ModTime(), info.Mode())
			}
			return errors.Join(err, missing)
		}))
	}
	return all
}

func (c *cluster) wantFiles(want map[string]string, after string) {
	c.t.Helper()
	if got := c.files(); !maps.Equal(got, want) {
		c.t.Fatalf("after %s, the files are\n%v\nwant\n%v", after, got, want)
	}
}
