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

// runLeadership runs lead whenever this node is the leader.
func (n *Node) runLeadership(changes <-chan bool) {
	newest := make(chan bool, 1)
	n.wg.Go(func() { forwardLatest(n.ctx, changes, newest) })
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

// forwardLatest forwards values from in to out, and keeps only the latest if the receiver is slow,
// because Raft blocks on a full channel. Leadership that was lost and regained in the meantime
// counts as new.
func forwardLatest(ctx context.Context, in <-chan bool, out chan bool) {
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

// reconcileInterval is how often the leader checks that the member records match Raft's
// configuration.
const reconcileInterval = time.Second

// lead performs the leader's duties other than replication. ctx ends when leadership is lost.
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
	duties.Go(func() { n.broadcastCommits(ctx, term) })
	duties.Go(func() { n.yieldLeadership(ctx) })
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
		return term, false // the term in which it was committed is unknown
	}
	n.log.Info("leading the cluster", "term", term)
	return term, true
}

// awaitEstablished reports whether this node is the leader, after waiting until it knows the
// membership. A new leader has not yet applied its whole log, and would mistake a wiped or removed
// data directory for an unknown member.
func (n *Node) awaitEstablished(ctx context.Context) bool {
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

// reconcile finishes changes that a crashed leader left incomplete, keeps this node's own record up
// to date, and raises the cluster's command version once every member supports it.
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
		// A leader that failed between the two steps of an admission left no record.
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
			n.tryPropose(ctx, command.SetMember(asJoined(m)))
		case s.Suffrage != raft.Voter && m.GetJoining():
			n.promoteInBackground(admission{s.ID, s.Address, m.GetIncarnation()})
		case s.Suffrage == raft.Voter && m.GetNonvoting():
			n.finishDemotion(ctx, s)
		}
	}
	n.raiseMinVersion(ctx, servers)
}

func (n *Node) reconcileSelf(ctx context.Context, self raft.Server) {
	if self.ID == "" {
		return // being removed
	}
	if string(self.Address) != n.cfg.RaftAddr {
		if err := n.awaitConfigChange(n.raft.AddVoter(self.ID, raft.ServerAddress(n.cfg.RaftAddr), 0, n.changeTimeout())); err != nil {
			n.log.Warn("failed to record this node's new address", "address", n.cfg.RaftAddr, "error", err)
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

// tryPropose proposes c and only logs a failure, since the next reconcile retries it.
func (n *Node) tryPropose(ctx context.Context, c *pb.Command) {
	if err := n.propose(ctx, c); err != nil && ctx.Err() == nil {
		n.log.Warn("failed to update a member record", "error", err)
	}
}

// lockAsLeader is lockMembership for a request. It fails if the node lost leadership, or lost and
// regained it, while it waited for the lock.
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

// hashicorp/raft sends followers the commit index with the next entry, or up to two CommitTimeouts
// later (replicate in its replication.go). A lone write therefore becomes visible late on
// followers, and a shorter timeout would keep an idle leader busy. So when no entry follows, the
// leader broadcasts the commit index at once, in a request without entries.

// broadcastInterval is the maximum gap between entries under a continuous write load. Such entries
// carry the commit index of their predecessors, so the leader checks only this often whether the
// last one needs a broadcast. Writers must not pay for it.
const broadcastInterval = time.Millisecond

// broadcastCommits sends the commit index to the followers. ctx ends when this node stops leading
// in term.
func (n *Node) broadcastCommits(ctx context.Context, term uint64) {
	t := &commitBroadcaster{node: n, term: term, peers: map[raft.ServerID]*followerCommit{}}
	n.replica.broadcaster.Store(t)
	defer n.replica.broadcaster.Store(nil)
	for {
		changed := t.wake.Next()
		if at := n.replica.committed.Load(); at != nil {
			t.broadcast(at)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
		await.Sleep(ctx, broadcastInterval)
	}
}

// commitBroadcaster sends one request at a time to each follower.
type commitBroadcaster struct {
	node *Node
	term uint64
	wake await.Signal // signals a commit that another entry may soon follow

	mu    sync.Mutex
	last  uint64 // last commit index broadcast
	peers map[raft.ServerID]*followerCommit
}

// committed is called for each commit before it is applied. A lone write is broadcast immediately.
func (t *commitBroadcaster) committed(at *position) {
	if t.node.batcher.pause() < broadcastInterval {
		t.wake.Send()
	} else {
		t.broadcast(at)
	}
}

// broadcast sends a commit index to every responsive follower, unless a later entry for the state
// machine will carry it anyway.
func (t *commitBroadcaster) broadcast(at *position) {
	n := t.node
	if at.term != t.term || n.lastVisibleIndex(n.raft.LastIndex(), at.index) > at.index {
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
			p = new(followerCommit)
			t.peers[s.ID] = p
		}
		if p.begin(at.index) {
			n.wg.Go(func() { t.notifyFollower(s, p) })
		}
	}
}

// followerCommit is the commit index to send to one follower.
type followerCommit struct {
	mu     sync.Mutex
	commit uint64
	busy   bool // a goroutine is sending it
}

// notifyFollower sends s the latest commit index until s acknowledges it. It retries if s does not
// have the entry yet. If that persists, or s does not respond, it leaves the job to Raft.
func (t *commitBroadcaster) notifyFollower(s raft.Server, p *followerCommit) {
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

// begin records index, and reports whether the caller must send it.
func (p *followerCommit) begin(index uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	began := !p.busy
	p.commit, p.busy = index, true
	return began
}

func (p *followerCommit) newest() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.commit
}

// end reports whether nothing is left to send after commit.
func (p *followerCommit) end(commit uint64, known, gaveUp bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.busy = !gaveUp && (!known || p.commit != commit)
	return !p.busy
}

// send reports whether s now knows that index is committed.
func (t *commitBroadcaster) send(s raft.Server, index uint64) (known bool, err error) {
	var resp raft.AppendEntriesResponse
	header := t.node.raft.Header()
	err = t.node.raft.Transport.AppendEntries(s.ID, s.Address, &raft.AppendEntriesRequest{
		RPCHeader: header, Leader: header.Addr, //nolint:staticcheck // deprecated, and still sent
		Term: t.term, PrevLogEntry: index, PrevLogTerm: t.term, LeaderCommitIndex: index,
	}, &resp)
	return resp.Success, err
}
