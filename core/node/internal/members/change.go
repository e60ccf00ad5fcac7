package members

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/internal/outcome"
	"github.com/forkbikash/keyval/core/tick"
)

// Remove permanently removes a member from the cluster; its data directory cannot rejoin. Unless
// force is set, it returns a *[Refusal] if too few live voters would remain to commit. The only
// voter is never removed. Other errors are those of [Log.Propose].
func (mg *Manager) Remove(ctx context.Context, id string, force bool) error {
	return mg.remove(ctx, id, force, func() error { return nil })
}

// remove is Remove with a precondition, which it checks under the membership lock.
func (mg *Manager) remove(ctx context.Context, id string, force bool, precondition func() error) error {
	if err := mg.lockEstablished(ctx); err != nil {
		return err
	}
	defer mg.unlock()
	if err := precondition(); err != nil {
		return err
	}
	return mg.removeLocked(ctx, id, force)
}

// removeLocked is Remove for a caller that holds the membership lock.
func (mg *Manager) removeLocked(ctx context.Context, id string, force bool) error {
	found, voters, err := mg.member(id)
	if err != nil {
		if m := mg.predecessor(id, nil); m != nil { // only its role is left
			return mg.raft.Propose(ctx, command.WithdrawMember(m.GetEtcdId()))
		}
		return err
	}
	if found.Suffrage == raft.Voter {
		if len(voters) == 0 {
			return refuse(api.RefusedLastVoter, "%s is the only voter: without it there is no cluster", id)
		}
		if !force {
			if err := mg.checkQuorum(ctx, id, voters, "remove or restart the dead voters first, or force the removal"); err != nil {
				return err
			}
		}
	}
	if ctx.Err() != nil { // the liveness checks may have been cut short
		return errEndedEarly
	}
	withdrawn, err := mg.withdraw(ctx, id)
	if err != nil {
		return err
	}
	mg.joins.cancel(found.ID)
	incarnation := mg.record(id).GetIncarnation()
	mg.log.Info("removing a member", "id", id, "address", found.Address, "forced", force)
	if err := mg.drop(ctx, found, incarnation, true); err != nil {
		return unknownIf(withdrawn, err)
	}
	if id == mg.cfg.ID {
		mg.cfg.OnRemoved()
	}
	return nil
}

// member returns the server with the given id, and the other voters.
func (mg *Manager) member(id string) (found raft.Server, others []raft.ServerID, err error) {
	for _, s := range mg.servers() {
		if string(s.ID) == id {
			found = s
		} else if s.Suffrage == raft.Voter {
			others = append(others, s.ID)
		}
	}
	if found.ID == "" {
		return found, nil, refuse(api.RefusedNotMember, "no member has the id %s: GET /cluster lists them", id)
	}
	return found, others, nil
}

// checkQuorum returns a refusal, ending with help, if too few of voters respond to form a quorum. It also
// refuses if that quorum needs a member that is behind, for which all writes would wait. If ctx has
// ended, nil proves nothing.
func (mg *Manager) checkQuorum(ctx context.Context, id string, voters []raft.ServerID, help string) error {
	var mu sync.Mutex
	var alive []raft.ServerID
	var asking sync.WaitGroup
	for _, v := range voters {
		asking.Go(func() {
			if mg.alive(ctx, v) {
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
		return refuse(api.RefusedQuorum, "without %s the cluster would have %d voters, needs %d of them and only %d answer (%s): %s",
			id, len(voters), need, len(alive), names(alive), help)
	}
	if behind := mg.awaitStored(ctx, alive, need); behind != nil && ctx.Err() == nil {
		return refuse(api.RefusedQuorum, "without %s the quorum needs %s to catch up first: keyval doctor shows the progress", id, names(behind))
	}
	return nil
}

// awaitStored waits briefly until need of the voters have stored all that is committed now. If too few
// do, it returns the others.
func (mg *Manager) awaitStored(ctx context.Context, voters []raft.ServerID, need int) (behind []raft.ServerID) {
	timeout := mg.cfg.HeartbeatTimeout
	ctx, cancel := context.WithTimeout(ctx, 2*max(timeout, time.Second))
	defer cancel()
	behind = slices.Clone(voters)
	for commit := mg.raft.CommitIndex(); ; {
		behind = slices.DeleteFunc(behind, func(v raft.ServerID) bool { return v == mg.raftID() || mg.peerState(v).LastIndex >= commit })
		if len(voters)-len(behind) >= need {
			return nil
		}
		if !tick.Sleep(ctx, timeout/50) {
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
// leadership, and returns the error of [Leadership.Resign]. Other errors are those of
// [Log.Propose].
func (mg *Manager) SetVoting(ctx context.Context, id string, votes bool) error {
	if err := mg.leader.Await(ctx); err != nil {
		return err
	}
	if votes {
		return mg.promoteToVoter(ctx, id)
	}
	if id == mg.cfg.ID {
		if _, err := mg.checkDemotion(ctx, id); err != nil {
			return err
		}
		return mg.leader.Resign(ctx) // the next leader demotes it
	}
	if err := mg.lockAsLeader(ctx); err != nil {
		return err
	}
	defer mg.unlock()
	s, err := mg.checkDemotion(ctx, id)
	if err != nil {
		return err
	}
	if err := mg.setRole(ctx, id, func(m *pb.Member) { m.Nonvoting = true }); err != nil || s.Suffrage != raft.Voter {
		return err
	}
	mg.log.Info("demoted a member to nonvoter", "id", id)
	return unknownOnceBegun(mg.raft.Reconfigure(raft.DemoteVoter, s.ID, ""))
}

// checkDemotion returns the member, or an error if the cluster needs its vote.
func (mg *Manager) checkDemotion(ctx context.Context, id string) (raft.Server, error) {
	s, others, err := mg.member(id)
	switch {
	case err != nil:
		return s, err
	case s.Suffrage != raft.Voter:
		return s, nil
	case len(others) == 0:
		return s, refuse(api.RefusedLastVoter, "%s is the only voter: without its vote nothing could be written", id)
	}
	if err := mg.checkQuorum(ctx, id, others, "restart or remove the dead voters first"); err != nil {
		return s, err
	}
	if ctx.Err() != nil { // the liveness checks may have been cut short
		return s, errEndedEarly
	}
	return s, nil
}

// finishDemotion completes a demotion that a failed leader started. The caller must hold the
// membership lock.
func (mg *Manager) finishDemotion(ctx context.Context, s raft.Server) {
	if s.ID == mg.raftID() {
		return // the node must transfer leadership first
	}
	_, err := mg.checkDemotion(ctx, string(s.ID))
	if err == nil {
		err = mg.raft.Reconfigure(raft.DemoteVoter, s.ID, "")
	}
	if err != nil && ctx.Err() == nil {
		mg.log.Debug("failed to finish demoting a member", "id", s.ID, "error", err)
	}
}

// promoteToVoter promotes a nonvoter that keeps up.
func (mg *Manager) promoteToVoter(ctx context.Context, id string) error {
	a, err := mg.admitted(id)
	if err != nil {
		return err
	}
	if a != nil {
		if err := mg.checkKeepsUp(ctx, *a); err != nil {
			return err
		}
	}
	if err := mg.lockAsLeader(ctx); err != nil {
		return err
	}
	defer mg.unlock()
	if a != nil && !mg.stillAdmitted(*a, mg.record(id).GetIncarnation()) {
		return fmt.Errorf("%w: %s was changed concurrently", outcome.ErrBusy, id)
	}
	votes := func(m *pb.Member) { m.Nonvoting = false }
	if a == nil { // a member that is still joining is promoted once it has caught up
		return mg.setRole(ctx, id, votes)
	}
	if err := mg.setServer(a.id, a.addr, raft.Voter); err != nil {
		return err
	}
	mg.log.Info("promoted a member to voter", "id", id)
	return unknownOnceBegun(mg.setRole(ctx, id, votes))
}

// admitted returns the current admission of a nonvoter, or nil for a member that votes or is still
// joining.
func (mg *Manager) admitted(id string) (*admission, error) {
	s, _, err := mg.member(id)
	m := mg.record(id)
	if err != nil || s.Suffrage == raft.Voter || !IsPermanentNonvoter(m) {
		return nil, err
	}
	return &admission{s.ID, s.Address, m.GetIncarnation()}, nil
}

// checkKeepsUp returns a refusal if the member is silent or too slow to catch up.
func (mg *Manager) checkKeepsUp(ctx context.Context, a admission) error {
	if !mg.alive(ctx, a.id) {
		return refuse(api.RefusedUnreachable, "%s does not answer: start it before promoting it", a.id)
	}
	within, cancel := context.WithTimeout(ctx, mg.cfg.ChangeTimeout)
	defer cancel()
	silent, err := mg.awaitCatchUp(within, a)
	switch {
	case ctx.Err() != nil:
		return errEndedEarly
	case silent || err != nil:
		return refuse(api.RefusedBehind, "%s is lagging behind the leader: try again once it has caught up", a.id)
	}
	return nil
}

// setRole applies change to a member's record. The caller must hold the membership lock.
func (mg *Manager) setRole(ctx context.Context, id string, change func(*pb.Member)) error {
	known := mg.record(id)
	if known == nil {
		return fmt.Errorf("%w: %s is still being admitted", outcome.ErrBusy, id)
	}
	want := proto.CloneOf(known)
	if change(want); sameRecord(known, want) {
		return nil
	}
	return mg.raft.Propose(ctx, command.SetMember(want))
}

// SetDrained records whether a member is drained.
func (mg *Manager) SetDrained(ctx context.Context, id string, drained bool) error {
	if err := mg.lockAsLeader(ctx); err != nil {
		return err
	}
	defer mg.unlock()
	if _, _, err := mg.member(id); err != nil {
		return err
	}
	return mg.setRole(ctx, id, func(m *pb.Member) { m.Drained = drained })
}

// BindKey records the key pair of a member. The error is a *[Refusal] if the incarnation is not a
// member, or else an error of [Log.Propose].
func (mg *Manager) BindKey(ctx context.Context, id string, incarnation uint64, key *pb.MemberKey) error {
	if err := mg.lockAsLeader(ctx); err != nil {
		return err
	}
	defer mg.unlock()
	m := mg.record(id)
	if m == nil || m.GetIncarnation() != incarnation {
		return refuse(api.RefusedNotMember, "incarnation %x of node %s is not a member", incarnation, id)
	}
	if proto.Equal(m.GetKey(), key) {
		return nil
	}
	m.Key = key
	return mg.raft.Propose(ctx, command.SetMember(m))
}

// errReturned means that a silent member has responded.
var errReturned = errors.New("the member is responding again")

// RemoveSilent removes a member that has been silent for as long as the settings allow, if enough
// other members respond. It first waits for the member once more, because this process may have
// been paused and have heard from no member at all.
func (mg *Manager) RemoveSilent(ctx context.Context, id string, since time.Time, limit time.Duration) {
	const heartbeats = 3
	for range heartbeats {
		if mg.alive(ctx, raft.ServerID(id)) {
			return
		}
	}
	err := mg.remove(ctx, id, false, func() error {
		if mg.peerState(raft.ServerID(id)).Sent.After(since) {
			return errReturned
		}
		return nil
	})
	silent := time.Since(since).Round(time.Second)
	if err != nil {
		mg.log.Debug("a silent member was not removed", "member", id, "silent", silent, "error", err)
		return
	}
	mg.log.Warn("removed a member that was silent for longer than the settings allow", "member", id, "silent", silent, "remove_silent_after", limit)
	if mg.cfg.OnRemoveSilent != nil {
		mg.cfg.OnRemoveSilent(id, silent)
	}
}
