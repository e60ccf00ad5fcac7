//go:build long

package program_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// An etcdMember is a member in the JSON of etcd's API.
type etcdMember struct {
	ID, Name             string
	PeerURLs, ClientURLs []string
	IsLearner            bool
}

// callCluster retries a call of etcd's Cluster service until it succeeds, and returns the members.
func (n *node) callCluster(call, body string) []etcdMember {
	n.c.t.Helper()
	var list struct{ Members []etcdMember }
	await(n.c.t, "member "+call, func() error {
		a, err := n.do(http.MethodPost, "/v3/cluster/member/"+call, body)
		if err != nil || a.status != http.StatusOK {
			return fmt.Errorf("got %v, %w", a, err)
		}
		return json.Unmarshal([]byte(a.body), &list)
	})
	return list.Members
}

// listing returns how n lists the member with the peer URL of other.
func (n *node) listing(other *node) etcdMember {
	n.c.t.Helper()
	all := n.callCluster("list", `{"linearizable":true}`)
	at := slices.IndexFunc(all, func(m etcdMember) bool { return m.PeerURLs[0] == "http://"+other.Raft })
	if at < 0 {
		n.c.t.Fatalf("%s is not among %v", other.ID, all)
	}
	return all[at]
}

// grow adds a member as kubeadm does: it announces a learner, starts it and promotes it.
func (c *cluster) grow(via *node) *node {
	c.t.Helper()
	n := c.node("--initial-cluster-state=existing")
	via.callCluster("add", fmt.Sprintf(`{"peerURLs":["http://%s"],"isLearner":true}`, n.Raft))
	id := via.listing(n).ID
	n.start()
	if got := via.listing(n); got.ID != id || got.Name != n.ID || !got.IsLearner {
		c.t.Fatalf("got %+v, want the learner %s with the id %s", got, n.ID, id)
	}
	via.callCluster("promote", fmt.Sprintf(`{"ID":%q}`, id))
	return n
}

// foundAlone starts a node whose flags name only itself, however the cluster grows.
func (c *cluster) foundAlone() *node {
	c.t.Helper()
	n := c.node()
	n.flags = []string{"--initial-cluster=" + n.ID + "=http://" + n.Raft}
	n.start()
	return n
}

func (n *node) awaitLogged(text string) {
	n.c.t.Helper()
	await(n.c.t, n.ID+" to log "+text, func() error {
		if !strings.Contains(n.Stderr.String(), text) {
			return fmt.Errorf("it logged:\n%s", n.Tail())
		}
		return nil
	})
}

// The first member of a grown cluster must not found another when it loses its data.
func TestEmptiedFirstMember(t *testing.T) {
	t.Parallel()
	c := etcdCluster(t, "bolt", "http", fastEtcd)
	first := c.foundAlone()
	rest := []*node{c.grow(first), c.grow(first)}
	cluster, member := c.oneCluster(), rest[0].listing(first).ID
	first.put("k", "v")

	// The others are down at its start, so it learns of them only after it has founded a cluster.
	kill9(c.nodes...)
	first.wipe()
	first.start()
	c.startAll(rest...)
	first.awaitLogged("joined the cluster")

	kill9(first)
	first.wipe()
	first.start()
	first.awaitLogged("joined the cluster")
	if got := c.oneCluster(); got != cluster {
		t.Errorf("got the cluster %s, want %s", got, cluster)
	}
	c.awaitKey("k", "v", first)
	if got := first.listing(first); got.ID != member || got.IsLearner {
		t.Errorf("got %+v, want a voter with the id %s", got, member)
	}
}

// The operator can keep a new cluster that another claims, and the claims then no longer stop it.
func TestContestedClusterCanBeKept(t *testing.T) {
	t.Parallel()
	c := etcdCluster(t, "bolt", "http", fastEtcd)
	first := c.foundAlone()
	second := c.grow(first)
	kill9(first, second)
	first.wipe()
	first.start()
	first.put("k", "new")
	c.begin(second)
	first.Code(t)
	file := regexp.MustCompile(`delete (\S+contested)`).FindStringSubmatch(first.Stderr.String())
	if file == nil {
		t.Fatalf("the error names no file:\n%s", first.Tail())
	}
	if err := os.Remove(file[1]); err != nil {
		t.Fatal(err)
	}
	first.start()
	first.awaitLogged("belongs to cluster")
	first.awaitReady()
	c.awaitKey("k", "new", first)
}

// The start script of Bitnami's image waits for one of two messages from a restarted member.
func TestLogsWhetherStillAMember(t *testing.T) {
	t.Parallel()
	const connected, removed = "established TCP streaming connection with remote peer", "the member has been permanently removed from the cluster"
	c := etcdCluster(t, "bolt", "http", fastEtcd)
	first := c.foundAlone()
	c.grow(first)
	n := c.grow(first)
	kill9(n)
	c.begin(n)
	n.awaitLogged(connected)

	kill9(n)
	first.remove(n, "")
	c.begin(n)
	n.awaitLogged(removed)
	if strings.Contains(n.Stderr.String(), connected) {
		t.Errorf("a removed member logged %q", connected)
	}
}
