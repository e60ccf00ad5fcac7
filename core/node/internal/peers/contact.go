package peers

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// Contact describes the newest request that a member has acknowledged in this node's term.
// Acknowledgements from earlier terms prove nothing about it.
type Contact struct {
	// Sent is when the request was sent. An acknowledgement proves nothing about any later time.
	Sent      time.Time
	LastIndex uint64 // of the member's log when it answered
	Matched   bool   // its log was once compared with the leader's, and agreed

	leased time.Time // when the leader leases that it has granted expire
}

// Responds reports whether the member has acknowledged a request that this node sent, as the leader,
// within the last heartbeat timeout.
func (p Peer) Responds() bool { return p.asOf.Sub(p.Sent) < p.timeout }

// Ack is a member's acknowledgement of an AppendEntries request.
type Ack struct {
	Term      uint64
	Sent      time.Time
	Heartbeat bool          // which does not compare the logs
	Lease     time.Duration // of the leader lease that the member has granted, counted from Sent
	Bytes     uint64        // of the request's entries
	LastIndex uint64        // of the member's log
}

// NoteAck records an acknowledgement that arrives now.
func (t *Tracker) NoteAck(id raft.ServerID, a Ack, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.recordIn(a.Term, id)
	p.Traffic.Sent += a.Bytes
	if a.Heartbeat {
		p.Traffic.RoundTrip = now.Sub(a.Sent)
	} else {
		p.Matched = true
	}
	if until := a.Sent.Add(a.Lease); a.Lease > 0 && until.After(p.leased) {
		p.leased = until
	}
	if !a.Sent.After(p.Sent) {
		return
	}
	if a.LastIndex != p.LastIndex {
		p.advanced = now
	}
	p.Sent, p.LastIndex = a.Sent, a.LastIndex
}

// NoteDrop records that a request with entries has failed, or may have.
func (t *Tracker) NoteDrop(id raft.ServerID, term uint64, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.recordIn(term, id).dropped = now
}

// Drops reports whether a request with entries or a snapshot has failed after the member had stored nothing
// for the given duration, counted from since at the earliest. Transports fail a request that stalls, and
// not one that is only slow.
func (t Tenure) Drops(since time.Time, d time.Duration) bool {
	return t.dropped.Sub(since) >= d && t.dropped.Sub(t.advanced) >= d
}

// Quorum proves that a node was the leader: a quorum of voters, including the node, acknowledged
// requests of Term that it sent no earlier than At. No later term had a leader at that time.
type Quorum struct {
	Term uint64
	At   time.Time
}

// Prove updates [Tracker.Quorum] if the recorded acknowledgements give more recent proof that self leads
// in term.
func (t *Tracker) Prove(term uint64, self raft.ServerID, servers []raft.Server) {
	t.mu.Lock()
	defer t.mu.Unlock()
	at := t.quorumTime(term, self, servers, func(p *Peer) time.Time { return p.Sent })
	if known := t.Quorum(); term < known.Term || !at.After(known.At) {
		return
	}
	t.quorum.Store(&Quorum{term, at})
	t.proved.Send()
}

// LeasedUntil returns the end of the leader lease that a quorum of servers has granted to self in term,
// or the zero time. It is not cached, because a lease lasts only while its grantors are a quorum.
func (t *Tracker) LeasedUntil(term uint64, self raft.ServerID, servers []raft.Server) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.quorumTime(term, self, servers, func(p *Peer) time.Time { return p.leased })
}

// quorumTime returns the latest time that enough other voters have reached for a quorum, or the zero time.
// The caller holds the lock.
func (t *Tracker) quorumTime(term uint64, self raft.ServerID, servers []raft.Server, timeOf func(*Peer) time.Time) time.Time {
	needed, times := OthersNeeded(self, servers), make([]time.Time, 0, 8)
	for _, s := range servers {
		if p := t.records[s.ID]; p != nil && s.Suffrage == raft.Voter && s.ID != self {
			times = append(times, timeOf(p))
		}
	}
	if t.term != term || needed == 0 || len(times) < needed {
		return time.Time{}
	}
	slices.SortFunc(times, func(a, b time.Time) int { return b.Compare(a) })
	return times[needed-1]
}

// Quorum returns the latest proof that a quorum followed this node. It takes no lock.
func (t *Tracker) Quorum() Quorum {
	if q := t.quorum.Load(); q != nil {
		return *q
	}
	return Quorum{}
}

// NextQuorum returns a channel that is closed when [Tracker.Quorum] changes.
func (t *Tracker) NextQuorum() <-chan struct{} { return t.proved.Next() }

// OthersNeeded returns how many other voters self needs for a quorum.
func OthersNeeded(self raft.ServerID, servers []raft.Server) int {
	voters, own := 0, 0
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if s.ID == self {
			own = 1
		}
	}
	return voters/2 + 1 - own
}

// QueueCommit records a commit index to send to a member. If it returns true, the caller must send it, and
// then what [Tracker.NextCommit] returns. Otherwise another caller is doing that.
func (t *Tracker) QueueCommit(id raft.ServerID, term, index uint64) (first bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.recordIn(term, id)
	first, p.commit = p.commit == 0, index
	return first
}

// NextCommit returns the commit index to send to a member, or 0 if none after settled is queued.
func (t *Tracker) NextCommit(id raft.ServerID, term, settled uint64) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.recordIn(term, id)
	if p.commit <= settled {
		p.commit = 0
	}
	return p.commit
}
