//go:build long

package program_test

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// smallMemory is too little for the backup of backUpLargeCluster.
const smallMemory = "GOMEMLIMIT=48MiB"

// backUpLargeCluster returns a small file that expands to 48 MB.
func backUpLargeCluster(t *testing.T) string {
	t.Helper()
	c := startCluster(t, "wal", 1)
	for i := range 48 {
		c.nodes[0].put(fmt.Sprint("report-", i), strings.Repeat("a", 1_000_000))
	}
	file := filepath.Join(c.dir, "large.backup")
	c.keyval("backup", file)
	return file
}

// expectNote runs a client command, and checks its exit code and a part of its standard error.
func (c *cluster) expectNote(code int, note string, args ...string) {
	c.t.Helper()
	p := c.command(args...)
	if got := p.Code(c.t); got != code || !strings.Contains(p.Stderr.String(), note) {
		c.t.Errorf("keyval %s: got %d and %q, want %d and %q", strings.Join(args, " "), got, p.Stderr.String(), code, note)
	}
}

// The member with the least memory decides whether a restore fits, for every kind of client.
func TestRestoreMustFitEveryMember(t *testing.T) {
	t.Parallel()
	file := backUpLargeCluster(t)
	if got := run(t, "backup", "verify", file).stdout; !regexp.MustCompile(`expanded +4\d(\.\d+)? ?MiB`).MatchString(got) {
		t.Errorf("backup verify: got %q, want an expanded size of about 46 MiB", got)
	}
	c := startCluster(t, "wal", 3)
	small := c.follower()
	kill9(small)
	small.env = []string{smallMemory}
	small.start()
	small.awaitReady()
	leader := c.leader()
	leader.put("precious", "data")
	refusal := small.ID + " is limited to 48 MiB; nothing was changed"
	c.expectNote(1, refusal, "restore", "-dry-run", file)
	c.expectNote(1, refusal, "restore", file)

	source := startCluster(t, "wal", 1)
	source.keyval("restore", file)
	for _, mode := range []string{"-dry-run", "-yes"} {
		c.expectNote(1, refusal, "import", "-from-etcd", "http://"+source.nodes[0].HTTP, "-replace", mode)
	}

	backup, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		method, query string
		body          []byte
		status        int
	}{
		{http.MethodPut, "?offset=0", backup, http.StatusOK},
		{http.MethodPost, "", fmt.Appendf(nil, `{"size":%d}`, len(backup)), http.StatusUnprocessableEntity},
	} {
		r, err := http.NewRequestWithContext(t.Context(), step.method, "http://"+small.HTTP+"/restore/7"+step.query, bytes.NewReader(step.body))
		if err != nil {
			t.Fatal(err)
		}
		answer, err := c.http.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		if _ = answer.Body.Close(); answer.StatusCode != step.status {
			t.Errorf("%s: got %s, want %d", step.method, answer.Status, step.status)
		}
	}
	if got := c.keyval("get", "precious"); strings.TrimSpace(got) != "data" {
		t.Errorf("after the refusals: got %q, want data", got)
	}

	volatile := newCluster(t, "inmem")
	n := volatile.node()
	n.env = []string{"GOMEMLIMIT=96MiB"} // enough for a node with a disk
	n.start()
	volatile.expectNote(1, "as much again for its log and snapshots", "restore", "-dry-run", file)

	kill9(small)
	c.expectNote(0, "warning: "+small.ID+" did not report its memory limit", "restore", file)
}

// Neither the cluster's held history nor the backup's blocks a restore, but its keys do.
func TestHeldHistoryYieldsToRestore(t *testing.T) {
	t.Parallel()
	const memory = "GOMEMLIMIT=360MiB"
	value := strings.Repeat("a", 1_000_000)
	hold := func(c *cluster, rewrites int) {
		c.keyval("settings", "quota_bytes=4GiB", "journal_bytes=0")
		c.nodes[0].put("compact_rev_key", "0")
		await(t, "the hold", func() error {
			if !c.nodes[0].mustStatus().Usage.HistoryHeld {
				return errors.New("the history is not held")
			}
			return nil
		})
		for range rewrites {
			c.nodes[0].put("config", value)
		}
	}
	backUp := func(c *cluster, name string) string {
		c.keyval("backup", filepath.Join(c.dir, name))
		return filepath.Join(c.dir, name)
	}
	source := startCluster(t, "wal", 1)
	hold(source, 300)
	long := backUp(source, "long.backup")
	for i := range 260 {
		source.nodes[0].put(fmt.Sprint("report-", i), value)
	}
	large := backUp(source, "large.backup")
	kill9(source.nodes[0])

	// Only the leader caps the history, so it outgrows the follower that has less memory.
	c := startCluster(t, "wal", 2)
	small := c.nodes[1]
	kill9(small)
	small.env = []string{memory}
	small.start()
	small.awaitReady()
	c.makeLeader(c.nodes[0])
	hold(c, 250)
	c.expectNote(1, "is limited to 360 MiB; nothing was changed", "restore", large)
	if got := c.leader().mustStatus().Usage.HistoryBytes; got < 240e6 {
		t.Fatalf("after a refusal, the history has %d bytes, want all of it", got)
	}
	c.expectNote(0, "leaving out the revisions before", "restore", "-dry-run", long)
	c.expectNote(0, "leaving out the revisions before", "restore", "-no-save", long)
	if u := c.leader().mustStatus().Usage; !u.HistoryHeld || u.HistoryBytes > 64<<20 {
		t.Errorf("after the restore: got %d bytes of history and held %t, want the usual size and a hold", u.HistoryBytes, u.HistoryHeld)
	}
}

// With default settings, the recent history and the journal take more memory than these keys.
func TestUsualHistoryYieldsToRestore(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "wal")
	n := c.node()
	n.env = []string{"GOMEMLIMIT=256MiB"}
	n.start()
	n.awaitReady()
	if got := n.mustStatus().Usage.QuotaBytes; got != 28<<20 {
		t.Errorf("got a quota of %d, want a tenth of the memory that GOMEMLIMIT implies", got)
	}
	var value string
	random := make([]byte, 750_000) // so that the file is large too
	for i := range 120 {
		_, _ = rand.Read(random) // never fails
		value = base64.StdEncoding.EncodeToString(random)
		n.put(fmt.Sprint("report-", i%20), value)
	}
	file := filepath.Join(c.dir, "own.backup")
	c.keyval("backup", file)
	c.expectNote(0, "leaving out the revisions before", "restore", "-no-save", file)
	if got := c.keyval("get", "report-19"); strings.TrimSpace(got) != value {
		t.Errorf("after the restore: got %d bytes, want %d", len(got), len(value))
	}
}

// A directory whose log has a restore yields the data from before it, also if that restore is too large.
func TestLogBackupBeforeARestore(t *testing.T) {
	t.Parallel()
	large := backUpLargeCluster(t)
	c := startCluster(t, "wal", 1)
	n := c.nodes[0]
	n.put("precious", "data")
	c.keyval("restore", "-no-save", large)
	kill9(n)
	// Without its timeline, the node looks as if it had died while applying the restore.
	if err := os.RemoveAll(filepath.Join(n.Dir, "timeline")); err != nil {
		t.Fatal(err)
	}
	withLittle := func(args ...string) result {
		p := launch(t, c.dir, []string{"HOME=" + c.dir, smallMemory}, args...)
		return p.result(t)
	}
	whole := runIn(t, c.dir, "log", "backup", "-file", "whole", n.Dir)
	until := regexp.MustCompile(`add -until (\d+)`).FindStringSubmatch(whole.stdout)
	if !strings.Contains(whole.stdout, "48 keys") || until == nil {
		t.Fatalf("with enough memory: got %+v, want the restored keys, and how to get the earlier ones", whole)
	}
	withLittle("recover", n.Dir).expect(t, 1, "keyval log backup -until "+until[1])
	for _, got := range []result{
		runIn(t, c.dir, "log", "backup", "-until", until[1], "-file", "asked", n.Dir),
		withLittle("log", "backup", "-file", "forced", n.Dir),
	} {
		if got.code != 0 || !strings.Contains(got.stdout, "1 key at revision 1") {
			t.Errorf("got %+v, want the key from before the restore", got)
		}
	}
	n.env = []string{smallMemory}
	n.start()
	n.awaitReady()
	if !strings.Contains(n.Stderr.String(), "run keyval log backup") {
		t.Errorf("a node with too little memory does not say what to do:\n%s", n.Tail())
	}
}
