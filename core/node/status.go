package node

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// Peer is a node as others address it.
type Peer struct {
	ID       string
	RaftAddr string
	HTTPAddr string // empty when the node never told
}

// Status describes a node at one moment.
type Status struct {
	Self   Peer
	State  string // "leader", "follower", "candidate" or "shutdown"
	Leader *Peer  // nil when unknown

	Term         uint64
	CommitIndex  uint64
	AppliedIndex uint64 // highest index whose effects readers see
	Revision     uint64
	Keys         uint64
	Checksum     uint64 // of the state at AppliedIndex; 0 while it is being made
	StateBytes   uint64 // that count toward QuotaBytes
	QuotaBytes   uint64 // 0 for any
	HistoryBytes uint64 // of versions that are no longer the newest
	ClusterID    string

	LogStore       string
	Transport      string
	CommandVersion uint32 // newest that this node applies
	MinVersion     uint32 // newest that the cluster may use

	CaughtUp bool // see Node.CaughtUp

	HeartbeatTimeout time.Duration // which should be the same on all nodes; see ReadLeader

	Elections     uint64 // in which this node stood since its start; one that needs several rounds is one
	LeaderChanges uint64 // how often somebody came to lead, as far as it learned

	Leaderships []Leadership // the newest, which come first, as far as it learned

	DivergedFrom []string // members whose state was another at the same index; see Node.CompareStates
}

// Role is what a member may do.
type Role string

// The roles of members.
const (
	RoleLeader   Role = "leader"
	RoleVoter    Role = "voter"
	RoleNonvoter Role = "nonvoter" // receives the log, and does not vote
)

// Member is one member of the cluster.
type Member struct {
	Peer
	Role        Role
	Joining     bool // it still catches up; then it votes, unless it joins as a nonvoter
	Drained     bool // it does not lead as long as another can
	LogStore    string
	Transport   string
	Incarnation uint64 // 0 when unknown

	// LastContact is when the leader last sent a request that the member
	// acknowledged. Zero when it has not yet, or when this node does not lead.
	LastContact time.Time
	// LastIndex is the newest log entry that the member had then.
	LastIndex uint64
	// RoundTrip is how long it took to answer the last heartbeat. 0 when unknown.
	RoundTrip time.Duration
	// Unanswered is how many of this node's requests to it failed, since the node started.
	Unanswered uint64
}

// Cluster is a node's view of the membership.
type Cluster struct {
	ClusterID string
	Term      uint64
	Leader    string // empty when unknown
	Members   []Member
}

// JoinRequest asks the leader to admit a node, or to note what changed about
// one. ID and RaftAddr are required.
type JoinRequest struct {
	Peer
	ClusterID      string // refused when it is another's; empty when the node has none
	Incarnation    uint64 // of the node's data directory; 0 when unknown
	LogStore       string
	Transport      string
	CommandVersion uint32 // newest that the node applies; 0 if it is not known: one that is too old stops, and never votes

	EncryptionChange uint64 // of the cluster, and the last that the node has carried out

	// Announce asks for an answer as soon as the node is admitted as a nonvoter.
	// Otherwise Join returns when it has caught up, and votes if it is to.
	Announce bool
	// Nonvoter has a node that joins never vote, until [Node.SetVoting]. A member stays what
	// it is.
	Nonvoter bool
}

// JoinResult is the leader's answer to a join that it accepted.
type JoinResult struct {
	ClusterID string
	Role      Role
}

// Check is one condition of readiness.
type Check struct {
	Name   string
	OK     bool
	Reason string // why not, when not OK
}

// Read is the answer to a read of one key.
type Read struct {
	Value          []byte // never to be changed
	Found          bool
	CreateRevision uint64
	ModRevision    uint64
	Version        uint64 // writes since creation
	Lease          uint64 // that the key goes with; 0 for none
	Revision       uint64 // of the store when it was read
	Term           uint64
}

// Leader is who leads, as far as this node knows; false when it knows none.
func (n *Node) Leader() (Peer, bool) {
	addr, id := n.raft.LeaderWithID()
	if id == "" {
		return Peer{}, false
	}
	return n.peer(string(id), string(addr)), true
}

// peer completes what Raft knows of a server by what the cluster recorded.
func (n *Node) peer(id, raftAddr string) Peer {
	p := Peer{ID: id, RaftAddr: raftAddr}
	if id == n.cfg.ID {
		p.HTTPAddr = n.cfg.HTTPAddr
	} else if m := n.record(id); m != nil {
		p.HTTPAddr = m.GetHttpAddr()
	}
	return p
}

// Status describes this node now.
func (n *Node) Status() Status {
	state := n.state()
	sum := summaryOf(state)
	s := Status{
		Self:           Peer{n.cfg.ID, n.cfg.RaftAddr, n.cfg.HTTPAddr},
		State:          strings.ToLower(n.raft.State().String()),
		Term:           n.Term(),
		CommitIndex:    n.raft.CommitIndex(),
		AppliedIndex:   sum.Index,
		Revision:       sum.Revision,
		Keys:           sum.Keys,
		Checksum:       sum.Checksum,
		StateBytes:     state.Size(),
		QuotaBytes:     state.Settings().GetQuotaBytes(),
		HistoryBytes:   state.HistorySize(),
		ClusterID:      n.cfg.ClusterID,
		LogStore:       n.cfg.LogStoreName,
		Transport:      n.cfg.TransportName,
		CommandVersion: command.Version,
		MinVersion:     state.MinVersion(),
		CaughtUp:       n.CaughtUp(),

		Elections:     n.elections.stood.Load(),
		LeaderChanges: n.elections.led.Load(),
		Leaderships:   n.elections.leaderships(),

		HeartbeatTimeout: n.cfg.Timing.HeartbeatTimeout,
	}
	s.DivergedFrom, _ = n.divergence()
	if leader, ok := n.Leader(); ok {
		s.Leader = &leader
	}
	return s
}

// checksumPatience is how long a status waits for the checksum of what was just deleted.
const checksumPatience = 200 * time.Millisecond

// summaryOf has no checksum if the deletion of very many keys is still to be summed.
func summaryOf(state *fsm.State) fsm.Summary {
	for began := time.Now(); ; state.Sweep() {
		if sum, complete := state.SummaryNow(); complete || time.Since(began) > checksumPatience {
			return sum
		}
	}
}

// Settings returns a copy of what the members share, as this node knows it.
func (n *Node) Settings() *pb.Settings { return n.state().Settings() }

// HasDefault is [fsm.State.HasDefault].
func (n *Node) HasDefault(setting string) bool { return n.state().HasDefault(setting) }

// Limits are what a write can hold, as this node knows it.
func (n *Node) Limits() fsm.Limits { return n.state().Limits() }

// Cluster is the membership as this node knows it. Only the leader knows when
// it last heard from the others.
func (n *Node) Cluster() Cluster {
	leader, _ := n.Leader()
	leads := n.raft.State() == raft.Leader
	c := Cluster{ClusterID: n.cfg.ClusterID, Term: n.Term(), Leader: leader.ID}
	records := n.lookUp()
	for _, s := range n.servers() {
		m := Member{Peer: n.peer(string(s.ID), string(s.Address)), Role: RoleVoter}
		fared := n.requests.of(s.ID)
		m.Unanswered = fared.failed
		switch {
		case string(s.ID) == leader.ID:
			m.Role = RoleLeader
		case s.Suffrage != raft.Voter:
			m.Role = RoleNonvoter
		}
		if rec := records[m.ID]; rec != nil {
			m.HTTPAddr = cmp.Or(m.HTTPAddr, rec.GetHttpAddr())
			m.LogStore, m.Transport, m.Incarnation = rec.GetLogStore(), rec.GetTransport(), rec.GetIncarnation()
			m.Drained = rec.GetDrained()
		}
		m.Joining = m.Role == RoleNonvoter && !stays(records[m.ID])
		if leads {
			last := n.contacts.last(s.ID)
			m.LastContact, m.LastIndex, m.RoundTrip = last.sent, last.lastIndex, fared.roundTrip
			if m.ID == n.cfg.ID {
				m.LastContact, m.LastIndex = time.Now(), n.raft.LastIndex()
			}
		}
		c.Members = append(c.Members, m)
	}
	return c
}

// MarkCatchUp tells the node what the leader had committed after this node
// started. Until that is applied the node has not caught up.
func (n *Node) MarkCatchUp(commitIndex uint64) { n.catchUpTo.CompareAndSwap(0, commitIndex+1) }

// CaughtUp says whether this node has once applied all that was committed when
// it started. Before, it does not know which of the entries in its own log are
// committed, and its state may lack keys that it served before it stopped.
func (n *Node) CaughtUp() bool {
	if n.caughtUp.Load() {
		return true
	}
	target := n.catchUpTo.Load()
	if target == 0 {
		return false
	}
	if applied, _ := n.state().Index(); applied < target-1 {
		return false
	}
	n.caughtUp.Store(true)
	return true
}

// Ready lists the conditions under which the node should be given traffic.
func (n *Node) Ready() []Check {
	_, led := n.Leader()
	checks := []Check{
		check("leader", led, "no leader is known: an election is under way, or too few members are up"),
		check("member", n.belongs(), "this node is no member of the cluster, or still joins it"),
	}
	applied, _ := n.state().Index()
	reason := "no leader has told yet what is committed"
	if target := n.catchUpTo.Load(); target != 0 {
		reason = fmt.Sprintf("applied index %d of %d", applied, target-1)
	}
	checks = append(checks, check("caught_up", n.CaughtUp(), reason))
	failed := n.replica.failed.Load()
	if failed != nil {
		return append(checks, check("state", false, (*failed).Error()))
	}
	_, diverged := n.divergence()
	return append(checks, check("state", diverged == "", diverged))
}

func check(name string, ok bool, reason string) Check {
	if ok {
		reason = ""
	}
	return Check{Name: name, OK: ok, Reason: reason}
}

func (n *Node) votes() bool {
	self, ok := n.self()
	return ok && self.Suffrage == raft.Voter
}

// belongs says whether this node is a member that has caught up once: a voter, or one that is not
// to vote.
func (n *Node) belongs() bool {
	self, ok := n.self()
	return ok && (self.Suffrage == raft.Voter || stays(n.record(n.cfg.ID)))
}

// Recorded says whether the cluster knows this node as it is now: as a member,
// with its addresses, its log store and its release. If not, it should ask the
// leader with [Node.Record].
func (n *Node) Recorded() bool {
	m := n.record(n.cfg.ID)
	self, _ := n.self()
	return m != nil && n.belongs() && string(self.Address) == n.cfg.RaftAddr &&
		sameRecord(settled(m), withRole(n.Record().record(false), m))
}

// keptLeaderships is how many a node remembers.
const keptLeaderships = 20

// Leadership is a time for which a node knew who led, or that nobody did.
type Leadership struct {
	Leader string // empty for nobody
	Term   uint64
	Since  time.Time // until the next began
}

// elections counts what Raft goes through. Most of it is over before anybody looks.
type elections struct {
	stood, led atomic.Uint64

	mu   sync.Mutex
	last []Leadership // the oldest first
}

// observe counts in a filter, which hashicorp/raft calls in passing, so that none is lost to a
// full channel.
func (e *elections) observe(r *raft.Raft) {
	r.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		switch seen := o.Data.(type) {
		case raft.RaftState:
			if seen == raft.Candidate {
				e.stood.Add(1)
			}
		case raft.LeaderObservation:
			if seen.LeaderID != "" {
				e.led.Add(1)
			}
			e.note(Leadership{string(seen.LeaderID), r.CurrentTerm(), time.Now()})
		}
		return false
	}))
}

func (e *elections) note(l Leadership) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.last) == keptLeaderships {
		e.last = slices.Delete(e.last, 0, 1)
	}
	e.last = append(e.last, l)
}

// leaderships are the newest, which come first.
func (e *elections) leaderships() []Leadership {
	e.mu.Lock()
	defer e.mu.Unlock()
	all := slices.Clone(e.last)
	slices.Reverse(all)
	return all
}

// Nodes are rarely at the same index when they are asked, so each remembers the
// checksums of its state at the same past ones.
const (
	checkpointEvery = 64  // entries
	checkpointsKept = 256 // so that a node may be 16,384 entries behind another
)

// checkpoints are a replica's newest checksums at multiples of checkpointEvery.
type checkpoints struct {
	mu   sync.Mutex
	sums [checkpointsKept]struct{ index, checksum uint64 }
}

// note is told of each entry that state has applied.
func (c *checkpoints) note(index uint64, state *fsm.State) {
	if index%checkpointEvery != 0 {
		return
	}
	sum, complete := state.SummaryNow()
	if !complete {
		return // many keys were just deleted, and writes do not wait until their checksum is made
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	at := &c.sums[index/checkpointEvery%checkpointsKept]
	at.index, at.checksum = index, sum.Checksum
}

// forget is for a state that is replaced: what was wrong with it is mended.
func (c *checkpoints) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.sums[:])
}

// Checksums returns what the checksum of this node's state was, by applied index:
// at the newest, and at some before it that are the same on all nodes.
func (n *Node) Checksums() map[uint64]uint64 {
	c := &n.replica.checkpoints
	sums := make(map[uint64]uint64, checkpointsKept+1)
	c.mu.Lock()
	for _, s := range c.sums {
		sums[s.index] = s.checksum
	}
	c.mu.Unlock()
	if now, complete := n.state().SummaryNow(); complete {
		sums[now.Index] = now.Checksum
	}
	delete(sums, 0) // before the first entry there is nothing to compare
	return sums
}

// comparison is of this node's state with another's at the same index.
type comparison struct{ index, ours, theirs uint64 }

// comparisons has the newest one with each node, by its id.
type comparisons struct {
	mu   sync.Mutex
	with map[string]comparison
}

// CompareStates takes what [Node.Checksums] returned at other members, by their
// ids, and compares it with this node's at the newest index that both have.
// States that differ are logged, and reported by [Node.Status] and [Node.Ready]
// until a later comparison finds them equal. Members that are left out keep their
// last result.
func (n *Node) CompareStates(others map[string]map[uint64]uint64) {
	ours := n.Checksums()
	n.compared.mu.Lock()
	defer n.compared.mu.Unlock()
	for id, theirs := range others {
		var c comparison
		for index, sum := range theirs {
			if own, both := ours[index]; both && index > c.index {
				c = comparison{index, own, sum}
			}
		}
		if c.index == 0 {
			continue
		}
		n.compared.with[id] = c
		if c.ours != c.theirs {
			n.log.Error("the states of two nodes differ after the same log entries: stop the one that differs from the majority, empty its data directory and let it join again",
				"node", n.cfg.ID, "other", id, "index", c.index,
				"checksum", fmt.Sprintf("%016x", c.ours), "other_checksum", fmt.Sprintf("%016x", c.theirs))
		}
	}
}

// divergence lists the members whose state differs from this node's. The reason
// says why this node's may be the wrong one; it is empty when a majority of the
// voters has the same.
func (n *Node) divergence() (from []string, reason string) {
	n.compared.mu.Lock()
	defer n.compared.mu.Unlock()
	var voters, same, other int
	for _, s := range n.servers() {
		c, compared := n.compared.with[string(s.ID)]
		differs := c.ours != c.theirs
		if differs {
			from = append(from, string(s.ID))
		}
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		switch {
		case differs:
			other++
		case compared || s.ID == n.raftID():
			same++
		}
	}
	names := strings.Join(from, ", ")
	switch {
	case len(from) == 0 || 2*same > voters:
		return from, ""
	case 2*other > voters:
		return from, fmt.Sprintf("this node's state differs from that of the majority (%s): stop it, empty its data directory and let it join again", names)
	}
	return from, fmt.Sprintf("this node's state differs from that of %s, and no majority tells which is right: compare what keyval export writes at each, and let the wrong one join again with an empty data directory", names)
}
