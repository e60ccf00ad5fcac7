package node

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/node/internal/peers"
)

// Followers may replace a leader within milliseconds of its last heartbeat, unless they have granted it a
// lease; see raftguard. A lease thus delays the election after a crash, so a leader asks for one only while
// reads use it. Nothing else may assume that an acknowledgement delays the next election.

// peerWatcher has the methods that [rafttransport.PeerWatcher] adds to a transport.
type peerWatcher interface {
	WatchPeers(lost func(raft.ServerID))
	Probe(id raft.ServerID, target raft.ServerAddress) error
}

// leaderLease tells a leader for how long no other can be elected.
type leaderLease struct {
	node        *Node
	watcher     peerWatcher  // nil if this node takes no part in early elections
	neededUntil atomic.Int64 // a duration since the node was opened
}

// onDemand reports whether this node, as leader, permits early elections. Otherwise every heartbeat
// renews its lease.
func (l *leaderLease) onDemand() bool { return l.watcher != nil }

// wanted returns the lease that a heartbeat asks for, which may be 0.
func (l *leaderLease) wanted() time.Duration {
	if time.Since(l.node.opened) >= time.Duration(l.neededUntil.Load()) {
		return 0
	}
	return l.node.cfg.Timing.lease()
}

// use reports whether this node holds the lease, and makes it ask for one for two heartbeat timeouts.
func (l *leaderLease) use() bool {
	n := l.node
	term := n.Term()
	if n.raft.State() != raft.Leader {
		return false
	}
	l.neededUntil.Store(int64(time.Since(n.opened) + 2*n.cfg.Timing.HeartbeatTimeout))
	until := n.peers.LeasedUntil(term, n.raftID(), n.servers())
	return n.peers.Quorum().Term == term && time.Now().Before(until) && n.handedOver.Load() != term
}

// ledUntil returns the latest time, up to now, by which no term after the given one can have had a leader,
// provided that follower is still in that term. It returns zero if there is no such time.
func (l *leaderLease) ledUntil(term uint64, follower raft.ServerID) time.Time {
	n := l.node
	now, q := time.Now(), n.peers.Quorum()
	onDemand := l.onDemand()
	if !onDemand && n.handedOver.Load() != term {
		q.At = q.At.Add(2 * n.raft.ShortestLease()) // the shortest heartbeat timeout
	}
	switch {
	case q.Term == term && now.Before(q.At):
		return now
	case q.Term == term && onDemand && formQuorum(n.raftID(), follower, n.servers()) && n.Term() == term:
		return now
	case n.Term() == term && n.leadsAlone():
		return now
	case q.Term == term:
		return q.At
	}
	return time.Time{}
}

// formQuorum reports whether a leader needs only the given follower for a quorum. While both are in its
// term, no later term has had a leader.
func formQuorum(leader, follower raft.ServerID, servers []raft.Server) bool {
	votes := func(s raft.Server) bool { return s.ID == follower && s.Suffrage == raft.Voter }
	return follower != leader && peers.OthersNeeded(leader, servers) == 1 && slices.ContainsFunc(servers, votes)
}

// lagsByHeartbeat reports whether this follower learns that its state is current only from the leader's
// last round of heartbeats; see ledUntil.
func (l *leaderLease) lagsByHeartbeat() bool {
	n := l.node
	_, leader := n.raft.LeaderWithID()
	return l.onDemand() && leader != "" && leader != n.raftID() && !formQuorum(leader, n.raftID(), n.servers())
}
