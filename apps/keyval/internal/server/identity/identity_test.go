package identity

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/ports"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/rejoin"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/rafttransport"
)

// A world is all that a manager sees: its host, its node a, and another node at b:1. A method that it lacks
// panics.
type world struct {
	Host
	Node
	m *Manager

	theirs     api.Cluster // of the other node, which is unreachable if this has no id
	needsLogin bool
	removed    bool // the other node says that this one was removed
	wiped      bool // the other node warns that it is
	calls      bool // the other node claims this one while it listens

	mu          sync.Mutex
	state       *fsm.State
	members     []node.Member
	halted      error
	failed      error
	lostFiles   error
	storeClosed bool
}

// newWorld returns the world of a node with a new data directory, which the cluster "old" lists as a member.
func newWorld(t *testing.T) *world {
	t.Helper()
	c := Config{
		Seeds: new(Seeds), Dir: t.TempDir(), DefaultID: "a:2", Link: rejoin.Link{HTTPAddr: "a:1", RaftAddr: "a:2"},
		BuiltinTransport: true, ListenTime: time.Second, Logger: slog.New(slog.DiscardHandler),
	}
	dir, err := datadir.Open(c.Dir, datadir.Options{NodeID: "a", LogStore: "bolt"})
	must(t, err)
	t.Cleanup(func() { _ = dir.Close() }) // the test is over
	w := &world{
		theirs: api.Cluster{ClusterID: "old", Members: []api.Member{{ID: "a", HTTPAddr: "a:1", RaftAddr: "a:2"}}},
		state:  fsm.New(), members: []node.Member{{ID: "a"}},
	}
	self := &Self{NodeID: "a", Incarnation: dir.Marker().Incarnation, Dir: dir}
	w.m = New(self, c, w, &membership.Client{HTTP: &http.Client{Transport: w}, Log: c.Logger, Lookup: noNames})
	w.m.UseNode(w)
	return w
}

func noNames(context.Context, string, string) ([]netip.Addr, error) {
	return nil, errors.ErrUnsupported
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// RoundTrip answers as the other node.
func (w *world) RoundTrip(r *http.Request) (*http.Response, error) {
	rec := httptest.NewRecorder()
	rec.Header().Set(api.HeaderNode, "b")
	var body any = w.theirs
	switch {
	case w.needsLogin:
		rec.Header().Set("Content-Type", api.ProblemType)
		rec.WriteHeader(http.StatusUnauthorized)
		body = api.Problem{Code: "unauthorized"}
	case w.removed && r.URL.Path == "/join":
		rec.Header().Set("Content-Type", api.ProblemType)
		rec.Header().Set(api.HeaderCluster, w.theirs.ClusterID)
		rec.WriteHeader(http.StatusForbidden)
		body = api.Problem{Code: "removed"}
	case w.theirs.ClusterID == "":
		return nil, errors.New("connection refused")
	case r.URL.Path == "/status":
		s := api.Status{ClusterID: w.theirs.ClusterID, Revision: skippedRevisions, Usage: &api.Usage{WarningDetails: []api.Warning{{Wiped: w.wiped}}}}
		if s.Node.ID = "b"; w.theirs.Leader != "" {
			s.Leader = &api.Node{ID: w.theirs.Leader}
		}
		body = s
	}
	err := json.NewEncoder(rec).Encode(body)
	return rec.Result(), err
}

// claim reports a call of the other node.
func (w *world) claim() { w.m.ClaimedFrom("old", "b", w.theirs.Members[0].ID, "b:2", "b:1") }

func (w *world) apply(t *testing.T, c *pb.Command) {
	t.Helper()
	must(t, w.state.Apply(1, 1, []*pb.Command{c})[0].Err)
}

// locked runs f while the manager's tasks cannot look.
func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) add(id string) {
	w.locked(func() { w.members = append(w.members, node.Member{ID: id}) })
}

func (w *world) State() *fsm.State         { return w.state }
func (w *world) Access() *access.Rules     { return w.state.Access() }
func (w *world) CaughtUp() bool            { return true }
func (w *world) Recorded() bool            { return true }
func (w *world) Leader() (node.Peer, bool) { return node.Peer{ID: "a"}, true }
func (w *world) Halt(err error)            { w.locked(func() { w.halted = err }) }

func (w *world) Halted() (err error) {
	w.locked(func() { err = w.halted })
	return err
}

func (w *world) Cluster() (c node.Cluster) {
	w.locked(func() { c.Members = slices.Clone(w.members) })
	return c
}

func (w *world) Wait(string)                                             {}
func (w *world) Vanished(string)                                         {}
func (w *world) SetJoinAddrs([]string)                                   {}
func (w *world) IsSecured() bool                                         { return false }
func (w *world) Invited() bool                                           { return false }
func (w *world) URL() string                                             { return "http://a:1" }
func (w *world) ListenForPeers() error                                   { return nil }
func (w *world) EnsureCertificate(context.Context, ports.Identity) error { return nil }
func (w *world) Fail(err error)                                          { w.locked(func() { w.failed = err }) }

func (w *world) CloseStore() { w.locked(func() { w.storeClosed = true }) }

func (w *world) Record() node.JoinRequest { return node.JoinRequest{ClusterID: w.m.self.ClusterID} }

func (w *world) failure() (err error) {
	w.locked(func() { err = w.failed })
	return err
}

func (w *world) CheckFiles() (err error) {
	w.locked(func() { err = w.lostFiles })
	return err
}

func (w *world) JoinAddrs() (addrs []string) {
	for _, url := range w.m.cfg.Join {
		addrs = append(addrs, strings.TrimPrefix(url, "http://"))
	}
	return addrs
}

func (w *world) Listen(string) (rafttransport.Transport, error) {
	t := listener{rpcs: make(chan raft.RPC, 1)}
	if w.calls {
		w.claim()
		t.rpcs <- raft.RPC{RespChan: make(chan raft.RPCResponse, 1)}
	}
	return t, nil
}

type listener struct {
	rafttransport.Transport
	rpcs chan raft.RPC
}

func (l listener) Consumer() <-chan raft.RPC { return l.rpcs }
func (l listener) Close() error              { return nil }
