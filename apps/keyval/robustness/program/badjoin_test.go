//go:build long

package program_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

func TestRefusedJoinsLeaveClusterUnchanged(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := startCluster(t, store, 3) // the heartbeat timeout decides whether a member counts as alive
		c.nodes[0].put("user1", "batman")
		before := c.members(c.nodes...)
		asked := c.follower()
		member := others(c.nodes, asked)[0]

		n := c.node()
		n.ID = member.ID
		if err := n.launch(errorsOnly, "-join", asked.HTTP); err != nil {
			t.Fatal(err)
		}
		n.expectRefused(t, member.ID, "-id")
		n.ID = "node3"
		for _, flag := range []string{"-raddr-adv=" + member.Raft, "-haddr-adv=" + member.HTTP} {
			if err := n.launch(errorsOnly, flag, "-join", asked.HTTP); err != nil {
				t.Fatal(err)
			}
			_, addr, _ := strings.Cut(flag, "=")
			n.expectRefused(t, addr, "keyval members remove "+member.ID)
		}
		checkSameMembers(t, before, c.members(c.nodes[:3]...))

		// With correct flags, the refused node can join with the same directory.
		n.start("-join", asked.HTTP)
		c.members(c.nodes...)
		c.awaitKey("user1", "batman", n)
	})
}

// A node that was stopped before it finished joining must not bootstrap its own cluster when it is
// restarted without -join.
func TestInterruptedJoinNeverBootstrapsCluster(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := startCluster(t, store, 3)
		c.nodes[0].put("user1", "batman")
		left := c.follower()
		kill9(others(c.nodes, left)...) // there is no quorum to admit anyone
		n := c.node()
		if err := n.launch("-join", left.HTTP); err != nil {
			t.Fatal(err)
		}
		await(t, "the cluster's id in the marker", func() error {
			b, err := os.ReadFile(filepath.Join(n.Dir, "keyval.json"))
			if err == nil && !strings.Contains(string(b), left.mustStatus().ClusterID) {
				err = fmt.Errorf("it is %s", b)
			}
			return err
		})
		kill9(n)
		if err := n.launch(errorsOnly); err != nil {
			t.Fatal(err)
		}
		result{n.Code(t), n.Stdout.String(), n.Stderr.String()}.expect(t, 1, "has not finished joining", "-join")
		c.startAll(others(c.nodes, left, n)...)
		n.start("-join", left.HTTP)
		c.awaitKey("user1", "batman", n)
	})
}

// expectRefused waits for the node to exit, and checks that it reports a refused join.
func (n *node) expectRefused(t *testing.T, words ...string) {
	t.Helper()
	result{n.Code(t), n.Stdout.String(), n.Stderr.String()}.expect(t, 1, append(words, "refused the join")...)
}

// checkSameMembers compares two member lists, ignoring roles and contact times.
func checkSameMembers(t *testing.T, before, after api.Cluster) {
	t.Helper()
	list := func(c api.Cluster) string {
		var b strings.Builder
		for _, m := range c.Members {
			fmt.Fprintln(&b, m.ID, m.RaftAddr, m.HTTPAddr, m.LogStore, m.Incarnation)
		}
		return c.ClusterID + "\n" + b.String()
	}
	if list(before) != list(after) {
		t.Errorf("the members are now\n%s\nand were\n%s", list(after), list(before))
	}
}

// An unreachable voter would cost a cluster of one its quorum, and leave a cluster of two with no fault
// tolerance.
func TestJoinOfUnreachableNodePreservesQuorum(t *testing.T) {
	t.Parallel()
	for size := 1; size <= 2; size++ {
		t.Run(fmt.Sprint("of ", size), func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, "", size)
			c.nodes[0].put("user1", "batman")
			w := startWriting("key", c.nodes...)
			// A real node that advertises the wrong address is refused too, and can join once that is
			// fixed.
			n := c.node()
			if err := n.launch(errorsOnly, "-raddr-adv", freeAddr(t), "-join", c.nodes[0].HTTP); err != nil {
				t.Fatal(err)
			}
			body := fmt.Sprintf(`{"id":"ghost","addr":%q}`, freeAddr(t))
			await(t, "the ghost to be refused", func() error { // retry if an election intervenes
				a := c.nodes[0].ask(http.MethodPost, "/join", body)
				return a.is(http.StatusUnprocessableEntity, "unreachable")
			})
			n.expectRefused(t, n.ID, "-raddr-adv")
			w.awaitMore(t, 20)
			c.awaitKeys(w.stop(), c.nodes[:size]...)
			c.members(c.nodes[:size]...)
			n.start("-join", c.nodes[0].HTTP)
			c.members(c.nodes...)
			c.awaitKey("user1", "batman", n)
		})
	}
}

func TestJoinAtARaftAddress(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "")
	founder := c.found()
	n := c.node()
	if err := n.launch(errorsOnly, "-join", founder.Raft); err != nil {
		t.Fatal(err)
	}
	result{n.Code(t), n.Stdout.String(), n.Stderr.String()}.expect(t, 1, "is not a keyval node", "Raft address")
	c.members(founder)
}

func TestMalformedJoins(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "")
	n := c.found()
	free := freeAddr(t)
	for body, code := range map[string]string{
		"":                               "malformed_json",
		"{":                              "malformed_json",
		`[]`:                             "invalid_type",
		`{"id":1,"addr":"ADDR"}`:         "invalid_type",
		`{"id":"a"}`:                     "invalid_join",
		`{"addr":"ADDR"}`:                "invalid_join",
		`{"id":"a/b","addr":"ADDR"}`:     "invalid_join", // the same rule as for -id
		`{"id":"-a","addr":"ADDR"}`:      "invalid_join",
		`{"id":"a","addr":"ADDR","x":}`:  "malformed_json",
		`{"id":"a","addr":"ADDR","x":1}`: "unknown_field",
	} {
		body = strings.ReplaceAll(body, "ADDR", free)
		if err := n.ask(http.MethodPost, "/join", body).is(http.StatusBadRequest, code); err != nil {
			t.Errorf("%s: %v", body, err)
		}
	}
	if remote := remoteAddr(t); remote != "" { // unreachable from a loopback address
		a := n.ask(http.MethodPost, "/join", fmt.Sprintf(`{"id":"a","addr":%q}`, remote))
		if err := a.is(http.StatusBadRequest, "invalid_join"); err != nil {
			t.Error(err)
		}
	}
	a := n.ask(http.MethodPost, "/join", fmt.Sprintf(`{"id":"a","addr":%q,"cluster_id":"another"}`, free))
	if err := a.is(http.StatusConflict, "other_cluster"); err != nil {
		t.Error(err)
	}
	c.members(n)
}

func TestJoinRejectsNonKeyvalServer(t *testing.T) {
	t.Parallel()
	page := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "<!doctype html><title>It works!</title>") // the node may not read it
	}))
	t.Cleanup(page.Close)
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "{}")
	}))
	t.Cleanup(other.Close)
	missing := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(missing.Close)
	for name, addr := range map[string]string{
		"HTML":    strings.TrimPrefix(page.URL, "http://"),
		"JSON":    strings.TrimPrefix(other.URL, "http://"),
		"404":     strings.TrimPrefix(missing.URL, "http://"),
		"no HTTP": nonHTTPServer(t),
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			args := []string{errorsOnly, "-haddr", freeAddr(t), "-raddr", freeAddr(t)}
			runIn(t, dir, append(args, "-join", addr, "./data")...).expect(t, 1, addr, "not a keyval node", "-join")

			// The node skips that address if the list also has a valid one.
			c := newCluster(t, "")
			n := c.found()
			joins := c.node()
			joins.start("-join", addr+","+n.HTTP)
			c.members(n, joins)
		})
	}
}

// nonHTTPServer returns the address of a server that does not speak HTTP.
func nonHTTPServer(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "localhost:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = io.WriteString(conn, "\x00\x17SSH or something\r\n\r\n") // the client may have disconnected
			_ = conn.Close()
		}
	}()
	t.Cleanup(func() {
		_ = l.Close() // stops the server
		<-done
	})
	return l.Addr().String()
}
