package node

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/internal/await"
)

// runLeadership runs lead for as long as this node leads, each time it does.
func (n *Node) runLeadership(changes <-chan bool) {
	newest := make(chan bool, 1)
	n.wg.Go(func() { passNewest(n.ctx, changes, newest) })
	stop := func() {}
	defer func() { stop() }()
	for {
		select {
		case leads := <-newest:
			stop()
			stop = func() {}
			if leads {
				ctx, cancel := context.WithCancel(n.ctx)
				var term sync.WaitGroup
				term.Go(func() { n.lead(ctx) })
				stop = func() { cancel(); term.Wait() }
			}
		case <-n.ctx.Done():
			return
		}
	}
}

// passNewest passes on what comes in, and of what is not taken in time only the
// newest: raft blocks on a full channel. Leadership that was lost and regained
// meanwhile is another one.
func passNewest(ctx context.Context, in <-chan bool, out chan bool) {
	for {
		select {
		case v := <-in:
			select {
			case <-out:
			default:
			}
			out <- v
		case <-ctx.Done():
			return
		}
	}
}

// reconcileInterval is how often a leader looks whether the records of members
// match Raft's configuration.
const reconcileInterval = time.Second

// lead does what a leader owes the cluster besides replication, until ctx ends
// with its leadership.
func (n *Node) lead(ctx context.Context) {
	// Everything committed in earlier terms becomes visible with the first command
	// of this one (Raft thesis section 6.4); raft's own no-op never reaches the
	// state machine.
	term, ok := n.establish(ctx)
	for !ok {
		if !await.Sleep(ctx, n.cfg.Timing.HeartbeatTimeout/10) {
			return
		}
		term, ok = n.establish(ctx)
	}
	var duties sync.WaitGroup
	duties.Go(func() { n.expireLeases(ctx) })
	duties.Go(func() { n.tellCommits(ctx, term) })
	duties.Go(func() { n.leaveToOthers(ctx) })
	duties.Go(func() { n.watchSilence(ctx) })
	defer duties.Wait()
	n.joins.start(ctx)
	defer n.joins.end()
	n.reconcile(ctx)
	now := time.Now()
	n.ledSince.Store(&now)
	n.established.Store(term)
	for await.Sleep(ctx, reconcileInterval) {
		n.reconcile(ctx)
	}
}

// establish commits the leader's first command, and names the cluster if it has
// no name yet. It returns the term.
func (n *Node) establish(ctx context.Context) (term uint64, ok bool) {
	first := command.Noop()
	if n.state().ClusterID() == "" {
		first = command.InitCluster(n.cfg.ClusterID)
	}
	term = n.Term()
	if _, err := n.Propose(ctx, first); err != nil {
		n.log.Debug("the leader's first command was not committed", "error", err)
		return term, false
	}
	if n.Term() != term {
		return term, false // in whose term it was committed is not known
	}
	n.log.Info("leading the cluster", "term", term)
	return term, true
}

// leads waits until this node, if it leads, knows the membership: a new leader
// has not applied all that its log holds, and would take a directory that was
// wiped or removed for a member it never heard of.
func (n *Node) leads(ctx context.Context) bool {
	for n.raft.State() == raft.Leader {
		if n.established.Load() == n.Term() {
			return true
		}
		if !await.Sleep(ctx, n.cfg.Timing.HeartbeatTimeout/50) {
			break
		}
	}
	return false
}

// reconcile repairs what a leader that crashed midway left behind, keeps this
// node's own record true, and raises the cluster's command version when every
// member can follow.
func (n *Node) reconcile(ctx context.Context) {
	if !n.lockMembership(ctx) {
		return
	}
	defer n.unlockMembership()
	servers := make(map[string]raft.Server)
	for _, s := range n.servers() {
		servers[string(s.ID)] = s
	}
	n.reconcileSelf(ctx, servers[n.cfg.ID])
	for id, s := range servers {
		// A leader that failed between the two steps of admitting it left no record.
		if s.Suffrage != raft.Voter && n.record(id) == nil {
			n.promoteInBackground(admission{s.ID, s.Address, 0})
		}
	}
	for _, m := range n.state().Members() {
		s, ok := servers[m.GetId()]
		switch {
		case !ok:
			n.tryPropose(ctx, command.RemoveMember(m.GetId(), m.GetIncarnation(), !m.GetJoining()))
		case s.Suffrage == raft.Voter && m.GetJoining():
			n.tryPropose(ctx, command.SetMember(settled(m)))
		case s.Suffrage != raft.Voter && m.GetJoining():
			n.promoteInBackground(admission{s.ID, s.Address, m.GetIncarnation()})
		case s.Suffrage == raft.Voter && m.GetNonvoting():
			n.takeVote(ctx, s)
		}
	}
	n.raiseMinVersion(ctx, servers)
}

func (n *Node) reconcileSelf(ctx context.Context, self raft.Server) {
	if self.ID == "" {
		return // being removed
	}
	if string(self.Address) != n.cfg.RaftAddr {
		if err := n.change(n.raft.AddVoter(self.ID, raft.ServerAddress(n.cfg.RaftAddr), 0, n.changeTimeout())); err != nil {
			n.log.Warn("own new address was not recorded", "address", n.cfg.RaftAddr, "error", err)
			return
		}
	}
	known := n.record(n.cfg.ID)
	if want := withRole(n.Record().record(false), known); !sameRecord(known, want) {
		n.tryPropose(ctx, command.SetMember(want))
	}
}

func (n *Node) raiseMinVersion(ctx context.Context, servers map[string]raft.Server) {
	lowest := uint32(command.Version)
	for id := range servers {
		m := n.record(id)
		if m == nil {
			return
		}
		lowest = min(lowest, max(m.GetCommandVersion(), 1))
	}
	if lowest > n.state().MinVersion() {
		n.tryPropose(ctx, command.SetMinVersion(lowest))
	}
}

// tryPropose proposes what the next round would propose again.
func (n *Node) tryPropose(ctx context.Context, c *pb.Command) {
	if err := n.propose(ctx, c); err != nil && ctx.Err() == nil {
		n.log.Warn("a membership record was not updated", "error", err)
	}
}

// lockAsLeader is lockMembership for a request, whose node may have lost its
// leadership, or regained it, while it waited for its turn.
func (n *Node) lockAsLeader(ctx context.Context) error {
	if !n.lockMembership(ctx) {
		return fmt.Errorf("%w: another membership change is under way", ErrBusy)
	}
	switch {
	case ctx.Err() != nil:
		n.unlockMembership()
		return errEndedEarly
	case n.raft.State() != raft.Leader:
		n.unlockMembership()
		return n.notLeader(ctx)
	case n.established.Load() != n.Term():
		n.unlockMembership()
		return ErrNoLeader
	}
	return nil
}

// lockMembership waits until no other membership change is under way.
func (n *Node) lockMembership(ctx context.Context) bool {
	select {
	case n.membership <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (n *Node) unlockMembership() { <-n.membership }

// hashicorp/raft tells followers that an entry is committed with the next entry, or up
// to two CommitTimeouts later (replicate in its replication.go). So a lone write shows
// late at a follower, and a shorter timeout would keep an idle leader busy. Here the
// leader tells them at once when nothing follows, with a request without entries.

// soonFollowed is within what time an entry follows another while somebody writes without
// a break. Such entries tell of each other, and the leader looks only that often whether
// the last one needs to be told: that must cost the writers nothing.
const soonFollowed = time.Millisecond

// tellCommits has the followers know what is committed, until ctx ends with this node's
// leadership of term.
func (n *Node) tellCommits(ctx context.Context, term uint64) {
	t := &teller{node: n, term: term, peers: map[raft.ServerID]*told{}}
	n.replica.teller.Store(t)
	defer n.replica.teller.Store(nil)
	for {
		news := t.news.Next()
		if at := n.replica.committed.Load(); at != nil {
			t.tell(at)
		}
		select {
		case <-news:
		case <-ctx.Done():
			return
		}
		await.Sleep(ctx, soonFollowed)
	}
}

// teller sends one request at a time to each follower.
type teller struct {
	node *Node
	term uint64
	news await.Signal // when there is a commit that may soon be followed

	mu    sync.Mutex
	last  uint64 // commit that followers were told of
	peers map[raft.ServerID]*told
}

// committed is called with each commit before it is applied. A lone write is told at once.
func (t *teller) committed(at *position) {
	if t.node.batcher.pause() < soonFollowed {
		t.news.Send()
	} else {
		t.tell(at)
	}
}

// tell has each follower that answers know of a commit, unless an entry follows it that
// the state machine will be given: that tells them.
func (t *teller) tell(at *position) {
	n := t.node
	if at.term != t.term || n.visible(n.raft.LastIndex(), at.index) > at.index {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if at.index <= t.last {
		return
	}
	t.last = at.index
	for _, s := range n.servers() {
		if s.ID == n.raftID() || time.Since(n.contacts.last(s.ID).sent) > n.cfg.Timing.HeartbeatTimeout {
			continue
		}
		p := t.peers[s.ID]
		if p == nil {
			p = new(told)
			t.peers[s.ID] = p
		}
		if p.begin(at.index) {
			n.wg.Go(func() { t.keepTelling(s, p) })
		}
	}
}

// told is what a follower is to know.
type told struct {
	mu     sync.Mutex
	commit uint64
	busy   bool // somebody is telling it
}

// keepTelling tells s of the newest commit until it knows. One that does not have the
// entry yet is asked again; if that goes on, or it does not answer, Raft tells it in its
// time.
func (t *teller) keepTelling(s raft.Server, p *told) {
	for wait := time.Millisecond; ; wait *= 2 {
		commit := p.newest()
		known, err := t.send(s, commit)
		gaveUp := err != nil || !known && (wait > t.node.cfg.Timing.CommitTimeout || !await.Sleep(t.node.ctx, wait))
		if p.end(commit, known, gaveUp) {
			return
		}
		if known {
			wait = time.Millisecond / 2
		}
	}
}

// begin notes index, and says whether the caller has to tell it.
func (p *told) begin(index uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	began := !p.busy
	p.commit, p.busy = index, true
	return began
}

func (p *told) newest() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.commit
}

// end says whether there is nothing more to tell after commit.
func (p *told) end(commit uint64, known, gaveUp bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.busy = !gaveUp && (!known || p.commit != commit)
	return !p.busy
}

// send says whether s knows now that index is committed.
func (t *teller) send(s raft.Server, index uint64) (known bool, err error) {
	var resp raft.AppendEntriesResponse
	header := t.node.raft.Header()
	err = t.node.raft.Transport.AppendEntries(s.ID, s.Address, &raft.AppendEntriesRequest{
		RPCHeader: header, Leader: header.Addr, //nolint:staticcheck // deprecated, and still sent
		Term: t.term, PrevLogEntry: index, PrevLogTerm: t.term, LeaderCommitIndex: index,
	}, &resp)
	return resp.Success, err
}
