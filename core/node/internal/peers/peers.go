package peers

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/await"
)

// Tracker holds the records. Its methods may be called from any goroutine.
type Tracker struct {
	timeout time.Duration

	quorum   atomic.Pointer[Quorum]
	proved   await.Signal
	returned await.Signal

	mu      sync.Mutex
	term    uint64 // the newest in which this node has led
	records map[raft.ServerID]*Peer
}

// New returns a tracker for a node with the given heartbeat timeout.
func New(heartbeatTimeout time.Duration) *Tracker {
	return &Tracker{timeout: heartbeatTimeout, records: make(map[raft.ServerID]*Peer)}
}

// Peer is the record of one member. [Tracker.Get] returns a copy.
type Peer struct {
	Tenure
	Silence    Silence
	Traffic    Traffic
	Comparison Comparison

	incarnation uint64             // 0 until it is known
	address     raft.ServerAddress // as the cluster has recorded it
	movedTo     raft.ServerAddress // where the member is instead; empty if it has not moved
	lost        lostElection

	// These are set only in a copy.
	Term    uint64 // to which Tenure belongs
	asOf    time.Time
	timeout time.Duration
}

// Tenure is the part of a record that lasts for one term in which this node leads.
type Tenure struct {
	Contact
	Watched  time.Time // when this leader began to wait for the member; see [Tracker.Watch]
	Progress Progress  // of a member that is behind

	warned   time.Time // the start of the last long silence that was due to be logged
	advanced time.Time // when LastIndex last changed
	dropped  time.Time // when a request with entries or a snapshot last failed
	catchUp  catchUp
	commit   uint64 // the commit index that is being sent to it; 0 for none
}

// Get returns what is known about a member at the given time.
func (t *Tracker) Get(id raft.ServerID, now time.Time) (p Peer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if known := t.records[id]; known != nil {
		p = *known
	}
	p.Term, p.asOf, p.timeout = t.term, now, t.timeout
	return p
}

// record returns the record of id, and creates it if necessary. The caller holds the lock.
func (t *Tracker) record(id raft.ServerID) *Peer {
	p := t.records[id]
	if p == nil {
		p = new(Peer)
		t.records[id] = p
	}
	return p
}

// recordIn is like record, for a change of what this node knows as the leader of term. A new term resets
// the tenure of every record. For a term that is over it returns a record that is not kept.
func (t *Tracker) recordIn(term uint64, id raft.ServerID) *Peer {
	if term < t.term {
		return new(Peer)
	}
	if term > t.term {
		t.term = term
		for _, p := range t.records {
			p.Tenure = Tenure{}
		}
	}
	return t.record(id)
}

// Member is a member as the cluster has recorded it.
type Member struct {
	ID          raft.ServerID
	Address     raft.ServerAddress
	Incarnation uint64 // 0 if it is unknown
}

// Sync makes the records match the cluster's members, and returns the ids that have left, moved or been
// replaced. Nothing else drops or resets a record. The other methods accept any id, because requests to
// a member begin before the next Sync, and may end after it.
func (t *Tracker) Sync(members []Member) (changed []raft.ServerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id := range t.records {
		if !slices.ContainsFunc(members, func(m Member) bool { return m.ID == id }) {
			delete(t.records, id)
			changed = append(changed, id)
		}
	}
	for _, m := range members {
		p := t.record(m.ID)
		switch {
		case p.incarnation != 0 && m.Incarnation != 0 && p.incarnation != m.Incarnation:
			// A leader removes a member before it replaces it. One that merely applies its predecessor's
			// entries has dealt with the new member throughout its term.
			*p = Peer{Tenure: p.Tenure}
			changed = append(changed, m.ID)
		case p.address != "" && p.address != m.Address:
			p.movedTo = ""
			changed = append(changed, m.ID)
		}
		p.address, p.incarnation = m.Address, cmp.Or(m.Incarnation, p.incarnation)
	}
	return changed
}

// Traffic counts the requests between this node and a member.
type Traffic struct {
	Failed         uint64 // requests to it
	Sent, Received uint64 // bytes of entries and snapshots

	RoundTrip time.Duration // of the last heartbeat, which involves no disk write
}

// Count adds to the counters of a member's traffic.
func (t *Tracker) Count(id raft.ServerID, more Traffic) {
	if more == (Traffic{}) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	total := &t.record(id).Traffic
	total.Failed += more.Failed
	total.Sent += more.Sent
	total.Received += more.Received
}

// Comparison holds the checksums of this node's state and a member's at the same index. Index is 0 if
// they were never compared.
type Comparison struct{ Index, Ours, Theirs uint64 }

// Differs reports whether the states have diverged.
func (c Comparison) Differs() bool { return c.Ours != c.Theirs }

// NoteComparison records the newest comparison with a member.
func (t *Tracker) NoteComparison(id raft.ServerID, c Comparison) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.record(id).Comparison = c
}

// After a member has lost the election that a transfer started, a leader waits before it asks that
// member again of its own accord. The wait doubles, because each attempt leaves the cluster without a
// leader for seconds.
const (
	minElectionBackoff = 15 * time.Second
	// MaxElectionBackoff is the longest such wait.
	MaxElectionBackoff = 5 * time.Minute
)

// lostElection outlasts the term, which the attempt ends. If leadership alternates between drained
// nodes, each backs off.
type lostElection struct {
	at      time.Time
	backoff time.Duration
}

// NoteElection records whether a member won the election that this node asked it to start.
func (t *Tracker) NoteElection(id raft.ServerID, won bool, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	lost := &t.record(id).lost
	if won || now.Sub(lost.at) > 4*MaxElectionBackoff {
		*lost = lostElection{}
	}
	if !won {
		*lost = lostElection{now, min(max(2*lost.backoff, minElectionBackoff), MaxElectionBackoff)}
	}
}

// LostElection reports whether it is too early to ask the member to lead again.
func (p Peer) LostElection() bool { return p.asOf.Sub(p.lost.at) < p.lost.backoff }
