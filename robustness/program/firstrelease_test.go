//go:build long

package program_test

import (
	"strings"
	"testing"
)

// The current program reads all data that the first release wrote: logs of every store, including a
// migrated one, with and without snapshots. The old command line, and therefore the old Go client,
// still works with a current node.
func TestOpensDataOfFirstRelease(t *testing.T) {
	t.Parallel()
	old := buildFirstRelease(t)
	for _, store := range durableStores {
		for _, kind := range []struct {
			name, moveTo string
			flags        []string
		}{
			{name: "log", flags: fast},
			{name: "snapshots", flags: eager},
			{name: "migrated", flags: eager, moveTo: next[store]},
		} {
			t.Run(store+"/"+kind.name, func(t *testing.T) {
				t.Parallel()
				c := newCluster(t, store, kind.flags...)
				c.program = old
				n := c.found()
				w := startWriting("key", n)
				w.awaitMore(t, 300)
				lease := strings.TrimSpace(c.oldCommand(old, "lease", "grant", "1h"))
				c.oldCommand(old, "put", "-lease", lease, "leased", "kept")
				kill9(n)
				acked := w.stop()
				if kind.moveTo != "" {
					c.oldCommand(old, "log", "migrate", "-to", kind.moveTo, n.dir)
					c.store = kind.moveTo
				}

				c.program = ""
				n.start()
				n.awaitReady()
				c.awaitKeys(acked, n)
				if err := n.has("leased", "kept"); err != nil {
					t.Error(err)
				}
				for _, step := range []struct{ line, want string }{
					{"put a 1", ""},
					{"get a", "1"},
					{"list a", "a"},
					{"export a", `"key":"a"`},
					{"lock once /bin/echo held", "held"},
					{"elect once value -- /bin/echo leads", "leads"},
					{"lease list", lease},
					{"lease revoke " + lease, ""},
					{"members", n.id},
					{"status", n.id},
					{"del a", ""},
				} {
					if got := c.oldCommand(old, strings.Fields(step.line)...); !strings.Contains(got, step.want) {
						t.Errorf("keyval %s printed %q, want %q", step.line, got, step.want)
					}
				}
				if err := n.lacks("leased"); err != nil {
					t.Error("the key of a lease that was revoked: ", err)
				}
			})
		}
	}
}
