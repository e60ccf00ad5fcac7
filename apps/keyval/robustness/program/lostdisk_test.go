//go:build long

package program_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	own "github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

// awaitReturn waits until the first node, which has lost its data, is a member of its cluster again.
func (c *cluster) awaitReturn(id string) {
	c.t.Helper()
	c.nodes[0].awaitLogged("joined the cluster")
	if got := c.members(c.nodes...).ClusterID; got != id {
		c.t.Fatalf("got cluster %s, want %s", got, id)
	}
	c.awaitKey("user1", "batman", c.nodes...)
}

func TestFirstNodeWithoutDataRejoins(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"-transport=tcp", "-transport=grpc", "-inmem"} {
		t.Run(flag, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, "", 3, append([]string{flag}, fast...)...)
			first := c.nodes[0]
			first.put("user1", "batman")
			id := first.mustStatus().ClusterID
			kill9(first)
			first.wipe()
			c.begin(first)
			c.awaitReturn(id)
		})
	}
}

// listenedInTime is logged by a node that hears its former cluster before it founds one.
const listenedInTime = "joining that cluster instead of founding one"

// awaitUnnamedExit waits until the node has exited for want of an id, and has named the member's.
func (n *node) awaitUnnamedExit() {
	t := n.c.t
	t.Helper()
	if code := n.Code(t); code != 2 || !strings.Contains(n.Stderr.String(), "-id "+n.ID+" to rejoin") {
		t.Fatalf("got the exit code %d, want 2 and the id %s:\n%s", code, n.ID, n.Tail())
	}
}

// A temporary node at a stopped member's addresses leaves the member's place to it.
func TestUnnamedNodeTakesNoMembersPlace(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		flag      string
		defaultID bool // the member has no -id either
	}{
		"tcp":        {flag: "-transport=tcp"},
		"grpc":       {flag: "-transport=grpc"},
		"default id": {flag: "-transport=tcp", defaultID: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, "", append([]string{tt.flag}, fast...)...)
			first := c.node()
			if tt.defaultID {
				first.unnamed, first.ID = true, first.Raft
			}
			first.start()
			c.join(first)
			other := c.join(first)
			first.put("user1", "batman")
			was := first.incarnation(other)
			first.term()
			for _, flags := range [][]string{{"-inmem"}, nil} {
				temporary := c.outsider(&fleet.Node{ID: first.ID, Dir: filepath.Join(t.TempDir(), "data"), HTTP: first.HTTP, Raft: first.Raft}, flags...)
				temporary.unnamed = true
				c.begin(temporary)
				temporary.awaitUnnamedExit()
			}
			first.start()
			c.awaitKey("user1", "batman", first)
			if got := first.incarnation(other); got != was {
				t.Errorf("got the incarnation %s, want %s", got, was)
			}
		})
	}
}

// A node's id is lost with its data. It rejoins once the operator has followed its advice.
func TestFirstNodeWithoutDataOrIDStops(t *testing.T) {
	t.Parallel()
	for _, when := range []string{"while the others run", "before them"} {
		t.Run(when, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, "", 3, fast...)
			first := c.nodes[0]
			first.put("user1", "batman")
			id := first.mustStatus().ClusterID
			kill9(first)
			first.wipe()
			first.unnamed = true
			if when == "before them" {
				kill9(c.nodes[1:]...)
				first.start()
				c.nodes[1].start("-join", first.HTTP)
				c.begin(c.nodes[2])
			} else {
				c.begin(first)
			}
			first.awaitUnnamedExit()
			if strings.Contains(first.Stderr.String(), "run keyval rejoin") { // it has founded a cluster
				c.begin(first)
				first.awaitUnnamedExit()
				c.leader()
				first.rejoin("-yes", "-join", c.nodes[1].HTTP)
			}
			first.unnamed = false
			c.begin(first)
			c.awaitReturn(id)
		})
	}
}

// An exit would lose what clients have written to a node in memory.
func TestUnnamedNodeKeepsWritesInMemory(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 2, fast...)
	first := c.nodes[0]
	kill9(c.nodes...)
	first.unnamed, first.Dir = true, filepath.Join(t.TempDir(), "data")
	first.start("-inmem")
	first.put("order", "paid")
	c.begin(c.nodes[1])
	first.awaitLogged("-id node0 to rejoin")
	if a := first.ask(http.MethodPut, "/key/order", "lost"); a.status != http.StatusServiceUnavailable {
		t.Errorf("got %v, want that it refuses writes", a)
	}
	got := succeedsIn(t, c.dir, "backup", "-stale", "-endpoints", first.HTTP, filepath.Join(t.TempDir(), "backup"))
	if !strings.Contains(got.stdout+got.stderr, "1 key") {
		t.Errorf("got %+v, want a backup of 1 key", got)
	}
}

// A non-voter starts no elections, so only its probes reach the node.
func TestNonvoterCallsVoterWithoutData(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"-transport=tcp", "-transport=grpc"} {
		t.Run(flag, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, "", 1, append([]string{flag}, fast...)...)
			first := c.nodes[0]
			first.put("user1", "batman")
			c.awaitKey("user1", "batman", c.join(first, "-nonvoter"))
			await(t, "the node to hear a call while it listens", func() error {
				kill9(first)
				first.wipe()
				if err := first.launch("-heartbeat-timeout=1s", "-election-timeout=1s"); err != nil {
					return err
				}
				first.awaitLogged("lists it as a member")
				if !strings.Contains(first.Stderr.String(), listenedInTime) {
					return fmt.Errorf("it has founded a cluster:\n%s", first.Tail())
				}
				return nil
			})
		})
	}
}

// Two nodes have lost their data and formed a cluster, before the only one with data starts.
func TestSurvivorStartsAfterTwoLostDisks(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 3, fast...)
	first, second, survivor := c.nodes[0], c.nodes[1], c.nodes[2]
	first.put("user1", "batman")
	kill9(c.nodes...)
	first.wipe()
	second.wipe()
	first.start()
	second.start("-join", first.HTTP)
	survivor.start("-join", first.HTTP)
	first.awaitAnswer(http.MethodGet, "/status", "", http.StatusOK, "run keyval recover on "+survivor.ID)

	survivor.term()
	first.put("order", "paid")
	survivor.refusesToStart(1, []string{"may be the only copy", "keyval recover"}, "-join", first.HTTP)
}

// After a power cut, the first node starts before the others, whose -join names it. It waits for their leader.
func TestFirstNodeWithoutDataStartsFirst(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 3, fast...)
	first := c.nodes[0]
	first.put("user1", "batman")
	id := first.mustStatus().ClusterID
	kill9(c.nodes...)
	first.wipe()
	first.start()
	first.term()
	first.start()
	c.nodes[1].start("-join", first.HTTP)
	first.awaitLogged("it rejoins its former cluster")
	if code := first.term(); code != 0 {
		t.Errorf("it exited with %d", code)
	}
	c.begin(first)
	first.awaitLogged("it rejoins its former cluster")
	c.nodes[2].start("-join", first.HTTP)
	c.awaitReturn(id)
}

func TestSecuredFirstNodeWithoutDataRejoins(t *testing.T) {
	t.Parallel()
	o := newOwnCluster(t, fast...)
	token, err := own.NewToken()
	if err != nil {
		t.Fatal(err)
	}
	o.save(token)
	first := o.node("-join-token-file", o.join)
	first.start()
	o.login(first)
	for range 2 {
		o.node("-join-token-file", o.join, "-join", first.HTTP).start()
	}
	o.members(o.nodes...)
	first.put("user1", "batman")
	id := first.mustStatus().ClusterID
	kill9(first)
	first.wipe()
	o.begin(first)
	o.awaitReturn(id)
}

func TestFirstNodeKeepsWhatItAcknowledged(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 3, fast...)
	first := c.nodes[0]
	first.put("user1", "batman")
	id := first.mustStatus().ClusterID
	kill9(c.nodes...)
	first.wipe()
	first.start()
	first.put("order", "paid")
	c.startAll(c.nodes[1:]...)
	if code := first.Code(t); code != 1 {
		t.Fatalf("got the exit code %d, want 1:\n%s", code, first.Tail())
	}
	first.refusesToStart(1, []string{"lists it as a member", "keyval log backup", "keyval rejoin -join ADDR " + first.Dir})
	if got := succeedsIn(t, c.dir, "log", "backup", "-file", filepath.Join(t.TempDir(), "backup"), first.Dir); !strings.Contains(got.stdout+got.stderr, "1 key") {
		t.Errorf("got %+v, want a backup of 1 key", got)
	}
	first.rejoin("-yes", "-join", c.nodes[1].HTTP)
	first.start()
	c.awaitReturn(id)
}

// A cluster that an operator has made to replace the old one continues when the old members return.
func TestReplacedClusterStopsNoOther(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"restored", "grown"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, "", 3, fast...)
			first, old, backup := c.nodes[0], c.nodes[1:3], filepath.Join(t.TempDir(), "backup")
			first.put("user1", "batman")
			succeedsIn(t, c.dir, "backup", "-endpoints", first.HTTP, backup)
			kill9(c.nodes...)
			first.wipe()
			first.start()
			if how == "restored" {
				succeedsIn(t, c.dir, "restore", "-no-save", "-endpoints", first.HTTP, backup)
			} else {
				c.node().start("-join", first.HTTP)
			}
			await(t, "the trial to end", func() error {
				if _, err := os.Stat(filepath.Join(first.Dir, "founded")); err == nil {
					return os.ErrExist
				}
				return nil
			})
			c.startAll(old...)
			first.awaitAnswer(http.MethodGet, "/status", "", http.StatusOK, "lists it as a member")
			first.put("user1", "robin")
			if got := runIn(t, c.dir, "doctor", "-endpoints", first.HTTP); got.code != 1 || !strings.Contains(got.stdout, "(claimed)") {
				t.Errorf("doctor: got %+v, want the finding claimed", got)
			}
		})
	}
}

// Another cluster calls a node that was announced to it by mistake.
func TestMistakenClaimStopsNoCluster(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 1, fast...)
	n, caller := c.nodes[0], c.found()
	id := n.mustStatus().ClusterID
	await(t, "the caller to give up", func() error {
		a, err := caller.do(http.MethodPost, "/join", fmt.Sprintf(`{"id":%q,"addr":%q,"http_addr":%q}`, n.ID, n.Raft, n.HTTP))
		if err == nil && a.status/100 != 4 {
			err = fmt.Errorf("got %v", a)
		}
		return err
	})
	n.awaitLogged("belongs to cluster")
	n.put("user1", "batman")
	if got := n.mustStatus().ClusterID; got != id {
		t.Errorf("got cluster %s, want %s", got, id)
	}
}
