//go:build long

package program_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// expectAllNamed checks that commands name every member, and report which are unreachable.
func (c *cluster) expectAllNamed(via *node, silent ...*node) {
	c.t.Helper()
	for _, command := range [][]string{{"status", "-all"}, {"status", "-all", "-o=json"}, {"members"}} {
		r := run(c.t, append(command, "-endpoints="+via.HTTP)...)
		for _, n := range c.nodes {
			row := ""
			for line := range strings.Lines(r.stdout) {
				named := strings.HasPrefix(line, n.ID+" ") || strings.HasPrefix(line, `{"node":{"id":"`+n.ID+`"`)
				if named && strings.Contains(line, n.HTTP) {
					row = line
				}
			}
			dead := false
			for _, s := range silent {
				dead = dead || s == n
			}
			if row == "" || strings.Contains(row, "no answer") != dead {
				c.t.Errorf("keyval %s has %q of %s, whose silence is %t:\n%s%s",
					strings.Join(command, " "), row, n.ID, dead, r.stdout, r.stderr)
			}
		}
	}
}

// An on-call operator sees each member by name. The log has one line when a member becomes unreachable,
// and one when it returns.
func TestUnreachableMemberIsReported(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 3) // so that the same leader loses the member and sees it return
	leader := c.leader()
	dead := others(c.nodes, leader)[0]
	said := func(words string) func() error {
		return func() error {
			if !strings.Contains(leader.Stderr.String(), words+`" member=`+dead.ID) {
				return errors.New(leader.Tail())
			}
			return nil
		}
	}
	kill9(dead)
	await(t, "the leader to miss a member", said("a member does not answer"))
	c.expectAllNamed(leader, dead)
	dead.start()
	await(t, "the leader to hear it again", said("a member is responding again"))
	if n := strings.Count(leader.Stderr.String(), "level=ERROR"); n > 0 {
		t.Errorf("the leader logged %d errors:\n%s", n, leader.Tail())
	}

	kill9(c.nodes...)
	c.flags = fast
	dead.start()
	c.expectAllNamed(dead, others(c.nodes, dead)...)
	if n := strings.Count(dead.Stderr.String(), "lection timeout reached"); n > 1 {
		t.Errorf("without a majority it logged %d elections:\n%s", n, dead.Tail())
	}
}

// A nearly exhausted quota appears in the status, and once in the log. So does the end of that
// condition.
func TestNearlyExhaustedQuotaIsReported(t *testing.T) {
	t.Parallel()
	n := newCluster(t, "").found()
	n.awaitReady()
	if a := n.ask(http.MethodPatch, "/settings", `{"quota_bytes":100000}`); a.status != http.StatusOK {
		t.Fatal(a)
	}
	n.put("key", strings.Repeat("x", 95_000))
	said := func(words string) func() error {
		return func() error {
			if got := strings.Count(n.Stderr.String(), words); got != 1 {
				return fmt.Errorf("the log has %q %d times", words, got)
			}
			return nil
		}
	}
	await(t, "a warning in the log", said(`msg="a resource is running low" what=quota`))
	await(t, "the usage in GET /status", func() error {
		u := n.mustStatus().Usage
		if u == nil || u.StateBytes < 95_000 || u.LogBytes < 95_000 || len(u.Warnings) != 1 || !strings.Contains(u.Warnings[0], "of the quota") {
			return fmt.Errorf("it is %+v", u)
		}
		return nil
	})
	if r := run(t, "status", "-endpoints="+n.HTTP); !strings.Contains(r.stdout, n.ID+": 95 % of the quota") {
		t.Errorf("keyval status does not warn: %s%s", r.stdout, r.stderr)
	}
	n.put("key", "x")
	await(t, "the end of it in the log", said(`msg="a resource is no longer low" what=quota`))
}

// All nodes restart at new addresses. The log explains what to do, and -join fixes it.
func TestClusterRecoversWhenAllAddressesChange(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 3, fast...)
	c.nodes[0].put("key", "value")
	c.awaitKey("key", "value", c.nodes...)
	kill9(c.nodes...)
	var now []string
	for _, n := range c.nodes {
		n.HTTP, n.Raft = freeAddr(t), freeAddr(t)
		now = append(now, n.HTTP)
	}
	lost := c.nodes[0]
	lost.start()
	await(t, "advice in the log", func() error {
		if !strings.Contains(lost.Stderr.String(), "if all nodes have new addresses, start each with -join") {
			return errors.New(lost.Tail())
		}
		return nil
	})
	kill9(lost)
	for _, n := range c.nodes {
		if err := n.launch("-join", strings.Join(now, ",")); err != nil {
			t.Fatal(err)
		}
	}
	c.members(c.nodes...)
	c.nodes[1].put("key", "new")
	c.awaitKey("key", "new", c.nodes...)

	// Later starts no longer need -join.
	kill9(c.nodes...)
	c.startAll(c.nodes...)
	c.leader()
	c.members(c.nodes...)
}
