package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/outcome"
	"github.com/forkbikash/keyval/core/node/internal/peers"
	"github.com/forkbikash/keyval/core/tick"
)

var errDeposed = errors.New("this node no longer leads")

// A fault is a way in which a step fails.
type fault struct {
	commits bool // the step takes effect all the same
	deposes bool // all later steps of the leadership fail too
}

// fakeCluster is the log and the leadership of node a. It commits each step at once.
type fakeCluster struct {
	t       *testing.T
	state   *fsm.State
	version uint32 // of all nodes

	mg    *Manager
	since time.Time
	stop  func() // ends the leadership

	mu      sync.Mutex
	servers []raft.Server
	dead    map[raft.ServerAddress]bool
	index   uint64
	failIn  int // counts down to the step that fails; 0 if none will
	fault   fault
	deposed bool
}

// newCluster returns the voters a, b and c, and the nonvoter d, with the incarnations 1 to 4.
func newCluster(t *testing.T, version uint32) *fakeCluster {
	t.Helper()
	c := &fakeCluster{t: t, state: fsm.New(), version: version, stop: func() {}}
	c.servers, c.dead = []raft.Server{{ID: "a", Address: "a"}}, map[raft.ServerAddress]bool{}
	t.Cleanup(func() { c.stop() })
	c.elect()
	c.must(join("b", "b", 2), join("c", "c", 3), join("d", "d", 4, asNonvoter))
	return c
}

// elect begins a leadership that knows only what is replicated.
func (c *fakeCluster) elect() {
	c.stop()
	c.deposed, c.since = false, time.Now()
	tracker := peers.New(time.Second)
	c.mg = New(Config{
		ID: "a", RaftAddr: "a", HeartbeatTimeout: time.Second, ElectionTimeout: time.Second, ChangeTimeout: 5 * time.Second,
		Logger: slog.New(slog.DiscardHandler),
		Self: func() JoinRequest {
			return JoinRequest{ID: "a", RaftAddr: "a", Incarnation: 1, CommandVersion: c.version}
		},
		NameOf: c.nameOf, OnForget: func(raft.ServerID) {}, OnRemoved: func() {},
	}, c, c, tracker)
	ctx, cancel := context.WithCancel(c.t.Context())
	var heartbeats sync.WaitGroup
	heartbeats.Go(func() {
		for tick.Sleep(ctx, 300*time.Millisecond) {
			c.mu.Lock()
			for _, s := range c.servers {
				if !c.dead[s.Address] {
					tracker.NoteAck(s.ID, peers.Ack{Term: 1, Sent: time.Now(), LastIndex: 1}, time.Now())
				}
			}
			c.mu.Unlock()
		}
	})
	wait := c.mg.Lead(ctx)
	c.stop = func() { cancel(); wait(); heartbeats.Wait() }
	c.mg.Reconcile(ctx)
}

func (c *fakeCluster) nameOf(etcdID uint64) string {
	for _, s := range c.Configuration() {
		if m, found := c.state.Member(string(s.ID)); found && EtcdIDOf(m.GetId(), m) == etcdID {
			return m.GetId()
		}
	}
	return ""
}

func (c *fakeCluster) State() *fsm.State              { return c.state }
func (c *fakeCluster) Version() uint32                { return c.state.MinVersion() }
func (c *fakeCluster) LastIndex() uint64              { return 1 }
func (c *fakeCluster) CommitIndex() uint64            { return 1 }
func (c *fakeCluster) Await(context.Context) error    { return nil }
func (c *fakeCluster) Holds() bool                    { return true }
func (c *fakeCluster) Since() time.Time               { return c.since }
func (c *fakeCluster) Redirect(context.Context) error { return errDeposed }
func (c *fakeCluster) Resign(context.Context) error   { return errDeposed }

func (c *fakeCluster) Configuration() []raft.Server {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.servers)
}

// failAt makes the given step from now fail, counting from 1. It reports whether the previous fault has
// happened.
func (c *fakeCluster) failAt(step int, f fault) (happened bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	happened = c.failIn == 0
	c.failIn, c.fault = step, f
	return happened
}

func (c *fakeCluster) step(commit func() error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.deposed {
		return errDeposed
	}
	fails := c.failIn == 1
	c.failIn = max(0, c.failIn-1)
	c.deposed = fails && c.fault.deposes
	switch {
	case !fails:
		return commit()
	case c.fault.commits:
		return cmp.Or(commit(), outcome.ErrUnknown)
	}
	return outcome.ErrBusy
}

func (c *fakeCluster) Propose(_ context.Context, cmd *pb.Command) error {
	return c.step(func() error {
		c.index++
		return c.state.ApplyEntry(fsm.Entry{Index: c.index, Term: 1, Version: c.Version(), Commands: []*pb.Command{cmd}}, nil)[0].Err
	})
}

func (c *fakeCluster) Reconfigure(change raft.ConfigurationChangeCommand, id raft.ServerID, addr raft.ServerAddress) error {
	return c.step(func() error {
		i := slices.IndexFunc(c.servers, func(s raft.Server) bool { return s.ID == id })
		if i < 0 {
			i, c.servers = len(c.servers), append(c.servers, raft.Server{ID: id, Suffrage: raft.Nonvoter})
		}
		switch s := &c.servers[i]; change {
		case raft.AddVoter:
			s.Address, s.Suffrage = addr, raft.Voter
		case raft.AddNonvoter:
			s.Address = addr
		case raft.DemoteVoter:
			s.Suffrage = raft.Nonvoter
		default:
			c.servers = slices.Delete(c.servers, i, i+1)
		}
		return nil
	})
}

// An action is a request to the leader, or an event in the cluster.
type action func(*fakeCluster) error

func (c *fakeCluster) must(actions ...action) {
	c.t.Helper()
	for i, do := range actions {
		if err := do(c); err != nil {
			c.t.Fatalf("action %d: %v", i+1, err)
		}
	}
}

func join(id, addr string, incarnation uint64, options ...func(*JoinRequest)) action {
	return func(c *fakeCluster) error {
		r := JoinRequest{ID: id, RaftAddr: addr, Incarnation: incarnation, CommandVersion: c.version}
		for _, set := range options {
			set(&r)
		}
		_, err := c.mg.Join(c.t.Context(), r)
		return err
	}
}

func asNonvoter(r *JoinRequest) { r.Nonvoter = true }
func withURLs(r *JoinRequest)   { r.PeerURLs = "http://" + r.RaftAddr }
func noWait(r *JoinRequest)     { r.Announce = true }

func remove(id string) action {
	return func(c *fakeCluster) error { return c.mg.Remove(c.t.Context(), id, false) }
}

func setVoting(id string, votes bool) action {
	return func(c *fakeCluster) error { return c.mg.SetVoting(c.t.Context(), id, votes) }
}

func drain(id string) action {
	return func(c *fakeCluster) error { return c.mg.SetDrained(c.t.Context(), id, true) }
}

// announceLearner adds a member as etcd's API does.
func announceLearner(etcdID uint64, addr string) action {
	return func(c *fakeCluster) error {
		_, err := c.mg.AnnounceMember(c.t.Context(), etcdID, []string{"http://" + addr}, true)
		return err
	}
}

func setURL(id, url string) action {
	return func(c *fakeCluster) error {
		return c.mg.SetPeerURLs(c.t.Context(), c.mg.record(id).GetEtcdId(), []string{url})
	}
}

// kill makes an address silent.
func kill(addr raft.ServerAddress) action {
	return func(c *fakeCluster) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.dead[addr] = true
		return nil
	}
}

func isRefusal(err error, code string) bool {
	var r *Refusal
	return errors.As(err, &r) && r.Code == code
}

// describe returns what the configuration and the records say about a member.
func (c *fakeCluster) describe(id string) string {
	text := "absent"
	for _, s := range c.Configuration() {
		if string(s.ID) == id {
			text = fmt.Sprintf("%v at %s", s.Suffrage, s.Address)
		}
	}
	m, found := c.state.Member(id)
	add := func(holds bool, format string, a ...any) {
		if holds {
			text += ", " + fmt.Sprintf(format, a...)
		}
	}
	add(found, "#%d at %s", m.GetIncarnation(), m.GetRaftAddr())
	add(m.GetNonvoting(), "nonvoting")
	add(m.GetDrained(), "drained")
	add(m.GetJoining(), "joining")
	add(len(m.GetPeerUrls()) > 0, "%s", strings.Join(m.GetPeerUrls(), " "))
	return text
}

func (c *fakeCluster) want(id, want string) {
	c.t.Helper()
	if got := c.describe(id); got != want {
		c.t.Errorf("member %s:\n got %s\nwant %s", id, got, want)
	}
}
