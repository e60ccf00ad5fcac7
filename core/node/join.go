package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/internal/await"
	"github.com/forkbikash/keyval/core/internal/raftguard"
)

// MaxName bounds each id, address and name in a [JoinRequest], in bytes.
const MaxName = 256

// Join admits a node to the cluster, or updates the record of an existing member. It is idempotent.
// The node first receives the log as a nonvoter and is promoted once it has caught up. An
// unreachable node is removed again, so a wrong address never costs the quorum. A refusal is a
// *[Refusal]; other errors are those of [Node.Propose].
func (n *Node) Join(ctx context.Context, r JoinRequest) (JoinResult, error) {
	if !n.awaitEstablished(ctx) {
		return JoinResult{}, n.notLeader(ctx)
	}
	if r.CommandVersion == 0 {
		r.CommandVersion = max(n.record(r.ID).GetCommandVersion(), n.state().MinVersion())
	}
	if err := n.checkJoin(r); err != nil {
		return JoinResult{}, err
	}
	if err := n.lockAsLeader(ctx); err != nil {
		return JoinResult{}, err
	}
	attempt, err := n.admit(ctx, r)
	n.unlockMembership()
	if err != nil {
		return JoinResult{}, err
	}
	if attempt == nil {
		return n.joined(r.ID), nil
	}
	if r.Announce {
		return JoinResult{ClusterID: n.cfg.ClusterID, Role: RoleNonvoter}, nil
	}
	select {
	case <-attempt.done:
	case <-ctx.Done():
		return JoinResult{}, fmt.Errorf("%w: node %s is admitted and still catching up", ErrUnknownOutcome, r.ID)
	}
	if attempt.err != nil {
		return JoinResult{}, attempt.err
	}
	return n.joined(r.ID), nil
}

// joined returns the result for a member that has caught up.
func (n *Node) joined(id string) JoinResult {
	role := RoleVoter
	if isPermanentNonvoter(n.record(id)) {
		role = RoleNonvoter
	}
	return JoinResult{ClusterID: n.cfg.ClusterID, Role: role}
}

// checkJoin rejects requests that are invalid regardless of the current membership.
func (n *Node) checkJoin(r JoinRequest) error {
	refuse := func(code RefusalCode, format string, a ...any) error {
		return &Refusal{code, fmt.Sprintf(format, a...)}
	}
	switch {
	case r.ID == "" || r.RaftAddr == "":
		return refuse(RefusedInvalid, "a join requires the node's id and Raft address")
	case len(r.ID) > MaxName || len(r.RaftAddr) > MaxName || len(r.HTTPAddr) > MaxName:
		return refuse(RefusedInvalid, "id and addresses must be at most %d bytes", MaxName)
	case len(r.PeerURLs) > MaxURLs || len(r.ClientURLs) > MaxURLs:
		return refuse(RefusedInvalid, "a list of URLs must be at most %d bytes", MaxURLs)
	case n.state().Removed(r.Incarnation): // also from the cluster that this one was recovered from
		return refuse(RefusedRemoved, "node %s was removed from the cluster: to join again, run keyval rejoin DIR on it", r.ID)
	case r.ClusterID != "" && r.ClusterID != n.cfg.ClusterID:
		return refuse(RefusedOtherCluster, "node %s belongs to cluster %s and this is cluster %s: to join here, stop it and run keyval rejoin -join ADDR DIR", r.ID, r.ClusterID, n.cfg.ClusterID)
	case r.CommandVersion < n.state().MinVersion():
		return refuse(RefusedTooOld, "the cluster uses command version %d but node %s supports only up to %d: upgrade it", n.state().MinVersion(), r.ID, r.CommandVersion)
	}
	if own := n.Record().Transport; incompatible(own, r.Transport) {
		return refuse(RefusedInvalid, "%s", describeTransports(r.ID, r.Transport, own))
	}
	mine, known := loopback(n.cfg.RaftAddr)
	theirs, knownToo := loopback(r.RaftAddr)
	if known && knownToo && mine != theirs {
		return refuse(RefusedInvalid, "Raft addresses %s (this leader) and %s (node %s) cannot reach each other: one is loopback; set -raddr or -raddr-adv", n.cfg.RaftAddr, r.RaftAddr, r.ID)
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
func (n *Node) admit(ctx context.Context, r JoinRequest) (*attempt, error) {
	if err := n.checkJoin(r); err != nil {
		return nil, err // it was removed while this request waited for its turn
	}
	server, err := n.findServer(ctx, r)
	if err != nil {
		return nil, err
	}
	if server == nil {
		return n.add(ctx, r, n.newRecord(r, nil))
	}
	recorded := n.record(r.ID)
	incarnation := recorded.GetIncarnation()
	// A voter's incarnation must be known. It is unknown if a third party requested the join
	// without it.
	unknown := incarnation == 0 && (recorded != nil || server.Suffrage != raft.Voter)
	if r.Incarnation == incarnation || unknown || r.Incarnation == 0 && string(server.Address) == r.RaftAddr {
		return n.update(ctx, r, *server, recorded)
	}
	gone, err := n.presumedDead(ctx, server.ID)
	switch {
	case err != nil:
		return nil, err
	case !gone:
		return nil, &Refusal{RefusedIDClash, fmt.Sprintf("id %s belongs to a live member at %s: choose another -id", r.ID, server.Address)}
	case r.Incarnation == 0:
		return nil, &Refusal{RefusedIDClash, fmt.Sprintf("id %s belongs to a member at %s: remove it first (keyval members remove %s)", r.ID, server.Address, r.ID)}
	}
	// A different data directory under a member's id is not that member: it may have lost votes and
	// entries that the member promised to keep.
	record := n.newRecord(r, recorded)
	if id := etcdIDOf(r.ID, recorded); record.GetEtcdId() != 0 && record.GetEtcdId() != id && !recorded.GetJoining() {
		return nil, &Refusal{RefusedIDClash, fmt.Sprintf("this node was added as a new member, but member %x is already named %s: remove that one first, or choose another name", id, r.ID)}
	}
	if err := n.checkSupported(command.SetMember(record)); err != nil {
		return nil, err
	}
	if err := n.prepareReplacement(ctx, recorded, record); err != nil {
		return nil, err
	}
	n.log.Warn("replacing a member that lost its data directory", "id", r.ID, "address", r.RaftAddr)
	n.joins.cancel(server.ID)
	if err := n.drop(ctx, r.ID, incarnation, true); err != nil {
		return nil, err
	}
	attempt, err := n.add(ctx, r, record)
	return attempt, unknownOnceBegun(err)
}

// findServer returns the server with r's id, or nil. It rejects a join whose addresses belong to
// another member. A member may take those that another has left, because that one may be waiting for
// its own.
func (n *Node) findServer(ctx context.Context, r JoinRequest) (*raft.Server, error) {
	var found *raft.Server
	servers, addr := n.servers(), raft.ServerAddress(r.RaftAddr)
	if i := slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == r.ID }); i >= 0 {
		found = &servers[i]
	}
	returns := found != nil && r.Incarnation != 0 && n.maySwap()
	for _, s := range servers {
		clash := ""
		switch {
		case string(s.ID) == r.ID:
		case returns:
			if s.Address == addr && found.Address != addr && n.addressOf(s.ID, s.Address) == addr && n.alive(ctx, s.ID) {
				clash = r.RaftAddr
			}
			if ctx.Err() != nil {
				return nil, errEndedEarly
			}
		case s.Address == addr:
			clash = r.RaftAddr
		case r.HTTPAddr != "" && !n.cfg.SharedHTTPAddrs && n.peer(string(s.ID), "").HTTPAddr == r.HTTPAddr:
			clash = r.HTTPAddr
		}
		if clash != "" {
			return nil, &Refusal{RefusedAddressClash, fmt.Sprintf("address %s belongs to member %s: choose another, or remove that member first (keyval members remove %s)", clash, s.ID, s.ID)}
		}
	}
	return found, nil
}

// add makes r a nonvoter with the record m, and starts promoting it.
func (n *Node) add(ctx context.Context, r JoinRequest, m *pb.Member) (*attempt, error) {
	record := command.SetMember(m)
	if err := n.checkSupported(record); err != nil {
		return nil, err
	}
	if old := n.record(r.ID); old != nil && old.GetIncarnation() != r.Incarnation {
		if err := n.propose(ctx, command.RemoveMember(r.ID, old.GetIncarnation(), !old.GetJoining())); err != nil {
			return nil, err
		}
	}
	a := admission{raft.ServerID(r.ID), raft.ServerAddress(r.RaftAddr), r.Incarnation}
	n.syncPeers() // the id may have belonged to a member that has just left
	if err := n.setServer(a.id, a.addr, raft.Nonvoter); err != nil {
		return nil, err
	}
	if err := n.propose(ctx, record); err != nil {
		return nil, unknownOnceBegun(err)
	}
	n.log.Info("admitted a node", "id", r.ID, "address", r.RaftAddr)
	return n.promoteInBackground(a), nil
}

// update records what has changed about a rejoining member: its addresses, log store or release.
func (n *Node) update(ctx context.Context, r JoinRequest, server raft.Server, recorded *pb.Member) (*attempt, error) {
	addr := raft.ServerAddress(r.RaftAddr)
	if at := n.addressOf(server.ID, server.Address); at != addr {
		// The requester may be a copy, so a brief stall of the member must not pass for a move.
		gone, err := n.presumedDead(ctx, server.ID)
		gone = gone && !n.alive(ctx, server.ID) // this node may have been paused
		if err != nil || ctx.Err() != nil {
			return nil, errEndedEarly
		}
		if !gone {
			return nil, &Refusal{RefusedIDClash, fmt.Sprintf("member %s is alive at %s and cannot also be at %s", r.ID, at, addr)}
		}
	}
	moved := server.Address != addr
	if moved {
		n.log.Info("a member has a new address", "id", r.ID, "from", server.Address, "to", addr)
		if err := n.setServer(server.ID, addr, server.Suffrage); err != nil {
			return nil, err
		}
		n.syncPeers()
	} else {
		n.peers.Relocate(server.ID, addr, addr) // it may have been located elsewhere
	}
	want := n.withListing(r.merged(recorded), r, recorded)
	want.Joining = server.Suffrage != raft.Voter && !isPermanentNonvoter(recorded)
	if recorded == nil && want.GetJoining() { // the leader that admitted it failed midway
		want = n.newRecord(r, nil)
	}
	if !sameRecord(recorded, want) {
		if err := n.propose(ctx, command.SetMember(want)); err != nil {
			if moved {
				err = unknownOnceBegun(err)
			}
			return nil, err
		}
	}
	if !want.GetJoining() {
		return nil, nil
	}
	return n.promoteInBackground(admission{server.ID, raft.ServerAddress(r.RaftAddr), want.GetIncarnation()}), nil
}

// drop removes a member from Raft's configuration and then deletes its record. If the leader fails
// in between, the next leader's reconcile deletes the record.
func (n *Node) drop(ctx context.Context, id string, incarnation uint64, tombstone bool) error {
	if err := n.awaitConfigChange(n.raft.RemoveServer(raft.ServerID(id), 0, n.changeTimeout())); err != nil {
		return err
	}
	if id == n.cfg.ID {
		return nil // no longer able to propose
	}
	return unknownOnceBegun(n.propose(ctx, command.RemoveMember(id, incarnation, tombstone)))
}

// unknownOnceBegun converts the error of a change whose first step is already committed. The error
// of the second step may claim that nothing was proposed, which is false for the change as a whole:
// the next reconcile continues it.
func unknownOnceBegun(err error) error {
	var refused *Refusal
	if err == nil || errors.Is(err, ErrUnknownOutcome) || errors.As(err, &refused) {
		return err
	}
	return fmt.Errorf("%w: the change is incomplete: %s", ErrUnknownOutcome, err)
}

// errEndedEarly is returned for a request that ended before its change started.
var errEndedEarly = fmt.Errorf("%w: the request was canceled or timed out before the change started", ErrBusy)

// presumedDead reports whether the member has been silent long enough for another data directory to
// take its id. A brief stall must not cost a member its place, so it waits until the member
// responds or the timeout has passed. Silence before the request also counts, so retries make
// progress.
func (n *Node) presumedDead(ctx context.Context, id raft.ServerID) (bool, error) {
	timeout := max(3*time.Second, 3*n.cfg.Timing.HeartbeatTimeout)
	asked := time.Now()
	for id != n.raftID() {
		heard := n.peerState(id).Sent
		if heard.After(asked) {
			break
		}
		if time.Since(later(heard, *n.ledSince.Load())) >= timeout {
			return true, nil
		}
		if !await.Sleep(ctx, n.cfg.Timing.HeartbeatTimeout/50) {
			return false, errEndedEarly
		}
	}
	return false, nil
}

// alive reports whether the member acknowledges a request sent from now on. Several heartbeats are
// sent per heartbeat timeout, so one timeout is enough to decide. If ctx ends first, it returns
// true.
func (n *Node) alive(ctx context.Context, id raft.ServerID) bool {
	if id == n.raftID() {
		return true
	}
	asked := time.Now()
	for time.Since(asked) < n.cfg.Timing.HeartbeatTimeout {
		if n.peerState(id).Sent.After(asked) {
			return true
		}
		if !await.Sleep(ctx, n.cfg.Timing.HeartbeatTimeout/50) {
			return true // not known to be dead
		}
	}
	return false
}

// checkSupported returns an error if a member runs a release that does not support c.
func (n *Node) checkSupported(c *pb.Command) error {
	_, err := command.Append([]byte{byte(n.replica.version.Load())}, c)
	return err
}

// propose is Propose for a command whose only result is its error.
func (n *Node) propose(ctx context.Context, c *pb.Command) error {
	result, err := n.proposeNow(ctx, c)
	if err != nil {
		return err
	}
	return result.Err
}

// changeTimeout bounds the wait for Raft to accept a configuration change.
func (n *Node) changeTimeout() time.Duration { return 5 * n.cfg.Timing.ElectionTimeout }

// awaitConfigChange waits for a configuration change to commit.
func (n *Node) awaitConfigChange(f raft.IndexFuture) error {
	err := raftguard.Wait(f.Error, 2*n.changeTimeout())
	if err == nil {
		return nil
	}
	return n.proposalError(n.ctx, err)
}

// admission identifies a nonvoter as it was admitted. A new data directory or address makes it a
// different admission.
type admission struct {
	id          raft.ServerID
	addr        raft.ServerAddress
	incarnation uint64
}

// interrupted returns the error for an attempt that ended early, because leadership was lost or the
// node's membership changed.
func (a admission) interrupted() error {
	return fmt.Errorf("%w: node %s was admitted and is not a voter yet: try again", ErrUnknownOutcome, a.id)
}

// attempt is an attempt to promote one nonvoter to a voter.
type attempt struct {
	admission
	cancel context.CancelFunc
	done   chan struct{}
	err    error // valid once done is closed
}

// joins holds the attempts in progress, by node id. They end with the leadership in which they
// started, and the next leader restarts them.
type joins struct {
	mu  sync.Mutex
	ctx context.Context // nil while this node does not lead
	m   map[raft.ServerID]*attempt
	wg  sync.WaitGroup
}

func (j *joins) start(ctx context.Context) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.ctx, j.m = ctx, make(map[raft.ServerID]*attempt)
}

func (j *joins) end() {
	j.mu.Lock()
	j.ctx = nil
	j.mu.Unlock()
	j.wg.Wait()
}

// cancel ends the attempt to promote id, if there is one.
func (j *joins) cancel(id raft.ServerID) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if a, ok := j.m[id]; ok {
		a.cancel()
		delete(j.m, id)
	}
}

func (j *joins) forget(a *attempt) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.m[a.id] == a {
		delete(j.m, a.id)
	}
}

// promoteInBackground starts promoting the nonvoter, unless that is already in progress, and
// returns the attempt. It cancels an attempt for a different admission of the same id. The caller
// must hold the membership lock.
func (n *Node) promoteInBackground(who admission) *attempt {
	j := &n.joins
	j.mu.Lock()
	defer j.mu.Unlock()
	if old, ok := j.m[who.id]; ok {
		if old.admission == who {
			return old
		}
		old.cancel()
	}
	a := &attempt{admission: who, done: make(chan struct{})}
	if j.ctx == nil {
		a.err = who.interrupted()
		close(a.done)
		return a
	}
	var ctx context.Context
	ctx, a.cancel = context.WithCancel(j.ctx)
	j.m[who.id] = a
	j.wg.Go(func() {
		defer a.cancel()
		a.err = n.promote(ctx, who)
		j.forget(a)
		close(a.done)
	})
	return a
}

// reachTimeout is how long an admitted node may stay silent, at first or while
// it catches up, before it is removed again.
const reachTimeout = 10 * time.Second

// promote makes the nonvoter a voter once it has caught up, unless it is a permanent nonvoter. It
// removes a nonvoter that stays silent.
func (n *Node) promote(ctx context.Context, a admission) error {
	silent, err := n.awaitCatchUp(ctx, a)
	if err != nil {
		return err
	}
	if !n.lockMembership(ctx) {
		return a.interrupted()
	}
	defer n.unlockMembership()
	// The node may have been removed or have moved while we waited for the lock.
	recorded := n.record(string(a.id))
	if !n.stillAdmitted(a, recorded.GetIncarnation()) {
		return a.interrupted()
	}
	if silent {
		return n.evict(ctx, a)
	}
	if recorded == nil {
		return a.interrupted() // the incarnation that would vote is unknown
	}
	if recorded.GetNonvoting() {
		n.log.Info("a node has caught up and stays a nonvoter", "id", a.id, "address", a.addr)
		return n.propose(ctx, command.SetMember(asJoined(recorded)))
	}
	if err := n.setServer(a.id, a.addr, raft.Voter); err != nil {
		return unknownOnceBegun(err)
	}
	n.log.Info("a node has caught up and is now a voter", "id", a.id, "address", a.addr)
	return unknownOnceBegun(n.propose(ctx, command.SetMember(asJoined(recorded))))
}

// stillAdmitted reports whether a's node is still the nonvoter that was admitted. The caller must
// hold the membership lock.
func (n *Node) stillAdmitted(a admission, incarnation uint64) bool {
	for _, s := range n.servers() {
		if s.ID == a.id {
			return s.Suffrage != raft.Voter && s.Address == a.addr && incarnation == a.incarnation
		}
	}
	return false
}

// awaitCatchUp waits for the node to catch up in rounds (Raft thesis, section 4.2.1). Each round
// replicates what the log held at its start, and the node has caught up when a round takes less
// than an election timeout. It also returns if the node stays silent.
func (n *Node) awaitCatchUp(ctx context.Context, a admission) (silent bool, err error) {
	heard := time.Now()
	first := n.peerState(a.id).Sent
	round, target := time.Now(), n.raft.LastIndex()
	for {
		c := n.peerState(a.id)
		if c.Sent.After(first) {
			heard = later(heard, c.Sent)
			if c.Matched && c.LastIndex >= target {
				if time.Since(round) < n.cfg.Timing.ElectionTimeout {
					return false, nil
				}
				round, target = time.Now(), n.raft.LastIndex()
			}
		}
		if time.Since(heard) > reachTimeout {
			return true, nil
		}
		if !await.Sleep(ctx, n.cfg.Timing.HeartbeatTimeout/20) {
			return false, a.interrupted()
		}
	}
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// evict removes a node that was admitted and cannot be reached. The caller must hold the membership
// lock.
func (n *Node) evict(ctx context.Context, a admission) error {
	n.log.Warn("removing an admitted node that cannot be reached", "id", a.id, "address", a.addr)
	theirs, own := n.record(string(a.id)).GetTransport(), n.Record().Transport
	if err := n.drop(ctx, string(a.id), a.incarnation, false); err != nil {
		return unknownOnceBegun(err)
	}
	if theirs != "" && own != "" && theirs != own {
		return &Refusal{RefusedUnreachable, fmt.Sprintf("%s; it does not answer at its Raft address %s (-raddr, -raddr-adv)", describeTransports(string(a.id), theirs, own), a.addr)}
	}
	return &Refusal{RefusedUnreachable, fmt.Sprintf("node %s does not answer at its Raft address %s: is it running there, and is the address right (-raddr, -raddr-adv)?", a.id, a.addr)}
}
