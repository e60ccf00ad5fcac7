package identity

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

func TestTrial(t *testing.T) {
	const old = trialPeriod + time.Minute
	write := command.Write(command.Put([]byte("k"), []byte("v")))
	unnamed := func(m *Manager) { m.self.NodeID = m.cfg.DefaultID }
	givenDefault := func(m *Manager) { m.cfg.ID, m.self.NodeID = m.cfg.DefaultID, m.cfg.DefaultID }
	listsDefault := func(w *world) { w.theirs.Members[0].ID = "a:2" }
	for name, tt := range map[string]struct {
		age    time.Duration
		change *pb.Command
		grown  bool
		node   func(m *Manager)
		caller func(w *world)

		stops, rejoins bool
		needsID        string // which the error names, with the exit code of a usage error
	}{
		"unused":                   {stops: true, rejoins: true},
		"unused and old":           {age: old, stops: true, rejoins: true},
		"written":                  {change: write, stops: true},
		"with a lease":             {change: command.GrantLease(time.Hour), stops: true},
		"with a setting":           {change: command.Configure(&pb.Settings{QuotaBytes: new(uint64(1 << 30))}), stops: true},
		"written and old":          {change: write, age: old},
		"old, but they serve":      {change: write, age: old, caller: func(w *world) { w.theirs.Leader = "b" }, stops: true},
		"grown":                    {grown: true},
		"they require a login":     {caller: func(w *world) { w.needsLogin = true }, stops: true, rejoins: true},
		"no node answers":          {caller: func(w *world) { w.theirs.ClusterID = "" }},
		"a third cluster":          {caller: func(w *world) { w.theirs.ClusterID = "third" }},
		"another id":               {caller: func(w *world) { w.theirs.Members[0].ID = "z" }},
		"without -id":              {node: unnamed, stops: true, needsID: "a"},
		"without -id, and written": {node: unnamed, change: write, stops: true, needsID: "a"},
		"without -id, and old":     {node: unnamed, change: write, age: old, caller: func(w *world) { w.theirs.Leader = "b" }},
		"without -id, elsewhere":   {node: unnamed, caller: func(w *world) { w.theirs.Members[0].HTTPAddr = "z:1" }},
		"without -id or a login":   {node: unnamed, caller: func(w *world) { w.needsLogin = true }, stops: true, needsID: "a"},
		"the default id is listed": {node: unnamed, caller: listsDefault, stops: true, needsID: "a:2"},
		"the default id is given":  {node: givenDefault, caller: listsDefault, stops: true, rejoins: true},
		"given, but not listed":    {node: givenDefault},
		"given, but not called":    {node: givenDefault, caller: func(w *world) { w.needsLogin = true }},
		"without --name":           {node: func(m *Manager) { m.cfg.DefaultName = true }, stops: true, needsID: "a"},
		"another Raft address":     {caller: func(w *world) { w.theirs.Members[0].RaftAddr = "z:2" }},
		"another HTTP address":     {caller: func(w *world) { w.theirs.Members[0].HTTPAddr = "z:1" }},
		"only listed as joining":   {caller: func(w *world) { w.theirs.Members[0].Joining = true }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				m := w.m
				m.self.ClusterID, m.self.Founding = "new", true
				must(t, m.BeginTrial(t.Context()))
				if tt.caller != nil {
					tt.caller(w)
				}
				if tt.node != nil {
					tt.node(m)
				}
				if tt.change != nil {
					w.apply(t, tt.change)
				}
				go m.watchClaims(t.Context())
				time.Sleep(tt.age)
				if tt.grown {
					w.add("c")
				}
				w.claim()
				time.Sleep(time.Second)
				if got := w.Halted() != nil; got != tt.stops {
					t.Errorf("halted: got %t, want %t", got, tt.stops)
				}
				restarted := New(m.self, m.cfg, w, m.peers)
				for when, err := range map[string]error{"running": w.failure(), "restarted": restarted.checkContested()} {
					if (err != nil) != tt.stops || (ToRejoin(err) != nil) != tt.rejoins {
						t.Errorf("%s: got %v and rejoins %v, want a stop: %t, and a rejoin: %t", when, err, ToRejoin(err), tt.stops, tt.rejoins)
					}
					isUsage := errors.As(err, new(cmdline.ExitError))
					if isUsage != (tt.needsID != "") || isUsage && !strings.Contains(err.Error(), "-id "+tt.needsID+" ") {
						t.Errorf("%s: got %v, a usage error: %t, want one only for the id %q", when, err, isUsage, tt.needsID)
					}
				}
				if got, want := restarted.trial != nil, !tt.stops && !tt.grown; got != want {
					t.Errorf("the trial continues after a restart: %t, want %t", got, want)
				}
			})
		})
	}
}

// A node has stopped for want of an id, and restarts with one.
func TestContestedNodeRejoinsOnlyUnderListedID(t *testing.T) {
	m := New(&Self{NodeID: "a"}, Config{ID: "a"}, nil, nil)
	for listed, want := range map[string]bool{"a": true, "z": false} {
		if err := m.contested("claimed", &FormerCluster{NodeID: listed}); (ToRejoin(err) != nil) != want {
			t.Errorf("listed as %s: got %v, want a rejoin: %t", listed, err, want)
		}
	}
}
