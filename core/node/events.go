package node

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// Event is something that a node has observed; see Config.OnEvent.
type Event struct {
	Kind   EventKind
	Member string
	At     time.Time
	Term   uint64 // of the leader that was found or lost
	Index  uint64 // of the snapshot that was installed
	Reason string // why the node has yielded

	Removed bool // the leader that was lost or replaced has removed itself from the cluster
}

// EventKind says what an [Event] means.
type EventKind int

// The kinds of events.
const (
	// LeaderFound means that the node has learned that Member leads.
	LeaderFound EventKind = iota + 1
	// LeaderLost means that Member's leadership was last confirmed at At. Member may be the node.
	LeaderLost
	// LeaderReplaced is like LeaderLost, but Member was in contact until the end, as in a
	// leadership transfer.
	LeaderReplaced
	// MemberSilent means that Member has not answered the node since At. Only leaders and
	// candidates send requests, so only they notice.
	MemberSilent
	// MemberBack means that Member answers again.
	MemberBack
	// SnapshotInstalled means that the node has replaced its state with the leader's snapshot.
	SnapshotInstalled
	// LeaderYielded means that the node has asked another to lead, because of its disk or its network.
	LeaderYielded
)

// LeaderChange is the latest change of the leader that a node has seen.
type LeaderChange struct {
	Leader string          // empty while none is known
	Lost   string          // the previous leader, if this node lost contact with it
	At     time.Time       // zero until the node has known a leader
	Next   <-chan struct{} // closed by the next change
}

// LeaderChange returns the latest change of the leader. It is cheap enough for every request.
func (n *Node) LeaderChange() LeaderChange {
	c := *n.witness.change.Load()
	if n.halted.Load() != nil { // it will see no election
		return LeaderChange{Next: c.Next}
	}
	return c
}

// leaderlessAfter is how long a node is without a leader before clients stop waiting for its changes. It
// outlasts an ordinary election, because all of them then reconnect.
const leaderlessAfter = 3 * time.Second

// CheckLeader returns an error that wraps [ErrNoLeader] if this node lost its leader over 3 seconds ago
// and has found no other, or [ErrTooStale] if it has one and is 30 seconds behind it. The cluster may be
// making changes without it. It does not block.
func (n *Node) CheckLeader() error {
	c := n.LeaderChange()
	if c.Leader == "" && !c.At.IsZero() && time.Since(c.At) > leaderlessAfter {
		return fmt.Errorf("%w for %v", ErrNoLeader, time.Since(c.At).Round(time.Second))
	}
	if age := n.ageBound(n.age()); c.Leader != "" && age > maxLeaderless {
		return fmt.Errorf("%w: it is %v behind the leader, and keyval members shows its progress", ErrTooStale, age.Round(time.Second))
	}
	return nil
}

// witness derives events from Raft's observations and from the outcomes of requests. Its lock keeps them
// in order.
type witness struct {
	node   *Node
	change atomic.Pointer[LeaderChange]

	mu     sync.Mutex
	leader raft.ServerID
	term   uint64        // in which leader leads
	next   chan struct{} // of change
}

// publish makes c the latest change. The caller holds the lock, once Raft reports to w.
func (w *witness) publish(c LeaderChange) {
	if w.next != nil {
		defer close(w.next)
	}
	w.next = make(chan struct{})
	c.Next = w.next
	w.change.Store(&c)
}

// start starts to call Config.OnEvent. Raft must be running.
func (w *witness) start() {
	n := w.node
	w.publish(LeaderChange{})
	n.raft.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if _, is := o.Data.(raft.LeaderObservation); is {
			w.checkLeader()
		}
		return false
	}))
	w.checkLeader() // it may have been heard from already
	installed := func(index uint64) {
		n.cfg.OnEvent(Event{Kind: SnapshotInstalled, Member: n.cfg.ID, At: time.Now(), Index: index})
	}
	n.replica.onInstall.Store(&installed) // the node's own snapshot is loaded by now
}

// checkLeader reports a change of the leader.
func (w *witness) checkLeader() {
	n := w.node
	w.mu.Lock()
	defer w.mu.Unlock()
	_, leader := n.raft.LeaderWithID()
	if leader == w.leader || n.ctx.Err() != nil {
		return
	}
	change := LeaderChange{Leader: string(leader), At: time.Now()}
	if w.leader == "" {
		change.Lost = n.LeaderChange().Lost
	}
	if w.leader == n.raftID() {
		w.steppedDown()
	} else if w.leader != "" {
		e := Event{Kind: LeaderReplaced, Member: string(w.leader), At: n.raft.LastContact(), Term: w.term}
		if e.At.IsZero() {
			e.At = time.Now()
		}
		if time.Since(e.At) >= n.cfg.Timing.lease() || n.raft.Doubted(w.leader) {
			e.Kind, change.Lost = LeaderLost, e.Member
			n.peers.NoteSilence(w.leader, e.At)
		}
		e.Removed = w.leaderWasRemoved()
		n.cfg.OnEvent(e)
	}
	w.publish(change)
	if w.leader = leader; leader == "" {
		return
	}
	w.term = n.Term()
	n.cfg.OnEvent(Event{Kind: LeaderFound, Member: string(leader), At: time.Now(), Term: w.term})
	if leader != n.raftID() && n.peers.NoteLeader(leader).Reported {
		n.cfg.OnEvent(Event{Kind: MemberBack, Member: string(leader), At: time.Now()})
	}
}

// leaderWasRemoved reports whether the leader has left Raft's configuration. Its record stays until the next
// leader deletes it, whereas a node that has yet to learn of its joining has neither. The caller holds the lock.
func (w *witness) leaderWasRemoved() bool {
	isLeader := func(s raft.Server) bool { return s.ID == w.leader }
	return w.node.record(string(w.leader)) != nil && !slices.ContainsFunc(w.node.servers(), isLeader)
}

// steppedDown reports the end of this node's leadership, and the members whose silence ended it. The
// caller holds the lock.
func (w *witness) steppedDown() {
	n, timing := w.node, w.node.cfg.Timing
	e := Event{Kind: LeaderLost, Member: n.cfg.ID, At: time.Now(), Term: w.term}
	if n.handedOver.Load() == w.term {
		e.Kind = LeaderReplaced
	} else if ack := n.peers.Quorum(); ack.Term == w.term && n.hasOtherVoters() {
		e.At = ack.At
	}
	n.cfg.OnEvent(e)
	if e.Kind == LeaderReplaced || time.Since(e.At) > 2*timing.HeartbeatTimeout {
		return // a running leader steps down sooner: this node was paused, and the others are not to blame
	}
	for _, s := range n.servers() {
		if sent := n.peerState(s.ID).Sent; !sent.IsZero() && time.Since(sent) >= timing.lease() && n.peers.ReportSilence(s.ID, sent) {
			n.cfg.OnEvent(Event{Kind: MemberSilent, Member: string(s.ID), At: sent})
		}
	}
}

// follows reports whether another node leads.
func (w *witness) follows() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.leader != "" && w.leader != w.node.raftID()
}

// silent reports a member's silence once, unless another node leads.
func (w *witness) silent(id raft.ServerID, since time.Time) {
	n := w.node
	w.mu.Lock()
	defer w.mu.Unlock()
	if (w.leader == "" || w.leader == n.raftID()) && n.peers.ReportSilence(id, since) {
		n.cfg.OnEvent(Event{Kind: MemberSilent, Member: string(id), At: since})
	}
}

// back reports the end of a silence that was reported.
func (w *witness) back(id raft.ServerID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.node.cfg.OnEvent(Event{Kind: MemberBack, Member: string(id), At: time.Now()})
}

// Change describes a log entry that may have changed a cluster's [Setup]; see Config.OnChange. It
// is the same on all nodes, and whenever the entry is applied.
type Change struct {
	Index, Term uint64
	At          time.Time // when the leader appended the entry; zero if the log store does not keep that
	User        uint64    // who made the change; 0 for a node, an anonymous client or several users
	Restored    bool      // a backup was restored

	Before, After Setup
}

// Setup is the part of the replicated state that administrators manage.
type Setup struct {
	Settings   *pb.Settings
	Members    []*pb.Member
	Access     *access.Rules
	Encryption fsm.Encryption
	Quotas     []fsm.Quota
	MinVersion uint32 // the format that the cluster writes
}

func setupOf(s *fsm.State) Setup {
	quotas, _ := s.Quotas()
	settings := s.Settings()
	settings.ReservePercent = new(s.Reserve().Percent) // the default depends on the keys
	return Setup{settings, s.Members(), s.Access(), s.Encryption(), quotas, s.MinVersion()}
}

// changesSetup reports whether c may change a Setup in more than its tokens, which every login
// changes.
func changesSetup(c *pb.Command) bool {
	switch op := c.GetOp().(type) {
	case *pb.Command_SetMember, *pb.Command_RemoveMember, *pb.Command_Configure, *pb.Command_SetQuota, *pb.Command_SetEncryption, *pb.Command_RestoreBackup,
		*pb.Command_SetMinVersion:
		return true
	case *pb.Command_ChangeAccess:
		a := op.ChangeAccess
		return a.GetAddToken() == nil && a.GetUseToken() == nil && a.GetRevokeTokens() == nil
	}
	return false
}

// reportChange passes an entry to Config.OnChange once it is applied to state. Before is the setup
// that state had.
func (r *replica) reportChange(l *raft.Log, commands []*pb.Command, state *fsm.State, before Setup) {
	now := r.state.Load()
	c := Change{Index: l.Index, Term: l.Term, At: l.AppendedAt, Restored: now != state, Before: before, After: setupOf(now)}
	chooses := func(c *pb.Command) bool { return c.GetConfigure() != nil && !c.GetConfigure().GetAsDefaults() }
	if now.Revision() == 0 && !c.Restored && !slices.ContainsFunc(commands, chooses) {
		c.Before.Settings = c.After.Settings // the defaults of a new cluster are no change
	}
	c.User = commands[slices.IndexFunc(commands, changesSetup)].GetUser()
	if slices.ContainsFunc(commands, func(other *pb.Command) bool { return changesSetup(other) && other.GetUser() != c.User }) {
		c.User = 0
	}
	r.onChange(c)
}
