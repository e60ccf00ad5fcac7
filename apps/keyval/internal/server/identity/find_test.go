package identity

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/core/node"
)

type memoryStore struct{ *raft.InmemStore }

func (memoryStore) Close() error { return nil }

// The cases follow the table in the package's documentation.
func TestFindCluster(t *testing.T) {
	type fact func(*testing.T, *world)
	var (
		seeds    fact = func(_ *testing.T, w *world) { w.m.cfg.Join = []string{"http://b:1"} }
		led      fact = func(_ *testing.T, w *world) { w.theirs.Leader = "b" }
		claimed  fact = func(_ *testing.T, w *world) { w.calls = true }
		unnamed  fact = func(_ *testing.T, w *world) { w.m.self.NodeID = w.m.cfg.DefaultID }
		hasty    fact = func(_ *testing.T, w *world) { w.m.cfg.ListenTime = 0 }
		nonvoter fact = func(_ *testing.T, w *world) { w.m.cfg.Nonvoter = true }
		wiped    fact = func(_ *testing.T, w *world) { w.wiped = true }
		removed  fact = func(_ *testing.T, w *world) { w.removed = true }
		member   fact = func(t *testing.T, w *world) {
			must(t, errors.Join(w.m.self.Dir.SetCluster("old"), w.m.self.Dir.SetMember(true)))
		}
		joining fact = func(t *testing.T, w *world) { must(t, w.m.self.Dir.Renew("a")) }
	)
	dataOf := func(cluster string) fact {
		return func(_ *testing.T, w *world) {
			self := w.m.self
			self.Stateful, self.ClusterID = true, cluster
			self.Store, self.Snapshots = memoryStore{raft.NewInmemStore()}, new(node.MemorySnapshots)
		}
	}
	recovered := func(t *testing.T, w *world) {
		must(t, errors.Join(w.m.self.Dir.SetCluster("own"), datadir.Recovery{ClusterID: "own"}.Write(w.m.self.Dir)))
	}
	rejoins := func(cluster string) fact {
		return func(_ *testing.T, w *world) { w.m.cfg.Record.Rejoining, w.m.cfg.Record.ClusterID = true, cluster }
	}
	for name, tt := range map[string]struct {
		facts []fact
		want  string // a part of the outcome
	}{
		"data":                          {[]fact{dataOf("old"), seeds, led}, "restarts in old"},
		"data of no cluster":            {[]fact{dataOf("")}, "its marker names no cluster"},
		"another cluster at -join":      {[]fact{dataOf("own"), seeds, led}, "belongs to cluster own and -join"},
		"a wiped node at -join":         {[]fact{dataOf("own"), seeds, led, wiped}, "restarts in own"},
		"a rival":                       {[]fact{dataOf("own"), seeds, removed, recovered}, "were both recovered"},
		"only the other was recovered":  {[]fact{dataOf("own"), seeds, removed}, "restarts in own"},
		"only this one was recovered":   {[]fact{dataOf("own"), seeds, recovered}, "restarts in own"},
		"a cluster without a leader":    {[]fact{dataOf("own"), seeds}, "restarts in own"},
		"the recorded cluster":          {[]fact{rejoins("old"), seeds, led}, "joins old"},
		"not the recorded cluster":      {[]fact{rejoins("own"), seeds, led}, "waits"},
		"a member's data is lost":       {[]fact{member, seeds, led}, "joins old"},
		"and its cluster has no leader": {[]fact{member, seeds}, "waits"},
		"and it has no seeds":           {[]fact{member}, "keyval rejoin"},
		"seeds":                         {[]fact{seeds}, "joins old"},
		"a claim":                       {[]fact{claimed}, "joins old"},
		"a claim to an unnamed node":    {[]fact{claimed, unnamed}, "start it with -id a to rejoin"},
		"a node that does not listen":   {[]fact{claimed, hasty}, "founds"},
		"no claim":                      {nil, "founds"},
		"a nonvoter without seeds":      {[]fact{nonvoter}, "-nonvoter is for joining"},
		"an unfinished join":            {[]fact{joining}, "has not finished joining"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				for _, f := range tt.facts {
					f(t, w)
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				self, before := w.m.self, w.m.self.Incarnation
				err := w.m.FindCluster(ctx)
				got := fmt.Sprint(err)
				switch {
				case ctx.Err() != nil:
					got = "waits"
				case err != nil:
				case self.Founding:
					got = "founds"
				case self.Joining:
					got = "joins " + self.ClusterID
				default:
					got = "restarts in " + self.ClusterID
				}
				if !strings.Contains(got, tt.want) {
					t.Errorf("got %q, want %q", got, tt.want)
				}
				if renewed := self.Incarnation != before; renewed != self.Joining {
					t.Errorf("it has a new incarnation: got %t, want %t", renewed, self.Joining)
				}
				if marked := self.Dir.Marker().ClusterID; err == nil && !self.Stateful && marked != self.ClusterID {
					t.Errorf("the marker names the cluster %q, want %q", marked, self.ClusterID)
				}
			})
		})
	}
}
