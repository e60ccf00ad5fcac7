//go:build long

package program_test

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

// An acknowledged write is immediately visible at every node, at each read level that promises it, and
// at any level if the read names the write's revision.
func TestAcknowledgedWritesAreVisible(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 2)
	c.join(c.nodes[0], "-consistency=linearizable").awaitReady()
	c.leader()
	for i, query := range []string{
		"?consistency=leader", "?consistency=linearizable", "?consistency=strong", "?consistency=stale&min_revision=",
	} {
		for _, n := range c.nodes {
			value := fmt.Sprint(n.id, i)
			full := query
			await(t, "a write", func() error {
				a, err := c.nodes[i%len(c.nodes)].do(http.MethodPost, "/key", object("user1", value))
				if strings.HasSuffix(query, "=") {
					full = query + a.header.Get(api.HeaderRevision)
				}
				return errors.Join(err, a.is(http.StatusOK, ""))
			})
			await(t, "a read of "+n.id+" with "+full, func() error { // an election may be under way
				a, err := n.do(http.MethodGet, "/key/user1"+full, "")
				if err == nil && a.status == http.StatusOK && a.body != object("user1", value)+"\n" {
					t.Errorf("%s at %s: %v, want %s", full, n.id, a, value)
				}
				return errors.Join(err, a.is(http.StatusOK, ""))
			})
		}
	}
	last := c.nodes[2]
	await(t, "a read that does not say its level", func() error {
		a, err := last.do(http.MethodGet, "/key/user1", "")
		if got := a.header.Get(api.HeaderConsistency); a.status == http.StatusOK && got != "linearizable" {
			t.Errorf("a node with -consistency=linearizable served a %s read", got)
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
