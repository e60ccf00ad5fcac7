package server

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node"
)

// A fakeCaller answers GET /cluster. Without an id it is unreachable.
type fakeCaller struct {
	api.Cluster
	needsLogin bool
}

func (c fakeCaller) RoundTrip(*http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.Header().Set(api.HeaderNode, "b")
	var body any = c.Cluster
	if c.needsLogin {
		w.Header().Set("Content-Type", api.ProblemType)
		w.WriteHeader(http.StatusUnauthorized)
		body = api.Problem{Code: "unauthorized"}
	} else if c.ClusterID == "" {
		return nil, errors.New("connection refused")
	}
	err := json.NewEncoder(w).Encode(body)
	return w.Result(), err
}

func TestTrial(t *testing.T) {
	const old = trialPeriod + time.Minute
	write := command.Write(command.Put([]byte("k"), []byte("v")))
	unnamed := func(s *server) { s.id.NodeID = s.cfg.defaultID() }
	givenDefault := func(s *server) { s.cfg.ID, s.id.NodeID = s.cfg.defaultID(), s.cfg.defaultID() }
	listsDefault := func(c *fakeCaller) { c.Members[0].ID = "a:2" }
	for name, tt := range map[string]struct {
		age    time.Duration
		change *pb.Command
		grown  bool
		node   func(s *server)
		caller func(c *fakeCaller)

		stops, rejoins bool
		needsID        string // which the error names, with the exit code of a usage error
	}{
		"unused":                   {stops: true, rejoins: true},
		"unused and old":           {age: old, stops: true, rejoins: true},
		"written":                  {change: write, stops: true},
		"with a lease":             {change: command.GrantLease(time.Hour), stops: true},
		"with a setting":           {change: command.Configure(&pb.Settings{QuotaBytes: new(uint64(1 << 30))}), stops: true},
		"written and old":          {change: write, age: old},
		"old, but they serve":      {change: write, age: old, caller: func(c *fakeCaller) { c.Leader = "b" }, stops: true},
		"grown":                    {grown: true},
		"they require a login":     {caller: func(c *fakeCaller) { c.needsLogin = true }, stops: true, rejoins: true},
		"no node answers":          {caller: func(c *fakeCaller) { c.ClusterID = "" }},
		"a third cluster":          {caller: func(c *fakeCaller) { c.ClusterID = "third" }},
		"another id":               {caller: func(c *fakeCaller) { c.Members[0].ID = "z" }},
		"without -id":              {node: unnamed, stops: true, needsID: "a"},
		"without -id, and written": {node: unnamed, change: write, stops: true, needsID: "a"},
		"without -id, and old":     {node: unnamed, change: write, age: old, caller: func(c *fakeCaller) { c.Leader = "b" }},
		"without -id, elsewhere":   {node: unnamed, caller: func(c *fakeCaller) { c.Members[0].HTTPAddr = "z:1" }},
		"without -id or a login":   {node: unnamed, caller: func(c *fakeCaller) { c.needsLogin = true }, stops: true, needsID: "a"},
		"the default id is listed": {node: unnamed, caller: listsDefault, stops: true, needsID: "a:2"},
		"the default id is given":  {node: givenDefault, caller: listsDefault, stops: true, rejoins: true},
		"given, but not listed":    {node: givenDefault},
		"given, but not called":    {node: givenDefault, caller: func(c *fakeCaller) { c.needsLogin = true }},
		"without --name":           {node: func(s *server) { s.cfg.Listing.DefaultName = true }, stops: true, needsID: "a"},
		"another Raft address":     {caller: func(c *fakeCaller) { c.Members[0].RaftAddr = "z:2" }},
		"another HTTP address":     {caller: func(c *fakeCaller) { c.Members[0].HTTPAddr = "z:1" }},
		"only listed as joining":   {caller: func(c *fakeCaller) { c.Members[0].Joining = true }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, stop := context.WithCancelCause(t.Context())
				defer stop(nil)
				caller := fakeCaller{Cluster: api.Cluster{ClusterID: "old", Members: []api.Member{{ID: "a", HTTPAddr: "a:1", RaftAddr: "a:2"}}}}
				if tt.caller != nil {
					tt.caller(&caller)
				}
				s := onTrial(t, caller)
				s.stop = stop
				if tt.node != nil {
					tt.node(s)
				}
				go s.watchClaims(ctx)
				if tt.change != nil {
					if r, err := s.node.Propose(ctx, tt.change); cmp.Or(err, r.Err) != nil {
						t.Fatal(err, r.Err)
					}
				}
				time.Sleep(tt.age)
				if tt.grown {
					if _, err := s.node.Join(ctx, node.JoinRequest{Peer: node.Peer{ID: "c", RaftAddr: "c"}, Announce: true}); err != nil {
						t.Fatal(err)
					}
				}
				s.claims.ClaimedFrom("old", "b", caller.Members[0].ID, "b:2", "b:1")
				time.Sleep(time.Second)
				restarted := &server{cfg: s.cfg, id: s.id}
				for when, err := range map[string]error{"running": context.Cause(ctx), "restarted": restarted.checkContested()} {
					if (err != nil) != tt.stops || (toRejoin(err) != nil) != tt.rejoins {
						t.Errorf("%s: got %v and rejoins %v, want a stop: %t, and a rejoin: %t", when, err, toRejoin(err), tt.stops, tt.rejoins)
					}
					isUsage := errors.As(err, new(cmdline.ExitError))
					if isUsage != (tt.needsID != "") || isUsage && !strings.Contains(err.Error(), "-id "+tt.needsID+" ") {
						t.Errorf("%s: got %v, a usage error: %t, want one only for the id %q", when, err, isUsage, tt.needsID)
					}
				}
				if got, want := restarted.claims.trial != nil, !tt.stops && !tt.grown; got != want {
					t.Errorf("the trial continues after a restart: %t, want %t", got, want)
				}
			})
		})
	}
}

// A node has stopped for want of an id, and restarts with one.
func TestContestedNodeRejoinsOnlyUnderListedID(t *testing.T) {
	s := &server{cfg: Config{ID: "a"}, id: Self{NodeID: "a"}}
	for listed, want := range map[string]bool{"a": true, "z": false} {
		if err := s.contested("claimed", &formerCluster{NodeID: listed}); (toRejoin(err) != nil) != want {
			t.Errorf("listed as %s: got %v, want a rejoin: %t", listed, err, want)
		}
	}
}

// onTrial returns a server that has just founded a cluster, and whose requests go to caller.
func onTrial(t *testing.T, caller fakeCaller) *server {
	t.Helper()
	s := &server{cfg: Config{Dir: t.TempDir(), HTTPAddr: "a:1", RaftAddr: "a:2"}, node: foundAlone(t), log: slog.New(slog.DiscardHandler)}
	dir, err := datadir.Open(s.cfg.Dir, datadir.Options{NodeID: "a", LogStore: "bolt"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = dir.Close() }) // the test is over
	s.id = Self{NodeID: "a", ClusterID: "new", Dir: dir, Founding: true}
	s.peers = &membership.Client{HTTP: &http.Client{Transport: caller}}
	if err := s.beginTrial(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s
}

func foundAlone(t *testing.T) *node.Node {
	t.Helper()
	_, trans := raft.NewInmemTransport("a")
	n, err := node.Open(node.Config{
		ID: "a", RaftAddr: "a", ClusterID: "new", Bootstrap: true,
		Store: raft.NewInmemStore(), Snapshots: new(node.MemorySnapshots), Transport: trans,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() }) // it is in memory
	return n
}
