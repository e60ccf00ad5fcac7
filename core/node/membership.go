package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/internal/await"
)

// record converts r to a member record.
func (r JoinRequest) record(joining bool) *pb.Member {
	return &pb.Member{
		Id: r.ID, RaftAddr: r.RaftAddr, HttpAddr: r.HTTPAddr, Incarnation: r.Incarnation,
		LogStore: r.LogStore, Transport: r.Transport, CommandVersion: r.CommandVersion, Joining: joining,
		EncryptionChange: r.EncryptionChange,
	}
}

// record returns the cluster's record of member id, or nil.
func (n *Node) record(id string) *pb.Member {
	if m, ok := n.state().Member(id); ok {
		return m
	}
	return nil
}

// withRole copies to m the fields that the cluster decides, rather than the member itself.
func withRole(m, of *pb.Member) *pb.Member {
	m.Nonvoting, m.Drained, m.Key = of.GetNonvoting(), of.GetDrained(), of.GetKey()
	return m
}

// asJoined returns a copy of m marked as caught up.
func asJoined(m *pb.Member) *pb.Member {
	c := proto.CloneOf(m)
	c.Joining = false
	return c
}

// sameRecord reports whether a and b are equal and not nil.
func sameRecord(a, b *pb.Member) bool { return a != nil && b != nil && proto.Equal(a, b) }

// merged returns the record old updated with r. Fields that r omits keep their values.
func (r JoinRequest) merged(old *pb.Member) *pb.Member {
	m := withRole(r.record(old.GetJoining()), old)
	keep := func(field *string, was string) {
		if *field == "" {
			*field = was
		}
	}
	keep(&m.HttpAddr, old.GetHttpAddr())
	keep(&m.LogStore, old.GetLogStore())
	keep(&m.Transport, old.GetTransport())
	if m.GetIncarnation() == 0 { // a third party sent the request
		m.Incarnation, m.EncryptionChange = old.GetIncarnation(), old.GetEncryptionChange()
	}
	return m
}

// initialRecord returns the record for a node that joins with r. A member that lost its data
// directory keeps the role it has in before.
func (r JoinRequest) initialRecord(before *pb.Member) *pb.Member {
	m := withRole(r.record(true), before)
	m.Key = nil // it belongs to the old directory
	if before == nil || before.GetJoining() {
		m.Nonvoting = r.Nonvoter
	}
	return m
}

// isPermanentNonvoter reports whether m is a nonvoter that has caught up and will not be promoted.
func isPermanentNonvoter(m *pb.Member) bool { return m.GetNonvoting() && !m.GetJoining() }

// loopback reports whether addr is a host:port with a loopback host. known is false for other forms
// of address, which belong to other transports.
func loopback(addr string) (is, known bool) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false, false
	}
	if strings.EqualFold(host, "localhost") {
		return true, true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback(), ip != nil
}

// Remove permanently removes a member from the cluster; its data directory cannot rejoin. Unless
// force is set, it returns a *[Refusal] if too few live voters would remain to commit. The only
// voter is never removed. Other errors are those of [Node.Propose].
func (n *Node) Remove(ctx context.Context, id string, force bool) error {
	return n.remove(ctx, id, force, func() error { return nil })
}

// remove is Remove with a precondition, which it checks under the membership lock.
func (n *Node) remove(ctx context.Context, id string, force bool, precondition func() error) error {
	if err := n.lockEstablished(ctx); err != nil {
		return err
	}
	defer n.unlockMembership()
	if err := precondition(); err != nil {
		return err
	}
	return n.removeLocked(ctx, id, force)
}

// removeLocked is Remove for a caller that holds the membership lock.
func (n *Node) removeLocked(ctx context.Context, id string, force bool) error {
	found, voters, err := n.member(id)
	if err != nil {
		return err
	}
	if found.Suffrage == raft.Voter {
		if len(voters) == 0 {
			return &Refusal{RefusedLastVoter, fmt.Sprintf("%s is the only voter: without it there is no cluster", id)}
		}
		if !force {
			if err := n.checkQuorum(ctx, id, voters, "remove or restart the dead voters first, or force the removal"); err != nil {
				return err
			}
		}
	}
	if ctx.Err() != nil { // the liveness checks may have been cut short
		return errEndedEarly
	}
	if err := n.withdraw(ctx, etcdIDOf(id, n.record(id))); err != nil {
		return err
	}
	n.joins.cancel(found.ID)
	incarnation := n.record(id).GetIncarnation()
	n.log.Info("removing a member", "id", id, "address", found.Address, "forced", force)
	if err := n.drop(ctx, id, incarnation, true); err != nil {
		return err
	}
	if id == n.cfg.ID {
		n.MarkRemoved()
	}
	return nil
}

// member returns the server with the given id, and the other voters.
func (n *Node) member(id string) (found raft.Server, others []raft.ServerID, err error) {
	for _, s := range n.servers() {
		if string(s.ID) == id {
			found = s
		} else if s.Suffrage == raft.Voter {
			others = append(others, s.ID)
		}
	}
	if found.ID == "" {
		return found, nil, &Refusal{RefusedNotMember, fmt.Sprintf("no member has the id %s: GET /cluster lists them", id)}
	}
	return found, others, nil
}

// checkQuorum returns a refusal, ending with help, if too few of voters respond to form a quorum. It also
// refuses if that quorum needs a member that is behind, for which all writes would wait. If ctx has
// ended, nil proves nothing.
func (n *Node) checkQuorum(ctx context.Context, id string, voters []raft.ServerID, help string) error {
	var mu sync.Mutex
	var alive []raft.ServerID
	var asking sync.WaitGroup
	for _, v := range voters {
		asking.Go(func() {
			if n.alive(ctx, v) {
				mu.Lock()
				defer mu.Unlock()
				alive = append(alive, v)
			}
		})
	}
	asking.Wait()
	slices.Sort(alive)
	need := len(voters)/2 + 1
	if len(alive) < need {
		return &Refusal{RefusedQuorum, fmt.Sprintf("without %s the cluster would have %d voters, needs %d of them and only %d answer (%s): %s",
			id, len(voters), need, len(alive), names(alive), help)}
	}
	if behind := n.awaitStored(ctx, alive, need); behind != nil && ctx.Err() == nil {
		return &Refusal{RefusedQuorum, fmt.Sprintf("without %s the quorum needs %s to catch up first: keyval doctor shows the progress", id, names(behind))}
	}
	return nil
}

// awaitStored waits briefly until need of the voters have stored all that is committed now. If too few
// do, it returns the others.
func (n *Node) awaitStored(ctx context.Context, voters []raft.ServerID, need int) (behind []raft.ServerID) {
	timeout := n.cfg.Timing.HeartbeatTimeout
	ctx, cancel := context.WithTimeout(ctx, 2*max(timeout, time.Second))
	defer cancel()
	behind = slices.Clone(voters)
	for commit := n.raft.CommitIndex(); ; {
		behind = slices.DeleteFunc(behind, func(v raft.ServerID) bool { return v == n.raftID() || n.peerState(v).LastIndex >= commit })
		if len(voters)-len(behind) >= need {
			return nil
		}
		if !await.Sleep(ctx, timeout/50) {
			return behind
		}
	}
}

func names(ids []raft.ServerID) string {
	all := make([]string, len(ids))
	for i, id := range ids {
		all[i] = string(id)
	}
	return strings.Join(all, ", ")
}

// Both a member's record and Raft's configuration state whether it votes. If a leader fails between
// the two changes, the next leader follows the record.

// SetVoting promotes a member to a voter, or demotes it to a nonvoter, which still receives the log
// and serves reads. It returns a *[Refusal] if too few live voters would remain to commit, or if
// the member to promote does not keep up. A leader that is asked to demote itself first transfers
// leadership, and returns a *[NotLeaderError] that names the new leader. Other errors are those of
// [Node.Propose].
func (n *Node) SetVoting(ctx context.Context, id string, votes bool) error {
	if !n.awaitEstablished(ctx) {
		return n.notLeader(ctx)
	}
	if votes {
		return n.promoteToVoter(ctx, id)
	}
	if err := n.checkSupported(command.SetMember(&pb.Member{Id: id, Nonvoting: true})); err != nil {
		return err // skip the liveness checks
	}
	if id == n.cfg.ID {
		return n.resign(ctx)
	}
	if err := n.lockAsLeader(ctx); err != nil {
		return err
	}
	defer n.unlockMembership()
	s, err := n.checkDemotion(ctx, id)
	if err != nil {
		return err
	}
	if err := n.setRole(ctx, id, func(m *pb.Member) { m.Nonvoting = true }); err != nil || s.Suffrage != raft.Voter {
		return err
	}
	n.log.Info("demoted a member to nonvoter", "id", id)
	return unknownOnceBegun(n.awaitConfigChange(n.raft.DemoteVoter(s.ID, 0, n.changeTimeout())))
}

// resign transfers leadership so that the new leader can demote this node.
func (n *Node) resign(ctx context.Context) error {
	if _, err := n.checkDemotion(ctx, n.cfg.ID); err != nil {
		return err
	}
	n.HandOver()
	if n.raft.State() == raft.Leader {
		return fmt.Errorf("%w: no other member took over leadership in time", ErrBusy)
	}
	n.awaitOtherLeader(ctx)
	return n.notLeader(ctx)
}

// checkDemotion returns the member, or an error if the cluster needs its vote.
func (n *Node) checkDemotion(ctx context.Context, id string) (raft.Server, error) {
	s, others, err := n.member(id)
	switch {
	case err != nil:
		return s, err
	case s.Suffrage != raft.Voter:
		return s, nil
	case len(others) == 0:
		return s, &Refusal{RefusedLastVoter, fmt.Sprintf("%s is the only voter: without its vote nothing could be written", id)}
	}
	if err := n.checkQuorum(ctx, id, others, "restart or remove the dead voters first"); err != nil {
		return s, err
	}
	if ctx.Err() != nil { // the liveness checks may have been cut short
		return s, errEndedEarly
	}
	return s, nil
}

// finishDemotion completes a demotion that a failed leader started. The caller must hold the
// membership lock.
func (n *Node) finishDemotion(ctx context.Context, s raft.Server) {
	if s.ID == n.raftID() {
		return // yieldLeadership must transfer leadership first
	}
	_, err := n.checkDemotion(ctx, string(s.ID))
	if err == nil {
		err = n.awaitConfigChange(n.raft.DemoteVoter(s.ID, 0, n.changeTimeout()))
	}
	if err != nil && ctx.Err() == nil {
		n.log.Debug("failed to finish demoting a member", "id", s.ID, "error", err)
	}
}

// promoteToVoter promotes a nonvoter that keeps up.
func (n *Node) promoteToVoter(ctx context.Context, id string) error {
	a, err := n.admitted(id)
	if err != nil {
		return err
	}
	if a != nil {
		if err := n.checkKeepsUp(ctx, *a); err != nil {
			return err
		}
	}
	if err := n.lockAsLeader(ctx); err != nil {
		return err
	}
	defer n.unlockMembership()
	if a != nil && !n.stillAdmitted(*a, n.record(id).GetIncarnation()) {
		return fmt.Errorf("%w: %s was changed concurrently", ErrBusy, id)
	}
	votes := func(m *pb.Member) { m.Nonvoting = false }
	if a == nil { // a member that is still joining is promoted once it has caught up
		return n.setRole(ctx, id, votes)
	}
	if err := n.setServer(a.id, a.addr, raft.Voter); err != nil {
		return err
	}
	n.log.Info("promoted a member to voter", "id", id)
	return unknownOnceBegun(n.setRole(ctx, id, votes))
}

// admitted returns the current admission of a nonvoter, or nil for a member that votes or is still
// joining.
func (n *Node) admitted(id string) (*admission, error) {
	s, _, err := n.member(id)
	m := n.record(id)
	if err != nil || s.Suffrage == raft.Voter || !isPermanentNonvoter(m) {
		return nil, err
	}
	return &admission{s.ID, s.Address, m.GetIncarnation()}, nil
}

// checkKeepsUp returns a refusal if the member is silent or too slow to catch up.
func (n *Node) checkKeepsUp(ctx context.Context, a admission) error {
	if !n.alive(ctx, a.id) {
		return &Refusal{RefusedUnreachable, fmt.Sprintf("%s does not answer: start it before promoting it", a.id)}
	}
	within, cancel := context.WithTimeout(ctx, n.changeTimeout())
	defer cancel()
	silent, err := n.awaitCatchUp(within, a)
	switch {
	case ctx.Err() != nil:
		return errEndedEarly
	case silent || err != nil:
		return &Refusal{RefusedBehind, fmt.Sprintf("%s is lagging behind the leader: try again once it has caught up", a.id)}
	}
	return nil
}

// setRole applies change to a member's record. The caller must hold the membership lock.
func (n *Node) setRole(ctx context.Context, id string, change func(*pb.Member)) error {
	known := n.record(id)
	if known == nil {
		return fmt.Errorf("%w: %s is still being admitted", ErrBusy, id)
	}
	want := proto.CloneOf(known)
	if change(want); sameRecord(known, want) {
		return nil
	}
	return n.propose(ctx, command.SetMember(want))
}

// PeerHTTPAddrs returns the likely HTTP addresses of the other members. A node that has just
// started has applied nothing since its snapshot, because only a leader can tell it what is
// committed, so it looks up missing addresses in its log, committed or not. This lets a node that
// was removed or has moved find a cluster that sends it nothing. The node's own former address is
// included, because another member may have taken it.
func (n *Node) PeerHTTPAddrs() []string {
	members := n.memberRecords()
	var addrs []string
	for _, s := range n.servers() {
		if addr := members[string(s.ID)].GetHttpAddr(); addr != "" && (s.ID != n.raftID() || addr != n.cfg.HTTPAddr) {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// loggedMembers caches the member records found in the log up to the index last.
type loggedMembers struct {
	mu      sync.Mutex
	last    uint64
	members map[string]*pb.Member
}

// memberRecords returns the member records of the state, supplemented from the log if any are
// missing.
func (n *Node) memberRecords() map[string]*pb.Member {
	known, complete := make(map[string]*pb.Member), true
	for _, s := range n.servers() {
		m := n.record(string(s.ID))
		known[string(s.ID)] = m
		complete = complete && m.GetHttpAddr() != ""
	}
	if !complete {
		maps.Copy(known, n.loggedRecords())
	}
	return known
}

// loggedRecords returns the newest record of each member in the log. The caller must not change them.
func (n *Node) loggedRecords() map[string]*pb.Member {
	l := &n.logged
	l.mu.Lock()
	defer l.mu.Unlock()
	if last, err := n.cfg.Store.LastIndex(); err == nil && last != l.last {
		l.last, l.members = last, n.readMembers(1, last)
	}
	return l.members
}

// readMembers returns the newest record of each member in a range of the log.
func (n *Node) readMembers(from, last uint64) map[string]*pb.Member {
	known := make(map[string]*pb.Member)
	first, err := n.cfg.Store.FirstIndex()
	if err != nil || first == 0 {
		return known
	}
	for i := max(first, from); i <= last; i++ {
		var l raft.Log
		if err := n.cfg.Store.GetLog(i, &l); errors.Is(err, raft.ErrLogNotFound) {
			continue // compacted meanwhile
		} else if err != nil {
			n.log.Debug("looking for members in the log", "index", i, "error", err)
			break
		}
		if l.Type != raft.LogCommand {
			continue
		}
		commands, err := command.Decode(l.Data)
		if err != nil {
			break // the state machine reports the error when it gets there
		}
		for _, c := range commands {
			if m := c.GetSetMember().GetMember(); m.GetHttpAddr() != "" {
				known[m.GetId()] = m
			}
		}
	}
	return known
}
