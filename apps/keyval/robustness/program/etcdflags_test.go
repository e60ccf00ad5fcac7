package program_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// fastEtcd is like fast, for etcd's flags.
const fastEtcd = "--election-timeout=1000"

// etcdCluster returns a cluster whose nodes are started with etcd's flags, either from a binary named
// etcd or with the argument etcd. The nodes are given only each other's Raft addresses, which are
// unrelated to their client ports.
func etcdCluster(t *testing.T, store, scheme string, flags ...string) *cluster {
	t.Helper()
	c := newCluster(t, store)
	c.line = func(n *node) []string {
		var all fleet.Cluster
		for _, m := range c.nodes {
			all.Nodes = append(all.Nodes, &fleet.Node{ID: m.ID, Raft: m.Raft, Etcd: true, HTTPS: scheme == "https"})
		}
		own := &fleet.Node{ID: n.ID, Dir: n.Dir, HTTP: n.HTTP, Raft: n.Raft, Etcd: true, HTTPS: scheme == "https"}
		args := slices.Concat(own.Args(harness.EtcdTimeout, "--log-format=console"), all.BootstrapFlags(), flags, n.flags)
		if n.program == "" {
			args = append([]string{"-log-store=" + store, "etcd"}, args...)
		}
		return args
	}
	return c
}

// calledEtcd returns the path of the program under the name etcd.
func calledEtcd(t *testing.T) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "etcd")
	harness.Need(t, "symbolic links", os.Symlink(binary, name))
	return name
}

// A command line that starts etcd starts a keyval node instead.
func TestStartsWithEtcdFlags(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := etcdCluster(t, store, "http", fastEtcd)
		c.node()
		c.node()
		c.node().program = calledEtcd(t)
		c.begin(c.nodes...)
		id := c.oneCluster()
		c.nodes[0].put("user1", "batman")
		c.awaitKey("user1", "batman", c.nodes...)

		// Restart with the original flags, including --initial-cluster-state=new.
		killed := c.leader()
		kill9(killed)
		others(c.nodes, killed)[0].put("user2", "robin")
		killed.start()
		if again := c.oneCluster(); again != id {
			t.Errorf("the node came back to cluster %s, not %s", again, id)
		}
		c.awaitKey("user2", "robin", killed)

		fourth := c.node("--initial-cluster-state=existing")
		fourth.start()
		c.members(c.nodes...)
		c.awaitKey("user1", "batman", fourth)
		if code := fourth.term(); code != 0 {
			t.Errorf("SIGTERM ended it with %d", code)
		}
	})
}
