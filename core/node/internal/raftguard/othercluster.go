package raftguard

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// hashicorp/raft has no cluster ids. A member that has lost its directory and founded a new cluster accepts
// the entries of its former leader wherever indexes and terms match, and its state then mixes both
// clusters' data. keyval's transports refuse such a connection, but raft.NetworkTransport does not. So each
// request that can change a term, a vote or a log carries a tag of its cluster, where older releases
// ignore it; see wire.go.
//
// A pre-vote and TimeoutNow have no field for it. The former changes nothing, and transport/guard accepts the
// latter only from the current leader.
//
// A request has no tag if it comes from an older release, is meant for one, or has lost the field in transit.
// Such a request from a nonmember is refused while this node has a leader, and always by a sole voter. Any other
// node must accept it, because the sender may have joined while this node was behind.
//
// This file can be deleted when Raft's requests name their cluster.

// TagHeartbeat returns a tagged copy of a heartbeat or a probe for id. It returns any other request as it
// is, because [Raft.Stamp] tags those. A member that is known to run an older release gets no tag: it would
// ignore the rest of the field too, which is safe but rules out early elections.
func (r *Raft) TagHeartbeat(id raft.ServerID, request *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	if !IsHeartbeat(request) {
		return request
	}
	if f := r.followers.of(id); f.older {
		return request
	}
	c := *request
	*leaderOf(&c) = r.cluster.after(*leaderOf(&c))
	return &c
}

// checkCluster returns an error if a request comes from another cluster.
func (r *Raft) checkCluster(request any) error {
	var (
		tag    clusterTag
		sender raft.RPCHeader
		term   uint64 // 0 in a probe
	)
	switch q := request.(type) {
	case *raft.AppendEntriesRequest:
		sender, term = q.RPCHeader, q.Term
		tag = r.tagIn(q)
	case *raft.RequestVoteRequest:
		sender, term = q.RPCHeader, q.Term
		_, tag = cutTag(q.Candidate) //nolint:staticcheck // deprecated, and still sent
	case *raft.InstallSnapshotRequest:
		sender, term = q.RPCHeader, q.Term
		_, tag = cutTag(q.Leader)
	}
	if tag == r.cluster || r.cluster == 0 {
		return nil
	}
	if tag == 0 && (term == 0 || r.mayFollow(raft.ServerID(sender.ID))) {
		return nil
	}
	if last := r.warnedForeign.Load(); last == nil || time.Since(*last) > time.Minute {
		r.warnedForeign.Store(new(time.Now()))
		r.config.Logger.Warn("refusing the requests of another cluster: if this node should be its member, stop this node and run keyval rejoin -join ADDR DIR",
			"peer", string(sender.ID), "peer_addr", r.config.Transport.DecodePeer(sender.Addr), "cluster", r.config.ClusterID)
	}
	return fmt.Errorf("node %s belongs to another cluster, %s", r.config.Raft.LocalID, r.config.ClusterID)
}

// tagIn returns the tag of a request, and warns if the transport drops it.
func (r *Raft) tagIn(request *raft.AppendEntriesRequest) clusterTag {
	dropped := IsHeartbeat(request) && len(attachment(request)) == 0
	if dropped && !r.warnedDropped.Swap(true) {
		r.config.Logger.Warn("the transport drops the field Leader, so this node cannot tell another cluster's requests from its own: make it deliver every field")
	}
	return attachedTag(request)
}

// mayFollow reports whether this node accepts id as a leader or a candidate without a tag.
func (r *Raft) mayFollow(id raft.ServerID) bool {
	self := r.config.Raft.LocalID
	_, leader := r.LeaderWithID()
	if leader == id && id != "" && id != self { // it may have removed itself
		return true
	}
	// Raft forgets a silent leader, so a successor waits for no more than a timeout. Without an id, the
	// sender may be the leader itself.
	needsLeader := leader == "" || id == ""
	servers := r.GetConfiguration().Configuration().Servers
	for _, s := range servers {
		if s.ID != self && (s.ID == id || needsLeader && s.Suffrage == raft.Voter) {
			return true
		}
	}
	// A node that joins under the founder's id passes through the founder's configuration.
	return len(servers) == 0 || !r.mayVote()
}
