//go:build long

package program_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/rafttransport/slowlink"
)

// An acknowledged write is immediately visible at every node, at each read level that promises it, and
// at any level if the read names the write's revision.
func TestAcknowledgedWritesAreVisible(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 3)
	for i, query := range []string{
		"", "?consistency=leader", "?consistency=linearizable", "?consistency=strong", "?min_revision=",
	} {
		for _, n := range c.nodes {
			value := fmt.Sprint(n.ID, i)
			full := query
			await(t, "a write", func() error {
				a, err := c.nodes[i%len(c.nodes)].do(http.MethodPost, "/key", object("user1", value))
				if strings.HasSuffix(query, "=") {
					full = query + a.header.Get(api.HeaderRevision)
				}
				return errors.Join(err, a.is(http.StatusOK, ""))
			})
			await(t, "a read of "+n.ID+" with "+full, func() error { // an election may be under way
				a, err := n.do(http.MethodGet, "/key/user1"+full, "")
				if err == nil && a.status == http.StatusOK && a.body != object("user1", value)+"\n" {
					t.Errorf("%s at %s: %v, want %s", full, n.ID, a, value)
				}
				return errors.Join(err, a.is(http.StatusOK, ""))
			})
		}
	}
	last := c.nodes[2]
	await(t, "a read that does not say its level", func() error {
		a, err := last.do(http.MethodGet, "/key/user1", "")
		if got := a.header.Get(api.HeaderConsistency); a.status == http.StatusOK && got != "linearizable" {
			t.Errorf("got a %s read, want a linearizable one", got)
		}
		return errors.Join(err, a.is(http.StatusOK, ""))
	})
	await(t, "a stale read of a known age", func() error { // the node must first hear from its leader for a while
		a, err := last.do(http.MethodGet, "/key/user1?consistency=stale&max_stale=1m", "")
		if age, bad := strconv.Atoi(a.header.Get(api.HeaderStale)); a.status == http.StatusOK && (bad != nil || age > 60_000) {
			t.Errorf("a stale read: %v with %s %q", a, api.HeaderStale, a.header.Get(api.HeaderStale))
		}
		return errors.Join(err, a.is(http.StatusOK, ""))
	})
}

// joinBehindLink adds a member, and returns a function that cuts the way to its Raft port.
func (c *cluster) joinBehindLink(flags ...string) (n *node, cut func()) {
	c.t.Helper()
	leader := c.leader()
	n = c.node(flags...)
	link, err := slowlink.Listen(n.Raft, slowlink.Config{})
	if err != nil {
		c.t.Fatal(err)
	}
	cut = func() { _ = link.Close() } // a second call fails
	c.t.Cleanup(cut)
	n.start("-raddr-adv", link.Addr(), "-join", leader.HTTP)
	n.awaitReady()
	return n, cut
}

// A node that is cut off serves old values only if the read or the node asks for that.
func TestReadsAtCutOffNode(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string][]string{"default": nil, "stale": {"-consistency=stale"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, "", 2) // n must win no election, because a leader needs no open Raft port
			n, cut := c.joinBehindLink(flags...)
			c.nodes[0].put("color", "old")
			c.awaitKey("color", "old", n)
			cut()
			c.nodes[0].put("color", "new")
			await(t, "the node to lose its leader", func() error {
				return n.ask(http.MethodGet, "/key/color?consistency=linearizable", "").is(http.StatusServiceUnavailable, "no_leader")
			})

			kv, err := client.New([]string{n.HTTP}, client.Options{Timeout: 2 * time.Second})
			if err != nil {
				t.Fatal(err)
			}
			defer kv.Close()
			a := n.ask(http.MethodGet, "/key/color?raw", "")
			v, err := kv.Get(t.Context(), "color")
			switch {
			case flags != nil && (a.body != "old" || string(v.Value) != "old"):
				t.Errorf("got %v over HTTP, and %q, %v in Go, want the old value", a, v.Value, err)
			case flags == nil && (a.status != http.StatusServiceUnavailable || !strings.Contains(a.body, "?consistency=stale") || !errors.Is(err, client.ErrUnavailable)):
				t.Errorf("got %v over HTTP, and %q, %v in Go, want errors", a, v.Value, err)
			}
			if a := n.ask(http.MethodGet, "/key/color?raw&min_revision=1", ""); a.body != "old" {
				t.Errorf("with min_revision: got %v, want the old value", a)
			}
			if r := run(t, "status", "-endpoints", n.HTTP); !strings.Contains(r.stdout, n.ID) {
				t.Errorf("keyval status: got %+v, want the node's status", r)
			}
		})
	}
}

// A watch leaves a node that is cut off, and gets the change that the node has missed.
func TestWatchLeavesCutOffNode(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 2, fast...)
	_, cut := c.joinBehindLink()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	writer := c.client() // unlike node.put, it writes only once if it must retry
	put := func(value string) {
		t.Helper()
		if _, err := writer.Put(ctx, "color", []byte(value)); err != nil {
			t.Fatal(err)
		}
	}
	put("old")
	kv, values := c.client(), make(chan string, 2*len(c.nodes))
	expect := func(want string) {
		t.Helper()
		select {
		case got := <-values:
			if got != want {
				t.Fatalf("a watch got %q, want %q", got, want)
			}
		case <-ctx.Done():
			t.Fatalf("a watch lacks %q", want)
		}
	}
	for range c.nodes { // each goes to the next node
		go func() {
			for e, err := range kv.Watch(ctx, client.Key("color"), client.AfterRevision(0)) {
				if err == nil {
					values <- string(e.Value)
				}
			}
		}()
		expect("old")
	}
	cut()
	put("new")
	for range c.nodes {
		expect("new")
	}
}
