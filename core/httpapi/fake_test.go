package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/audit"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/inflight"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
)

// fakeNode is a node backed by a map. Its hooks, when set, replace its methods.
type fakeNode struct {
	inflight.Holder
	id string

	mu        sync.Mutex
	leader    *node.Peer // nil: unknown
	keys      map[string]node.Read
	revision  uint64
	state     *fsm.State // read by what keys cannot answer
	proposals []*commandpb.Command
	joins     []node.JoinRequest
	removals  []string
	changes   []string // of what members do
	changeErr error

	barriers     []node.ReadOptions
	barrier      func(ctx context.Context, o node.ReadOptions) (time.Duration, error)
	readIndexErr error
	heldByDisk   bool

	propose func(ctx context.Context) (fsm.Result, error)
	join    func(ctx context.Context, r node.JoinRequest) (node.JoinResult, error)
	remove  func(id string, force bool) error
	checks  []node.Check
	members []node.Member
	limits  fsm.Limits // zero: the state's
}

func newFake(id string) *fakeNode {
	return &fakeNode{id: id, keys: map[string]node.Read{}, state: fsm.New(), leader: &node.Peer{ID: id, RaftAddr: id + ":12000", HTTPAddr: id + ":11000"}}
}

func (f *fakeNode) follow(leader *node.Peer) *fakeNode {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.leader = leader
	return f
}

func (f *fakeNode) ID() string   { return f.id }
func (f *fakeNode) Term() uint64 { return 7 }

func (f *fakeNode) State() *fsm.State {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state
}

func (f *fakeNode) Leader() (node.Peer, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.leader == nil {
		return node.Peer{}, false
	}
	return *f.leader, true
}

func (f *fakeNode) ReadBarrier(ctx context.Context, o node.ReadOptions) (time.Duration, error) {
	f.mu.Lock()
	f.barriers = append(f.barriers, o)
	hook := f.barrier
	f.mu.Unlock()
	if hook != nil {
		return hook(ctx, o)
	}
	return 0, nil
}

func (f *fakeNode) HeldByDisk() bool { return f.heldByDisk }

func (f *fakeNode) ReadIndex(context.Context) (uint64, error) { return 41, f.readIndexErr }

func (f *fakeNode) Get(key []byte) node.Read {
	f.mu.Lock()
	defer f.mu.Unlock()
	r := f.keys[string(key)]
	r.Revision, r.Term = f.revision, 7
	return r
}

func (f *fakeNode) GetAt(key []byte, revision uint64) (node.Read, error) {
	kv, found, err := f.state.GetAt(key, revision)
	return node.Read{KeyValue: kv, Found: found, Revision: revision, Term: 7}, err
}

func (f *fakeNode) Propose(ctx context.Context, c *commandpb.Command) (fsm.Result, error) {
	f.mu.Lock()
	f.proposals = append(f.proposals, c)
	hook := f.propose
	f.mu.Unlock()
	if hook != nil {
		return hook(ctx)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	result := fsm.Result{Revision: f.revision + 1}
	for _, m := range c.GetWrite().GetMutations() {
		key := string(m.GetKey())
		if _, ok := m.GetAction().(*commandpb.Mutation_Put); ok {
			f.keys[key] = node.Read{Value: fsm.ValueOf(bytes.Clone(m.GetPut())), Found: true, ModRevision: result.Revision}
		} else if _, found := f.keys[key]; found {
			delete(f.keys, key)
			result.Deleted++
		}
	}
	f.revision++
	return result, nil
}

func (f *fakeNode) ProposeAll(ctx context.Context, commands []*commandpb.Command) ([]fsm.Result, error) {
	if leader, known := f.Leader(); known && leader.ID != f.id {
		return nil, &node.NotLeaderError{Leader: leader}
	}
	return proposeAll(ctx, f, commands)
}

func proposeAll(ctx context.Context, n Node, commands []*commandpb.Command) (results []fsm.Result, err error) {
	for _, c := range commands {
		r, err := n.Propose(ctx, c)
		if err != nil {
			return nil, err
		}
		results = append(results, r)
	}
	return results, nil
}

// stateNode is a fakeNode whose keys are those of a state machine.
type stateNode struct{ *fakeNode }

func newStateNode() stateNode { return stateNode{newFake("n1")} }

func (f *fakeNode) SetDrained(_ context.Context, id string, drained bool) error {
	return f.changed(fmt.Sprint(id, " drained ", drained))
}

func (f *fakeNode) SetVoting(_ context.Context, id string, votes bool) error {
	return f.changed(fmt.Sprint(id, " votes ", votes))
}

func (f *fakeNode) changed(what string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.changes = append(f.changes, what)
	return f.changeErr
}

func (f *fakeNode) MoveLeadership(_ context.Context, id string) (string, error) { return id, nil }

func (n stateNode) Get(key []byte) node.Read {
	kv, revision, found := n.state.Get(key)
	return node.Read{KeyValue: kv, Found: found, Revision: revision, Term: 7}
}

func (n stateNode) Propose(_ context.Context, c *commandpb.Command) (fsm.Result, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.proposals = append(n.proposals, c)
	return n.state.ApplyEntry(fsm.Entry{
		Index: uint64(len(n.proposals)), Term: 7, Version: command.Version, Time: time.Now(), Commands: []*commandpb.Command{c},
	}, nil)[0], nil
}

func (n stateNode) ProposeAll(ctx context.Context, commands []*commandpb.Command) ([]fsm.Result, error) {
	return proposeAll(ctx, n, commands)
}

func (f *fakeNode) proposed() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.proposals)
}

func (f *fakeNode) Access() *access.Rules { return f.state.Access() }

func (f *fakeNode) Limits() fsm.Limits {
	f.mu.Lock()
	limits := f.limits
	f.mu.Unlock()
	if limits != (fsm.Limits{}) {
		return limits
	}
	return f.state.Limits()
}

func (f *fakeNode) Status() node.Status {
	s := node.Status{
		Self: node.Peer{ID: f.id, RaftAddr: "r", HTTPAddr: "h"}, State: "follower", Term: 7, Revision: 3,
		Checksum: 0xabc, ClusterID: "c1", LogStore: "bolt", Transport: "tcp", CommandVersion: 1, MinVersion: 1,
	}
	if leader, ok := f.Leader(); ok {
		s.Leader = &leader
	}
	return s
}

func (f *fakeNode) Checksums() map[uint64]uint64 { return map[uint64]uint64{64: 0xabc} }

func (f *fakeNode) Cluster() node.Cluster {
	leader, _ := f.Leader()
	return node.Cluster{ClusterID: "c1", Term: 7, Leader: leader.ID, Members: f.members}
}

func (f *fakeNode) Ready() []node.Check { return f.checks }

func (f *fakeNode) Join(ctx context.Context, r node.JoinRequest) (node.JoinResult, error) {
	f.mu.Lock()
	f.joins = append(f.joins, r)
	f.mu.Unlock()
	if f.join != nil {
		return f.join(ctx, r)
	}
	if r.Announce {
		return node.JoinResult{ClusterID: "c1", Role: node.RoleNonvoter}, nil
	}
	return node.JoinResult{ClusterID: "c1", Role: node.RoleVoter}, nil
}

func (f *fakeNode) Remove(_ context.Context, id string, force bool) error {
	f.mu.Lock()
	f.removals = append(f.removals, id)
	f.mu.Unlock()
	if f.remove != nil {
		return f.remove(id, force)
	}
	return nil
}

func (f *fakeNode) Registry() node.Registry                     { return f.state }
func (f *fakeNode) Scan(after uint64) (*fsm.Scan, uint64)       { return f.state.Scan(after) }
func (f *fakeNode) Compacted() (oldest uint64, lossless uint32) { return f.state.Compacted() }
func (f *fakeNode) AllLeases() iter.Seq[node.Lease]             { return slices.Values(f.Leases()) }

func (f *fakeNode) ReadIndexFor(ctx context.Context, _ string, _ uint64) (uint64, error) {
	return f.ReadIndex(ctx)
}

// A fake node is healthy, and has seen no election.

func (*fakeNode) LeaderChange() node.LeaderChange   { return node.LeaderChange{} }
func (*fakeNode) CaughtUp() bool                    { return true }
func (*fakeNode) LoadAccess(context.Context) error  { return nil }
func (*fakeNode) CheckAccessCurrent() error         { return nil }
func (*fakeNode) CheckStalled() error               { return nil }
func (*fakeNode) CheckLeader() error                { return nil }
func (*fakeNode) Halted() error                     { return nil }
func (*fakeNode) Congested() bool                   { return false }
func (*fakeNode) Silent() []node.Silent             { return nil }
func (*fakeNode) DiscardHeld(context.Context) error { return nil }

// testOptions configures a handler and its service.
type testOptions struct {
	Options
	service.Calls

	Dial        leaderlink.Dial
	Credentials *credentials.Checker
	Audit       *audit.Trail
	MaxWatches  int
	Memory      int64
}

// newHandler returns a handler of n with a service of its own. Its stop method closes both.
func newHandler(n Node, o testOptions) *Handler {
	c := o.ServiceConfig(n)
	c.Dial, c.Credentials, c.Audit, c.Watches.Watches, c.Memory = o.Dial, o.Credentials, o.Audit, o.MaxWatches, o.Memory
	s := service.New(c)
	s.Register(o.Calls)
	return New(n, s, o.Options)
}

func (h *Handler) stop() {
	h.Close()
	h.service.Close()
}

// serve runs a handler of n on a real server from NewServer.
func serve(t *testing.T, n Node, o testOptions) *httptest.Server {
	t.Helper()
	return serveHandler(t, newHandler(n, o))
}

func serveHandler(t testing.TB, h *Handler) *httptest.Server {
	t.Helper()
	return serveBehind(t, h, Listener, func(h http.Handler) http.Handler { return h })
}

// serveBehind serves h with a listener and a handler in front, as another program may.
func serveBehind(t testing.TB, h *Handler, listener func(net.Listener) net.Listener, front func(http.Handler) http.Handler) *httptest.Server {
	t.Helper()
	s := httptest.NewUnstartedServer(nil)
	s.Listener = listener(s.Listener)
	s.Config = NewServer(front(h), h.opts)
	s.Start()
	t.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
		h.stop()
	})
	return s
}

func addr(s *httptest.Server) string { return strings.TrimPrefix(s.URL, "http://") }

// at returns s as the leader that other nodes see.
func at(id string, s *httptest.Server) *node.Peer {
	return &node.Peer{ID: id, RaftAddr: id + ":12000", HTTPAddr: addr(s)}
}

// call is one request to h without a network.
func call(h http.Handler, method, target, body string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, target, strings.NewReader(body))
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

// callServer is one request to a server; redirects are not followed.
func callServer(t *testing.T, method, url, body string) (*http.Response, string) {
	t.Helper()
	return callServerAs(t, method, url, "", body)
}

// wantProblem checks an error answer and returns it.
func wantProblem(t *testing.T, status int, header http.Header, body string, wantStatus int, wantCode string) api.Problem {
	t.Helper()
	var p api.Problem
	if err := json.Unmarshal([]byte(body), &p); err != nil {
		t.Fatalf("status %d: the body is no problem: %q", status, body)
	}
	if status != wantStatus || p.Status != wantStatus || p.Code != wantCode {
		t.Errorf("got %d, problem %d %s (%s), want %d %s", status, p.Status, p.Code, p.Detail, wantStatus, wantCode)
	}
	if got := header.Get("Content-Type"); got != api.ProblemType {
		t.Errorf("Content-Type: got %q, want %q", got, api.ProblemType)
	}
	if p.Detail == "" || p.Title == "" || p.Type == "" || !strings.HasSuffix(body, "}\n") {
		t.Errorf("the problem lacks detail, title, type or a newline: %q", body)
	}
	return p
}

func (f *fakeNode) FindLease(id uint64) (node.Lease, bool) {
	l, _, err := f.Lease(id)
	return l, err == nil
}
