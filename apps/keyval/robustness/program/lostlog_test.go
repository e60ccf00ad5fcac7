//go:build long

package program_test

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const logIsGone = "its Raft log is gone"

// snapshotted writes until the node has a snapshot. Its files are in home.
func (n *node) snapshotted(home string) {
	t := n.c.t
	t.Helper()
	await(t, "a snapshot of "+n.ID, func() error {
		n.put("filler", "value")
		found, err := filepath.Glob(filepath.Join(home, "snapshots", "*[0-9]"))
		if err == nil && len(found) == 0 {
			return fs.ErrNotExist
		}
		return err
	})
}

// moveAway moves a file or directory elsewhere, and returns a function that replaces whatever is then in its place.
func moveAway(t *testing.T, path string) (back func()) {
	t.Helper()
	away := filepath.Join(t.TempDir(), "away")
	if err := os.Rename(path, away); err != nil {
		t.Fatal(err)
	}
	return func() {
		t.Helper()
		if err := errors.Join(os.RemoveAll(path), os.Rename(away, path)); err != nil {
			t.Fatal(err)
		}
	}
}

// A member without its log does not start, and changes nothing. Once it has rejoined, its old log is refused.
func TestMemberWithoutItsLog(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(t *testing.T, n *node) (first string){
		"wal":       func(*testing.T, *node) string { return "" },
		"unguarded": func(_ *testing.T, n *node) string { n.flags = []string{"-log-store=bolt", "-log-guard=off"}; return "" },
		"released":  func(t *testing.T, _ *node) string { return buildRelease(t, lastRelease) },
		"custom": func(t *testing.T, n *node) string {
			n.flags, n.program = []string{"-log-store=dying:0"}, faultyStores(t)
			return n.program
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, "", eager...)
			n := c.node()
			first := prepare(t, n)
			program := n.program
			n.program = first
			n.start()
			c.join(n)
			c.join(n)
			n.put("user1", "batman")
			n.snapshotted(n.Dir)
			was := n.incarnation(n)
			n.term()
			n.program = program

			log := filepath.Join(n.Dir, "log")
			oldLog := moveAway(t, log)
			for range 2 { // missing, and then empty
				before := tree(t, n.Dir)
				n.refusesToStart(1, []string{logIsGone, "mount its disk", "keyval rejoin " + n.Dir})
				if after := tree(t, n.Dir); !maps.Equal(before, after) {
					t.Errorf("the directory changed from %v to %v", before, after)
				}
				if err := os.MkdirAll(log, 0o700); err != nil {
					t.Fatal(err)
				}
			}

			n.start("-auto-rejoin", "-join", c.leader().HTTP)
			c.members(c.nodes...)
			c.awaitKey("user1", "batman", n)
			if n.incarnation(n) == was {
				t.Errorf("it has kept the incarnation %s", was)
			}

			n.term()
			ownLog := moveAway(t, log)
			oldLog()
			n.refusesToStart(1, []string{"the Raft log in " + log, "keyval rejoin " + n.Dir})
			ownLog()
			n.start()
			c.awaitKey("user1", "batman", n)
		})
	}
}

// With two lost logs, each command leads to the member that has one.
func TestTwoLostLogs(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string][]string{"with a snapshot": eager, "without one": fast} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, "", 3, flags...)
			whole, lost := c.nodes[0], c.nodes[1:]
			whole.put("user1", "batman")
			for i, n := range lost {
				if n.awaitPeers(whole, lost[1-i]); name == "with a snapshot" {
					n.snapshotted(n.Dir)
				}
			}
			kill9(lost...)
			for _, n := range lost {
				moveAway(t, filepath.Join(n.Dir, "log"))
			}
			n := lost[0]
			n.refusesToStart(1, []string{logIsGone, "keyval rejoin " + n.Dir})
			runIn(t, c.dir, "rejoin", n.Dir).expect(t, 1, whole.ID+" has its whole log")
			runIn(t, c.dir, "recover", n.Dir).expect(t, 1, whole.ID+" has its whole log")
			if got := runIn(t, c.dir, "doctor", "-endpoints", whole.HTTP, n.Dir); !strings.Contains(got.stdout, "has its whole log: "+whole.ID) {
				t.Errorf("doctor: got %+v, want it to name %s", got, whole.ID)
			}

			whole.term()
			runIn(t, c.dir, "rejoin", n.Dir).expect(t, 1, "recover on a member that has its whole log")
			if got := runIn(t, c.dir, "recover", whole.Dir); got.code != 0 {
				t.Fatalf("got %+v", got)
			}
			whole.start()
			n.rejoin("-yes")
			n.start()
			c.awaitKey("user1", "batman", n)
		})
	}
}

// Without a snapshot, the node has no state. It returns as a new incarnation.
func TestMemberWithoutAnyState(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 3, fast...)
	n, other := c.nodes[0], c.nodes[1]
	n.put("user1", "batman")
	for _, flags := range [][]string{{"-join", other.HTTP}, {"-auto-rejoin"}} {
		n.awaitPeers(c.nodes[1:]...)
		n.term()
		oldLog := moveAway(t, filepath.Join(n.Dir, "log"))
		n.refusesToStart(1, []string{logIsGone})
		n.start(flags...)
		c.members(c.nodes...)
		c.awaitKey("user1", "batman", n)

		n.term()
		ownLog := moveAway(t, filepath.Join(n.Dir, "log"))
		oldLog()
		n.refusesToStart(1, []string{"another incarnation"})
		ownLog()
		n.start()
	}
}

// Members that start before their disks are mounted neither found a cluster nor give up their logs.
func TestLogDisksMountedLate(t *testing.T) {
	t.Parallel()
	for name, expect := range map[string][]string{"join": nil, "bootstrap-expect": {"-bootstrap-expect=3"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, "", 3, fast...)
			c.nodes[0].put("user1", "batman")
			c.awaitKey("user1", "batman", c.nodes...)
			var mounts []func()
			for _, n := range c.nodes {
				n.term()
				mounts = append(mounts, moveAway(t, filepath.Join(n.Dir, "log")))
			}
			if expect == nil { // a node answers, but has no leader
				mounts[0]()
				mounts = mounts[1:]
			}
			launchAll := func(flags ...string) {
				for _, n := range c.nodes {
					if err := n.launch(flags...); err != nil {
						t.Fatal(err)
					}
				}
			}
			launchAll(append([]string{"-join", c.nodes[0].HTTP + "," + c.nodes[1].HTTP + "," + c.nodes[2].HTTP}, expect...)...)
			for _, n := range c.nodes[3-len(mounts):] {
				await(t, n.ID+" to wait", func() error {
					return errors.Join(hasLogged(n.process, logIsGone), hasLogged(n.process, "could not join yet"))
				})
				if expect == nil {
					await(t, n.ID+" to find no leader", func() error { return hasLogged(n.process, "no leader can be reached") })
				}
			}
			for _, n := range c.nodes {
				n.term()
			}
			for _, mount := range mounts {
				mount()
			}
			launchAll()
			c.awaitKey("user1", "batman", c.nodes...)
		})
	}
}

// The last node continues from its snapshot only if the operator says so, and only once.
func TestRecoveryWithoutLog(t *testing.T) {
	t.Parallel()
	t.Run("keyval recover", func(t *testing.T) {
		t.Parallel()
		n := newCluster(t, "", eager...).found()
		n.recoverWithoutLog(n.Dir, func() {
			succeedsIn(t, n.c.dir, "recover", n.Dir)
			n.start()
		})
	})
	t.Run("force-new-cluster", func(t *testing.T) {
		t.Parallel()
		c := etcdCluster(t, "wal", "http")
		line := c.line
		c.line = func(n *node) []string { return slices.Concat(frequentSnapshots, line(n)) }
		n := c.node()
		c.begin(n)
		c.oneCluster()
		n.recoverWithoutLog(filepath.Join(n.Dir, "member", "keyval"), func() {
			n.flags = []string{"--force-new-cluster"}
			c.begin(n)
			c.oneCluster()
		})
	})
}

func (n *node) recoverWithoutLog(home string, recoverAndStart func()) {
	t := n.c.t
	t.Helper()
	n.put("user1", "batman")
	n.snapshotted(home)
	old := n.mustStatus().ClusterID
	loseLog := func() {
		t.Helper()
		n.term()
		moveAway(t, filepath.Join(home, "log"))
		n.refusesToStart(1, []string{logIsGone})
	}
	loseLog()
	recoverAndStart()
	n.c.awaitKey("user1", "batman", n)
	n.put("user2", "robin")
	if n.mustStatus().ClusterID == old {
		t.Errorf("it has kept the cluster %s", old)
	}
	loseLog()
}

// A custom store that keeps nothing starts from its snapshot, as it always has.
func TestVolatileCustomStoreRestarts(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "volatile", append([]string{"-log-guard=off"}, eager...)...)
	c.program = faultyStores(t)
	n := c.found()
	n.put("user1", "batman")
	n.snapshotted(n.Dir)
	n.term()
	n.start()
	c.awaitKey("user1", "batman", n)
	if err := hasLogged(n.process, "acknowledged writes may be lost"); err != nil {
		t.Error(err)
	}

	// An unguarded store that does keep its log is not mistaken for one.
	n = c.found("-log-store=dying:0")
	n.snapshotted(n.Dir)
	n.term()
	moveAway(t, filepath.Join(n.Dir, "log"))
	n.refusesToStart(1, []string{logIsGone})
}

// Each part of a member's directory is removed, emptied, and replaced with another member's. The node either
// refuses to start, or is the same member as before.
func TestPartsOfDirectory(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 3, eager...)
	n, other := c.nodes[1], c.nodes[2]
	n.put("user1", "batman")
	n.snapshotted(n.Dir)
	other.snapshotted(other.Dir)
	n.awaitPeers(other)
	other.awaitPeers(n)
	other.term()
	foreign := t.TempDir()
	if err := os.CopyFS(foreign, os.DirFS(other.Dir)); err != nil {
		t.Fatal(err)
	}
	other.start()
	was := n.incarnation(other)
	n.term()
	n.unnamed = true
	for part, refusals := range map[string][3]string{
		"log":         {logIsGone, logIsGone, "belongs to node node2"},
		"keyval.json": {"no keyval.json", "cannot be read", "its keyval.json is that of node node2"},
		"owner.json":  {},
		"peers.json":  {},
		"timeline":    {},
		"LOCK":        {},
	} {
		path, from := filepath.Join(n.Dir, part), filepath.Join(foreign, part)
		changes := [3]func() error{
			func() error { return nil },
			func() error { return os.Mkdir(path, 0o700) },
			func() error { return os.CopyFS(path, os.DirFS(from)) },
		}
		if b, err := os.ReadFile(from); err == nil {
			changes[1] = func() error { return os.WriteFile(path, nil, 0o600) }
			changes[2] = func() error { return os.WriteFile(path, b, 0o600) }
		}
		for i, change := range changes {
			back := moveAway(t, path)
			if err := change(); err != nil {
				t.Fatal(err)
			}
			if refusals[i] != "" {
				n.refusesToStart(1, []string{refusals[i]})
			} else {
				n.start()
				c.awaitKey("user1", "batman", n)
				n.term()
			}
			back()
		}
	}
	n.start()
	c.members(c.nodes...)
	if is := n.incarnation(other); is != was {
		t.Errorf("got the incarnation %s, want %s", is, was)
	}
}

// Until its next snapshot, a converted node would otherwise go back to the data that etcd had.
func TestConvertedNodeWithoutItsLog(t *testing.T) {
	t.Parallel()
	n := realEtcd(t, 1).nodes[0]
	kill9(n)
	replaceEtcd(n)
	n.awaitReady()
	n.put("user1", "batman")
	n.term()
	back := moveAway(t, filepath.Join(n.Dir, "member", "keyval", "log"))
	n.refusesToStart(1, []string{logIsGone, "keyval rejoin " + n.Dir + ";"})
	back()
	n.c.begin(n)
	n.c.awaitKey("user1", "batman", n)
}
