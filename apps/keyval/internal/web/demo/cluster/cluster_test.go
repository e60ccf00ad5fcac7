package cluster

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/recording"
)

// lab is a cluster in virtual time.
type lab struct {
	*Cluster
	t *testing.T
}

// bubble runs f with a cluster that has a leader.
func bubble(t *testing.T, s Setup, f func(t *testing.T, c lab)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		cluster, err := Open(s, recording.New())
		if err != nil {
			t.Fatal(err)
		}
		defer cluster.Close()
		c := lab{cluster, t}
		c.leader()
		f(t, c)
	})
}

// until waits until the picture meets a condition.
func (l lab) until(what string, shows func(p *recording.Picture) bool) {
	l.t.Helper()
	for range 10_000 {
		var is bool
		l.record.View(func(p *recording.Picture) { is = shows(p) })
		if is {
			return
		}
		time.Sleep(20 * time.Millisecond)
	}
	l.record.View(func(p *recording.Picture) { l.t.Errorf("waited in vain until %s; the nodes are %+v", what, p.Nodes) })
	l.t.FailNow()
}

// leader waits for a leader that all running nodes follow, and returns it.
func (l lab) leader() (id string) {
	l.t.Helper()
	l.until("all follow one leader", func(p *recording.Picture) bool {
		up := slices.DeleteFunc(slices.Clone(p.Nodes), func(n recording.Node) bool { return !n.Up })
		i := slices.IndexFunc(up, func(n recording.Node) bool { return n.Role == "leader" })
		if i < 0 {
			return false
		}
		id = up[i].ID
		return !slices.ContainsFunc(up, func(n recording.Node) bool { return n.Leader != id })
	})
	return id
}

func (l lab) others(than string) (ids []string) {
	for _, m := range l.all() {
		if m.id != than {
			ids = append(ids, m.id)
		}
	}
	return ids
}

func (l lab) do(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l lab) write(at, key, value string) recording.Request {
	return l.Write(l.t.Context(), at, key, &value)
}

func logOf(p *recording.Picture, id string) []recording.Entry {
	i := slices.IndexFunc(p.Logs, func(l recording.Log) bool { return l.Node == id })
	return p.Logs[i].Entries
}

// holds reports whether a node's log has an entry with that text.
func holds(p *recording.Picture, id, text string) bool {
	return slices.ContainsFunc(logOf(p, id), func(e recording.Entry) bool { return e.Text == text })
}

func TestWritesShowEverywhere(t *testing.T) {
	bubble(t, Setup{Nodes: 3, Scale: DefaultScale}, func(t *testing.T, c lab) {
		leader := c.leader()
		follower := c.others(leader)[0]
		for _, at := range []string{"", leader, follower} {
			if r := c.write(at, "city", "Lima"); r.State != Done {
				t.Errorf("a write at %q: %+v", at, r)
			}
		}
		c.until("each node has the key", func(p *recording.Picture) bool {
			return !slices.ContainsFunc(p.Nodes, func(n recording.Node) bool {
				return !slices.Equal(n.Keys, []recording.KeyValue{{Key: "city", Value: "Lima"}})
			})
		})
		if r := c.Read(t.Context(), follower, "city"); r.State != Done || r.Text != "Lima" {
			t.Errorf("a read at a follower: %+v", r)
		}
	})
}

func TestKilledLeaderIsReplaced(t *testing.T) {
	bubble(t, Setup{Nodes: 3, Scale: DefaultScale}, func(t *testing.T, c lab) {
		old := c.leader()
		c.write("", "kept", "yes")
		c.do(c.Kill(old))
		if c.Kill(old) == nil || c.Kill("n9") == nil {
			t.Error("a node that does not run was killed")
		}
		if next := c.leader(); next == old {
			t.Errorf("%s leads, and does not run", next)
		}
		c.do(c.Start(old))
		c.until("the old leader has its log and follows", func(p *recording.Picture) bool {
			i := slices.IndexFunc(p.Nodes, func(n recording.Node) bool { return n.ID == old })
			return p.Nodes[i].Role == "follower" && len(p.Nodes[i].Keys) == 1
		})
	})
}

func TestMinorityWritesNothing(t *testing.T) {
	bubble(t, Setup{Nodes: 3, Scale: DefaultScale}, func(t *testing.T, c lab) {
		c.write(c.leader(), "city", "Oslo") // a new cluster refuses writes until it is set up
		old := c.leader()
		for _, other := range c.others(old) {
			c.do(c.Cut(old, other, true))
			c.do(c.Cut(other, old, true))
		}
		if r := c.write(old, "city", "Rome"); r.State != Unknown {
			t.Errorf("a write in the minority: %+v", r)
		}
		c.until("the others have a leader", func(p *recording.Picture) bool {
			return slices.ContainsFunc(p.Nodes, func(n recording.Node) bool { return n.Role == "leader" && n.ID != old })
		})
		if r := c.write("", "city", "Lima"); r.State != Done || r.Node == old {
			t.Errorf("a write in the majority: %+v", r)
		}
		if r := c.Read(t.Context(), old, "city"); r.State != Refused {
			t.Errorf("a read in the minority: %+v", r)
		}
		c.until("the old leader has what it wrote", func(p *recording.Picture) bool { return holds(p, old, "city = Rome") })
		c.do(c.Heal())
		c.until("that is overwritten", func(p *recording.Picture) bool {
			return !holds(p, old, "city = Rome") && holds(p, old, "city = Lima")
		})
	})
}

func TestRescaleKeepsKeys(t *testing.T) {
	bubble(t, Setup{Nodes: 5, Scale: 8}, func(t *testing.T, c lab) {
		c.write("", "kept", "yes")
		c.do(c.Rescale(1))
		c.leader()
		if r := c.Read(t.Context(), "", "kept"); r.Text != "yes" {
			t.Errorf("after a change of the scale: %+v", r)
		}
		c.do(c.Restart(Setup{Nodes: 3, Scale: 1}))
		c.leader()
		if r := c.Read(t.Context(), "", "kept"); r.Text != "key not found" || len(c.all()) != 3 {
			t.Errorf("after a new start: %+v, with %d nodes", r, len(c.all()))
		}
	})
}
