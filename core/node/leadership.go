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
	"github.com/forkbikash/keyval/core/tick"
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
				term.Go(func() { n.awaitStepDown(ctx); cancel() })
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
	var duties sync.WaitGroup
	defer duties.Wait()
	defer n.wg.Go(n.closePipelines)
	duties.Go(func() { n.watchDisk(ctx) }) // the first write may hang
	duties.Go(func() { n.links.watch(ctx) })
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
	duties.Go(func() { n.expireLeases(ctx) })
	duties.Go(func() { n.broadcastCommits(ctx, term) })
	duties.Go(func() { n.yieldLeadership(ctx) })
	duties.Go(func() { n.watchSilence(ctx, term) })
	duties.Go(func() { n.watchCatchUps(ctx) })
	n.joins.start(ctx)
	defer n.joins.end()
	n.reconcile(ctx)
	now := time.Now()
	n.ledSince.Store(&now)
	n.established.Store(term)
	hold, upload := holdKeeper{node: n}, uploadKeeper{node: n}
	for tick.Wait(ctx, reconcileInterval) {
		hold.check(ctx)
		upload.check(ctx)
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
	n.unmarkAddresses()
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
	version := n.replica.version.Load()
	n.raiseMinVersion(ctx, servers)
	if n.replica.version.Load() != version { // a record can hold more in the new version
		n.reconcileSelf(ctx, servers[n.cfg.ID])
	}
}

func (n *Node) reconcileSelf(ctx context.Context, self raft.Server) {
	if self.ID == "" {
		return // being removed
	}
	if string(self.Address) != n.cfg.RaftAddr {
		if err := n.setServer(self.ID, raft.ServerAddress(n.cfg.RaftAddr), raft.Voter); err != nil {
			n.log.Warn("failed to record this node's new address", "address", n.cfg.RaftAddr, "error", err)
			return
		}
	}
	known := n.record(n.cfg.ID)
	if want := n.ownRecord(known); !sameRecord(known, want) {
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
	if historyNeedsTime(n.state(), time.Now().Add(n.clockCorrection())) {
		n.tryPropose(ctx, command.Noop())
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
