package members

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/internal/outcome"
	"github.com/forkbikash/keyval/core/tick"
)

// Peer is a node as others address it.
type Peer struct {
	ID       string
	RaftAddr string
	HTTPAddr string // empty if the node never reported one
}

// JoinRequest asks the leader to admit a node, or to note what changed about
// one. ID and RaftAddr are required.
type JoinRequest struct {
	Peer
	ClusterID      string // must match the cluster's; empty if the node has none
	Incarnation    uint64 // of the node's data directory; 0 when unknown
	LogStore       string
	Transport      string
	CommandVersion uint32 // newest version the node can apply; 0 if unknown, in which case a node that is too old stops and never votes
	// Held means that CommandVersion is the node's node.Config.MaxFormat. The node can apply all versions
	// of this build, and so can join a cluster that is already past it.
	Held bool

	EncryptionChange uint64 // last cluster encryption change that the node has carried out

	// Announce makes Join return as soon as the node is admitted as a nonvoter. Otherwise Join
	// returns once the node has caught up and, if it is to vote, been promoted.
	Announce bool
	// Nonvoter keeps a joining node from voting until [Manager.SetVoting] promotes it. An existing
	// member keeps its role.
	Nonvoter bool

	// EtcdID asks for an id in etcd's API, for a node that takes over from a member of etcd. It is
	// ignored if the member has a stored id, or if another member has this one.
	EtcdID uint64
	// PeerURLs and ClientURLs are what etcd's API lists for the node, separated by commas. Peer URLs
	// that the cluster has stored take precedence, unless the node has moved elsewhere.
	PeerURLs, ClientURLs string
}

// MaxName bounds each id, address and name in a [JoinRequest], in bytes.
const MaxName = 256

// Join admits a node to the cluster, or updates the record of an existing member. It is idempotent.
// The node first receives the log as a nonvoter and is promoted once it has caught up. An
// unreachable node is removed again, so a wrong address never costs the quorum. A refusal is a
// *[Refusal]; other errors are those of [Log.Propose].
func (mg *Manager) Join(ctx context.Context, r JoinRequest) (caughtUp bool, err error) {
	if err := mg.leader.Await(ctx); err != nil {
		return false, err
	}
	if r.Held {
		r.CommandVersion = max(r.CommandVersion, mg.raft.Version())
	}
	if r.CommandVersion == 0 {
		r.CommandVersion = max(mg.record(r.ID).GetCommandVersion(), mg.raft.Version())
	}
	if err := mg.checkJoin(r); err != nil {
		return false, err
	}
	if err := mg.checkForwarding(ctx, r); err != nil {
		return false, err
	}
	if err := mg.lockAsLeader(ctx); err != nil {
		return false, err
	}
	attempt, err := mg.admit(ctx, r)
	mg.unlock()
	if err != nil {
		return false, err
	}
	if attempt == nil {
		return true, nil
	}
	if r.Announce {
		return false, nil
	}
	select {
	case <-attempt.done:
	case <-ctx.Done():
		return false, fmt.Errorf("%w: node %s is admitted and still catching up", outcome.ErrUnknown, r.ID)
	}
	if attempt.err != nil {
		return false, attempt.err
	}
	return true, nil
}

// checkJoin rejects requests that are invalid regardless of the current membership.
func (mg *Manager) checkJoin(r JoinRequest) error {
	switch {
	case r.ID == "" || r.RaftAddr == "":
		return refuse(api.RefusedInvalid, "a join requires the node's id and Raft address")
	case len(r.ID) > MaxName || len(r.RaftAddr) > MaxName || len(r.HTTPAddr) > MaxName:
		return refuse(api.RefusedInvalid, "id and addresses must be at most %d bytes", MaxName)
	case len(r.PeerURLs) > MaxURLs || len(r.ClientURLs) > MaxURLs:
		return refuse(api.RefusedInvalid, "a list of URLs must be at most %d bytes", MaxURLs)
	case mg.raft.State().Removed(r.Incarnation): // also from the cluster that this one was recovered from
		return refuse(api.RefusedRemoved, "node %s was removed from the cluster: to join again, run keyval rejoin DIR on it", r.ID)
	case r.ClusterID != "" && r.ClusterID != mg.cfg.ClusterID:
		return refuse(api.RefusedOtherCluster, "node %s belongs to cluster %s and this is cluster %s: to join here, stop it and run keyval rejoin -join ADDR DIR", r.ID, r.ClusterID, mg.cfg.ClusterID)
	case r.CommandVersion < mg.raft.Version():
		return refuse(api.RefusedTooOld, "the cluster uses command version %d but node %s supports only up to %d: upgrade it", mg.raft.Version(), r.ID, r.CommandVersion)
	}
	if own := mg.cfg.Self().Transport; incompatible(own, r.Transport) {
		return refuse(api.RefusedInvalid, "%s", describeTransports(r.ID, r.Transport, own))
	}
	mine, known := loopback(mg.cfg.RaftAddr)
	theirs, knownToo := loopback(r.RaftAddr)
	if known && knownToo && mine != theirs {
		return refuse(api.RefusedInvalid, "Raft addresses %s (this leader) and %s (node %s) cannot reach each other: one is loopback; set -raddr or -raddr-adv", mg.cfg.RaftAddr, r.RaftAddr, r.ID)
	}
	return nil
}

// incompatible reports whether two transports are known to use different protocols. The name of a custom
// transport proves nothing, and tcp is called tls once the cluster is secured.
func incompatible(a, b string) bool {
	isTCP := func(name string) bool { return name == "tcp" || name == "tls" }
	return isTCP(a) && b == "grpc" || a == "grpc" && isTCP(b)
}

func describeTransports(id, theirs, own string) string {
	return fmt.Sprintf("node %s uses the transport %s and the cluster uses %s: start it with the same -transport as the members", id, theirs, own)
}

// admit makes r a member, at least a nonvoter, and returns the attempt that will promote it, or nil
// if it already votes or is a permanent nonvoter. The caller must hold the membership lock.
func (mg *Manager) admit(ctx context.Context, r JoinRequest) (*attempt, error) {
	if err := mg.checkJoin(r); err != nil {
		return nil, err // it was removed while this request waited for its turn
	}
	server, err := mg.findServer(ctx, r)
	if err != nil {
		return nil, err
	}
	if server == nil {
		return mg.add(ctx, r, mg.newRecord(r, nil))
	}
	recorded := mg.record(r.ID)
	incarnation := recorded.GetIncarnation()
	// A voter's incarnation must be known. It is unknown if a third party requested the join
	// without it.
	unknown := incarnation == 0 && (recorded != nil || server.Suffrage != raft.Voter)
	if r.Incarnation == incarnation || unknown || r.Incarnation == 0 && string(server.Address) == r.RaftAddr {
		return mg.update(ctx, r, *server, recorded)
	}
	gone, err := mg.presumedDead(ctx, server.ID)
	switch {
	case err != nil:
		return nil, err
	case !gone:
		return nil, refuse(api.RefusedIDClash, "id %s belongs to a live member at %s: choose another -id", r.ID, server.Address)
	case r.Incarnation == 0:
		return nil, refuse(api.RefusedIDClash, "id %s belongs to a member at %s: remove it first (keyval members remove %s)", r.ID, server.Address, r.ID)
	}
	// A different data directory under a member's id is not that member: it may have lost votes and
	// entries that the member promised to keep.
	record := mg.newRecord(r, recorded)
	if id := EtcdIDOf(r.ID, recorded); record.GetEtcdId() != 0 && record.GetEtcdId() != id && !recorded.GetJoining() {
		return nil, refuse(api.RefusedIDClash, "this node was added as a new member, but member %x is already named %s: remove that one first, or choose another name", id, r.ID)
	}
	if err := mg.saveRole(ctx, recorded, record); err != nil {
		return nil, err
	}
	mg.log.Warn("replacing a member that lost its data directory", "id", r.ID, "address", r.RaftAddr)
	mg.joins.cancel(server.ID)
	if err := mg.drop(ctx, *server, incarnation, true); err != nil {
		return nil, err
	}
	attempt, err := mg.add(ctx, r, record)
	return attempt, unknownOnceBegun(err)
}

// findServer returns the server with r's id, or nil. It rejects a join whose addresses belong to
// another member. A member may take those that another has left, because that one may be waiting for
// its own.
func (mg *Manager) findServer(ctx context.Context, r JoinRequest) (*raft.Server, error) {
	var found *raft.Server
	servers, addr := mg.servers(), raft.ServerAddress(r.RaftAddr)
	if i := slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == r.ID }); i >= 0 {
		found = &servers[i]
	}
	returns := found != nil && r.Incarnation != 0
	for _, s := range servers {
		clash := ""
		switch {
		case string(s.ID) == r.ID:
		case returns:
			if s.Address == addr && found.Address != addr && mg.peers.AddressOf(s.ID, s.Address) == addr && mg.alive(ctx, s.ID) {
				clash = r.RaftAddr
			}
			if ctx.Err() != nil {
				return nil, errEndedEarly
			}
		case s.Address == addr:
			clash = r.RaftAddr
		case r.HTTPAddr != "" && !mg.cfg.SharedHTTPAddrs && mg.httpAddr(string(s.ID)) == r.HTTPAddr:
			clash = r.HTTPAddr
		}
		if clash != "" {
			return nil, refuse(api.RefusedAddressClash, "address %s belongs to member %s: choose another, or remove that member first (keyval members remove %s)", clash, s.ID, s.ID)
		}
	}
	return found, nil
}

// add makes r a nonvoter with the record m, and starts promoting it.
func (mg *Manager) add(ctx context.Context, r JoinRequest, m *pb.Member) (*attempt, error) {
	record := command.SetMember(m)
	if old := mg.record(r.ID); old != nil && old.GetIncarnation() != r.Incarnation {
		if err := mg.raft.Propose(ctx, command.RemoveMember(r.ID, old.GetIncarnation(), !old.GetJoining())); err != nil {
			return nil, err
		}
	}
	a := admission{raft.ServerID(r.ID), raft.ServerAddress(r.RaftAddr), r.Incarnation}
	mg.syncPeers() // the id may have belonged to a member that has just left
	if err := mg.setServer(a.id, a.addr, raft.Nonvoter); err != nil {
		return nil, err
	}
	if err := mg.raft.Propose(ctx, record); err != nil {
		return nil, unknownOnceBegun(err)
	}
	mg.log.Info("admitted a node", "id", r.ID, "address", r.RaftAddr)
	return mg.promoteInBackground(a), nil
}

// update records what has changed about a rejoining member: its addresses, log store or release.
func (mg *Manager) update(ctx context.Context, r JoinRequest, server raft.Server, recorded *pb.Member) (*attempt, error) {
	addr := raft.ServerAddress(r.RaftAddr)
	if at := mg.peers.AddressOf(server.ID, server.Address); at != addr {
		// The requester may be a copy, so a brief stall of the member must not pass for a move.
		gone, err := mg.presumedDead(ctx, server.ID)
		gone = gone && !mg.alive(ctx, server.ID) // this node may have been paused
		if err != nil || ctx.Err() != nil {
			return nil, errEndedEarly
		}
		if !gone {
			return nil, refuse(api.RefusedIDClash, "member %s is alive at %s and cannot also be at %s", r.ID, at, addr)
		}
	}
	moved := server.Address != addr
	if moved {
		mg.log.Info("a member has a new address", "id", r.ID, "from", server.Address, "to", addr)
		if err := mg.setServer(server.ID, addr, server.Suffrage); err != nil {
			return nil, err
		}
		mg.syncPeers()
	} else {
		mg.peers.Relocate(server.ID, addr, addr) // it may have been located elsewhere
	}
	want := mg.withListing(merged(r, recorded), r, recorded)
	want.Joining = server.Suffrage != raft.Voter && !IsPermanentNonvoter(recorded)
	if recorded == nil && want.GetJoining() { // the leader that admitted it failed midway
		want = mg.newRecord(r, nil)
	}
	if !sameRecord(recorded, want) {
		if err := mg.raft.Propose(ctx, command.SetMember(want)); err != nil {
			return nil, unknownIf(moved, err)
		}
	}
	if !want.GetJoining() {
		return nil, nil
	}
	return mg.promoteInBackground(admission{server.ID, raft.ServerAddress(r.RaftAddr), want.GetIncarnation()}), nil
}

// drop removes a member from Raft's configuration and deletes its record. If the leader fails in
// between, Reconcile deletes the record. It leaves no tombstone for a joining node, which may only
// have been silent, so that tombstone is written first.
func (mg *Manager) drop(ctx context.Context, s raft.Server, incarnation uint64, tombstone bool) error {
	deleteRecord := command.RemoveMember(string(s.ID), incarnation, tombstone)
	if tombstone && s.Suffrage != raft.Voter && mg.record(string(s.ID)).GetJoining() {
		if err := mg.raft.Propose(ctx, deleteRecord); err != nil {
			return err
		}
		return unknownOnceBegun(mg.raft.Reconfigure(raft.RemoveServer, s.ID, ""))
	}
	if err := mg.raft.Reconfigure(raft.RemoveServer, s.ID, ""); err != nil {
		return err
	}
	if s.ID == mg.raftID() {
		return nil // no longer able to propose
	}
	return unknownOnceBegun(mg.raft.Propose(ctx, deleteRecord))
}

// presumedDead reports whether the member has been silent long enough for another data directory to
// take its id. A brief stall must not cost a member its place, so it waits until the member
// responds or the timeout has passed. Silence before the request also counts, so retries make
// progress.
func (mg *Manager) presumedDead(ctx context.Context, id raft.ServerID) (bool, error) {
	timeout := max(3*time.Second, 3*mg.cfg.HeartbeatTimeout)
	asked := time.Now()
	for id != mg.raftID() {
		heard := mg.peerState(id).Sent
		if heard.After(asked) {
			break
		}
		if min(time.Since(heard), time.Since(mg.leader.Since())) >= timeout {
			return true, nil
		}
		if !tick.Sleep(ctx, mg.cfg.HeartbeatTimeout/50) {
			return false, errEndedEarly
		}
	}
	return false, nil
}

// alive reports whether the member acknowledges a request sent from now on. Several heartbeats are
// sent per heartbeat timeout, so one timeout is enough to decide. If ctx ends first, it returns
// true.
func (mg *Manager) alive(ctx context.Context, id raft.ServerID) bool {
	if id == mg.raftID() {
		return true
	}
	asked := time.Now()
	for time.Since(asked) < mg.cfg.HeartbeatTimeout {
		if mg.peerState(id).Sent.After(asked) {
			return true
		}
		if !tick.Sleep(ctx, mg.cfg.HeartbeatTimeout/50) {
			return true // not known to be dead
		}
	}
	return false
}
