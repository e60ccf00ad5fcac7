//go:build long

package program_test

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/migrate"
	"github.com/forkbikash/keyval/storage/pebblestore"
	"github.com/forkbikash/keyval/storage/walstore"
	"github.com/forkbikash/keyval/storage/wrapped"
)

var openers = map[string]logstore.Opener{
	"bolt": boltstore.Open, "wal": walstore.Open, "pebble": pebblestore.Open,
}

// next returns the store to migrate to from the given one, so that each store is both a source and a
// target.
var next = map[string]string{"bolt": "wal", "wal": "pebble", "pebble": "bolt"}

// succeeds runs keyval log, which must succeed, and returns its output.
func succeeds(t *testing.T, args ...string) string {
	t.Helper()
	r := run(t, append([]string{"log"}, args...)...)
	if r.code != 0 || r.stderr != "" {
		t.Fatalf("keyval log %s: exit code %d, standard error %q", strings.Join(args, " "), r.code, r.stderr)
	}
	return r.stdout
}

// A cluster migrates to another log store node by node, while it accepts writes, takes snapshots and
// truncates its logs.
func TestRollingMigrationUnderWrites(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		to := next[store]
		c := startCluster(t, store, 3, append(fast, "-snapshot-interval=300ms", "-snapshot-threshold=64", "-trailing-logs=32")...)
		w := startWriting("key", c.nodes...)
		w.awaitMore(t, 100)
		for _, n := range c.nodes {
			run(t, "log", "migrate", "-to", to, n.Dir).expect(t, 1, n.Dir, "in use by another keyval")
			if code := n.term(); code != 0 {
				t.Errorf("%s ended with %d", n.ID, code)
			}
			w.awaitMore(t, 50) // so that it lags when it restarts
			succeeds(t, "verify", n.Dir)
			if got := succeeds(t, "migrate", "-to", to, n.Dir); !strings.Contains(got, "from "+store+" to "+to+": copied") {
				t.Errorf("got %q", got)
			}
			succeeds(t, "verify", n.Dir)
			n.flags = append(n.flags, "-log-store="+to)
			n.start()
			n.awaitReady()
			w.awaitMore(t, 50)
		}
		acked := w.stop()
		c.awaitKeys(acked, c.nodes...)
		c.awaitSameState()
		for _, n := range c.nodes {
			if s := n.mustStatus(); s.LogStore != to {
				t.Errorf("%s has its log in %s, want %s", n.ID, s.LogStore, to)
			}
		}
		t.Logf("%d writes were acknowledged", len(acked))

		// After a power failure, the nodes restart from the new logs.
		kill9(c.nodes...)
		for _, n := range c.nodes {
			succeeds(t, "migrate", "-prune", n.Dir)
		}
		c.startAll(c.nodes...)
		c.awaitKeys(acked, c.nodes...)
		c.awaitSameState()
	})
}

// A follower that has installed a snapshot has a log that starts after it, and can migrate that log.
func TestMigrationAfterAnInstalledSnapshot(t *testing.T) {
	t.Parallel()
	for _, store := range durableStores {
		to := "wal"
		if store == to {
			to = "bolt"
		}
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, store, "-snapshot-interval=100ms", "-snapshot-threshold=16", "-trailing-logs=1")
			n0 := c.found()
			n1 := c.join(n0)
			behind := c.join(n0, "-trailing-logs=10000", "-snapshot-threshold=100000")
			for _, n := range c.nodes {
				n.awaitReady()
			}
			w := startWriting("key", n0, n1)
			w.awaitMore(t, 20)
			if code := behind.term(); code != 0 {
				t.Errorf("it exited with %d", code)
			}
			w.awaitMore(t, 20) // more than were in flight when it stopped
			awaitCut(t, max(n0.mustStatus().AppliedIndex, n1.mustStatus().AppliedIndex), n0, n1)
			behind.start()
			behind.awaitReady()
			w.awaitMore(t, 20)
			c.awaitKeys(w.stop(), behind)
			if code := behind.term(); code != 0 {
				t.Errorf("it exited with %d", code)
			}
			if got := succeeds(t, "verify", behind.Dir); strings.Contains(got, "log entries, 1 to") {
				t.Fatalf("it was sent no snapshot: %s", got)
			}
			succeeds(t, "migrate", "-to", to, behind.Dir)
			if got := succeeds(t, "verify", behind.Dir); strings.Contains(got, "missing") {
				t.Errorf("got %s", got)
			}
			behind.flags = append(behind.flags, "-log-store="+to)
			behind.start()
			behind.awaitReady()
			n0.put("after", "all")
			c.awaitKeys(w.acked, c.nodes...)
			c.awaitKey("after", "all", c.nodes...)
			c.awaitSameState()
		})
	}
}

// bigNode returns the directory of a member whose log has the given number of 1 kB entries.
func bigNode(t *testing.T, store string, entries uint64) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "big")
	d, err := datadir.Open(path, datadir.Options{NodeID: "node0", LogStore: store})
	if err != nil {
		t.Fatal(err)
	}
	if err := d.SetCluster("c1"); err != nil {
		t.Fatal(err)
	}
	if err := d.SetMember(true); err != nil {
		t.Fatal(err)
	}
	inLog(t, store, d.LogDir(), func(s logstore.Store) {
		fillLog(t, s, entries)
		vote(t, s)
	})
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	return path
}

func inLog(t *testing.T, store, dir string, do func(logstore.Store)) {
	t.Helper()
	s, _, err := wrapped.Open(openers[store], dir, logstore.Options{}, wrapped.Options{})
	if err != nil {
		t.Fatal(err)
	}
	do(s)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

func fillLog(t *testing.T, s logstore.Store, entries uint64) {
	t.Helper()
	value := []byte(strings.Repeat("x", 1000))
	var batch []*raft.Log
	for i := uint64(1); i <= entries; i++ {
		b, err := command.Append(nil, command.Write(command.Put(fmt.Appendf(nil, "key%d", i), value)))
		if err != nil {
			t.Fatal(err)
		}
		batch = append(batch, &raft.Log{Index: i, Term: 1, Data: b})
		if len(batch) < 1000 && i < entries {
			continue
		}
		if err := s.StoreLogs(batch); err != nil {
			t.Fatal(err)
		}
		batch = nil
	}
}

func vote(t *testing.T, s logstore.Store) {
	t.Helper()
	for _, key := range []string{"CurrentTerm", "LastVoteTerm"} {
		if err := s.SetUint64([]byte(key), 3); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Set([]byte("LastVoteCand"), []byte("node1")); err != nil {
		t.Fatal(err)
	}
}

// bytesIn returns the size of the files below a directory, which may not exist yet.
func bytesIn(dir string) (total int64) {
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return nil //nolint:nilerr // files that are deleted meanwhile do not count
		}
		if info, err := e.Info(); err == nil {
			total += info.Size()
		}
		return nil
	})
	return total
}

// A migration is killed repeatedly, each time at a later point, and the same command completes it.
// After every kill, the node has a complete log.
func TestMigrationResumesAfterRepeatedKills(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		entries := uint64(20_000)
		if harness.Race {
			entries = 4_000 // takes just as long
		}
		step := int64(entries) * 1000 / 7 // bytes of the copy
		to := next[store]
		target := to
		if to == "wal" {
			target += ":segment=1MiB" // so that its size shows the progress
		}
		path := bigNode(t, store, entries)
		oldLog, newLog := filepath.Join(path, "log"), filepath.Join(path, "log.2")
		killed := 0
		for round := range 6 {
			home := t.TempDir()
			p := launch(t, home, []string{"HOME=" + home}, "log", "migrate", "-to", target, path)
			// First the copy's directory appears, then its files, and then they grow.
			await(t, "the copy to get on", func() error {
				if size := bytesIn(newLog); p.Running() && size < int64(round)*step {
					return fmt.Errorf("it has %d bytes", size)
				}
				_, err := os.Stat(newLog)
				return err
			})
			p.Crash()
			if p.Code(t) == 0 {
				break // the migration finished first
			}
			killed++
			if got := succeeds(t, "verify", path); !strings.Contains(got, fmt.Sprintf("%d log entries, 1 to %d", entries, entries)) {
				t.Fatalf("after kill %d: %s", killed, got)
			}
		}
		t.Logf("it was killed %d times", killed)
		if killed == 0 {
			t.Error("it was never killed")
		}
		succeeds(t, "migrate", "-to", target, path)
		if got := succeeds(t, "verify", path); !strings.Contains(got, fmt.Sprintf("%d log entries, 1 to %d", entries, entries)) {
			t.Error(got)
		}
		inLog(t, store, oldLog, func(from logstore.Store) {
			inLog(t, to, newLog, func(copied logstore.Store) {
				if err := migrate.Verify(t.Context(), from, copied, migrate.Span{First: 1, Last: entries}, nil); err != nil {
					t.Error(err)
				}
			})
		})
	})
}
