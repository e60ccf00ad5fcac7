//go:build long

package program_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// writeOn keeps clients writing until the returned function is called. A failed write fails the test.
func (c *cluster) writeOn() (written *atomic.Int64, end func()) {
	written = new(atomic.Int64)
	over, stop := context.WithCancel(c.t.Context())
	var writing sync.WaitGroup
	for i := range 4 {
		kv := c.client()
		writing.Go(func() {
			for n := 0; over.Err() == nil; n++ {
				if _, err := kv.Put(c.t.Context(), fmt.Sprint("key/", i, "/", n), []byte("value")); err != nil {
					c.t.Errorf("a write failed: %v", err)
					return
				}
				written.Add(1)
				time.Sleep(writePause)
			}
		})
	}
	return written, func() { stop(); writing.Wait() }
}

// awaitRole waits until another node lists a member with the given role.
func (c *cluster) awaitRole(via, member *node, role string) {
	c.t.Helper()
	await(c.t, member.ID+" to be "+role, func() error {
		r := run(c.t, "members", "-endpoints="+via.HTTP)
		for line := range strings.Lines(r.stdout) {
			if f := strings.Fields(line); len(f) > 1 && f[0] == member.ID && f[1] == role {
				return nil
			}
		}
		return fmt.Errorf("the members are\n%s%s", r.stdout, r.stderr)
	})
}

// A cluster is maintained while clients write: a node joins without a vote, the leader is drained,
// voters are killed, and the new node takes the place of one of them. No write fails.
func TestMaintenanceUnderWrites(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 3, fast...)
	reader := c.join(c.nodes[0], "-nonvoter")
	reader.awaitReady()
	c.awaitRole(reader, reader, "nonvoter")
	written, end := c.writeOn()
	defer end()
	goesOn := func() {
		t.Helper()
		before := written.Load()
		await(t, "writes", func() error {
			if written.Load() < before+20 {
				return errors.New("they do not go on")
			}
			return nil
		})
	}
	change := func(via *node, command string, member *node) {
		t.Helper()
		if r := run(t, "members", command, "-timeout="+patience.String(), "-endpoints="+via.HTTP, member.ID); r.code != 0 || !strings.HasPrefix(r.stdout, member.ID+" ") {
			t.Fatalf("%s %s: %+v", command, member.ID, r)
		}
	}
	goesOn()
	reader.put("written", "there")
	for _, level := range []string{"leader", "linearizable", "strong"} {
		await(t, "a read of the level "+level+" without a vote", func() error { // an election may be under way
			a, err := reader.do("GET", "/key/written?consistency="+level, "")
			if err == nil && a.status == http.StatusOK && a.body != object("written", "there")+"\n" {
				t.Errorf("a read of the level %s: got %v, want the value that was written", level, a)
			}
			return errors.Join(err, a.is(http.StatusOK, ""))
		})
	}

	drained := c.leader()
	change(reader, "drain", drained)
	c.awaitRole(reader, drained, "voter,drained")
	goesOn()

	// The next leader dies. Its successor must not be the drained node, even after that has restarted.
	dead := c.leader()
	kill9(dead)
	rest := others(c.nodes, drained, dead, reader)[0]
	await(t, rest.ID+" to lead", func() error { return leads(rest) })
	goesOn()
	kill9(drained)
	drained.start()
	goesOn()
	await(t, rest.ID+" to lead beside the drained node", func() error { return leads(rest) })

	// Once the dead voter is removed, the quorum counts only live ones, so another may die.
	change(reader, "promote", reader)
	change(reader, "demote", dead)
	kill9(rest)
	await(t, reader.ID+" to lead", func() error { return leads(reader) })
	goesOn()

	// A promoted node remains a voter when it is restarted with -nonvoter.
	rest.start()
	kill9(reader)
	await(t, rest.ID+" to lead", func() error { return leads(rest) })
	reader.start()
	c.awaitRole(rest, reader, "voter")
	await(t, reader.ID+" to say that -nonvoter has no effect", func() error {
		if !strings.Contains(reader.Stderr.String(), "this node remains a voter") {
			return errors.New(reader.Tail())
		}
		return nil
	})
	change(rest, "undrain", drained)
	if r := run(t, "members", "lead", "-timeout="+patience.String(), "-endpoints="+rest.HTTP, drained.ID); r.stdout != drained.ID+" leads\n" {
		t.Errorf("it was to lead: %+v", r)
	}
	goesOn()
}

func leads(n *node) error {
	s, err := n.status()
	if err == nil && s.Node.State != "leader" {
		err = fmt.Errorf("it is a %s", s.Node.State)
	}
	return err
}
