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

// record is r as the cluster records it.
func (r JoinRequest) record(joining bool) *pb.Member {
	return &pb.Member{
		Id: r.ID, RaftAddr: r.RaftAddr, HttpAddr: r.HTTPAddr, Incarnation: r.Incarnation,
		LogStore: r.LogStore, Transport: r.Transport, CommandVersion: r.CommandVersion, Joining: joining,
		EncryptionChange: r.EncryptionChange,
	}
}

// record is what the cluster knows of the member id; nil when it knows nothing.
func (n *Node) record(id string) *pb.Member {
	if m, ok := n.state().Member(id); ok {
		return m
	}
	return nil
}

// withRole is m with what the cluster decides about a member, and not the member itself.
func withRole(m, of *pb.Member) *pb.Member {
	m.Nonvoting, m.Drained, m.Key = of.GetNonvoting(), of.GetDrained(), of.GetKey()
	return m
}

// settled is m once it has caught up.
func settled(m *pb.Member) *pb.Member {
	c := proto.CloneOf(m)
	c.Joining = false
	return c
}

// sameRecord says whether a and b tell the same of a member.
func sameRecord(a, b *pb.Member) bool { return a != nil && b != nil && proto.Equal(a, b) }

// merged is what the cluster should record when the member recorded as old asks
// as r: what r does not tell stays as it was.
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
	if m.GetIncarnation() == 0 { // somebody else asks
		m.Incarnation, m.EncryptionChange = old.GetIncarnation(), old.GetEncryptionChange()
	}
	return m
}

// first is what the cluster should record of a node that joins as r. One that lost its
// directory stays what before says that it was.
func (r JoinRequest) first(before *pb.Member) *pb.Member {
	m := withRole(r.record(true), before)
	m.Key = nil // it belongs to the old directory
	if before == nil || before.GetJoining() {
		m.Nonvoting = r.Nonvoter
	}
	return m
}

// stays says whether m is a nonvoter that has caught up, and that nobody promotes.
func stays(m *pb.Member) bool { return m.GetNonvoting() && !m.GetJoining() }

// loopback says whether addr is host:port with a host that only this machine
// reaches. Addresses in another form belong to other transports: unknown.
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

// Remove takes a member out of the cluster for good: its data directory cannot
// come back. It refuses, with a *[Refusal], what would leave too few living
// voters to commit anything, unless forced; the only voter is never removed.
// Other errors are those of [Node.Propose].
func (n *Node) Remove(ctx context.Context, id string, force bool) error {
	return n.remove(ctx, id, force, func() error { return nil })
}

// remove is Remove, unless there is a reason against it once no other change is under way.
func (n *Node) remove(ctx context.Context, id string, force bool, against func() error) error {
	if !n.leads(ctx) {
		return n.notLeader(ctx)
	}
	if err := n.lockAsLeader(ctx); err != nil {
		return err
	}
	defer n.unlockMembership()
	if err := against(); err != nil {
		return err
	}
	found, voters, err := n.member(id)
	if err != nil {
		return err
	}
	if found.Suffrage == raft.Voter {
		if len(voters) == 0 {
			return &Refusal{RefusedLastVoter, fmt.Sprintf("%s is the only voter: without it there is no cluster", id)}
		}
		if !force {
			if err := n.keepsQuorum(ctx, id, voters, "remove or restart the dead ones first, or force it"); err != nil {
				return err
			}
		}
	}
	if ctx.Err() != nil { // and so nobody was waited for who might be dead
		return errEndedEarly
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

// member is the server that has an id, and the voters beside it.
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

// keepsQuorum refuses what would leave these voters if too few of them answer now, and says what
// helps.
func (n *Node) keepsQuorum(ctx context.Context, id string, voters []raft.ServerID, help string) error {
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
	if need := len(voters)/2 + 1; len(alive) < need {
		slices.Sort(alive)
		return &Refusal{RefusedQuorum, fmt.Sprintf("without %s the cluster would have %d voters, needs %d of them and only %d answer (%s): %s",
			id, len(voters), need, len(alive), names(alive), help)}
	}
	return nil
}

func names(ids []raft.ServerID) string {
	all := make([]string, len(ids))
	for i, id := range ids {
		all[i] = string(id)
	}
	return strings.Join(all, ", ")
}

// Whether a member votes is in its record and in Raft's configuration. If a leader fails between the
// two changes, the next one does as the record says.

// SetVoting makes a member a voter, or has it vote no more: it then receives the log and serves
// reads as before. It refuses, with a *[Refusal], to leave too few living voters to commit anything,
// and to promote a member that does not keep up. A leader that is to lose its vote first has another
// lead, and returns a *[NotLeaderError] that says who. Other errors are those of [Node.Propose].
func (n *Node) SetVoting(ctx context.Context, id string, votes bool) error {
	if !n.leads(ctx) {
		return n.notLeader(ctx)
	}
	if votes {
		return n.giveVote(ctx, id)
	}
	if err := n.known(command.SetMember(&pb.Member{Id: id, Nonvoting: true})); err != nil {
		return err // without asking first who answers
	}
	if id == n.cfg.ID {
		return n.resign(ctx)
	}
	if err := n.lockAsLeader(ctx); err != nil {
		return err
	}
	defer n.unlockMembership()
	s, err := n.mayLoseVote(ctx, id)
	if err != nil {
		return err
	}
	if err := n.setRole(ctx, id, func(m *pb.Member) { m.Nonvoting = true }); err != nil || s.Suffrage != raft.Voter {
		return err
	}
	n.log.Info("a member does not vote any more", "id", id)
	return unknownOnceBegun(n.change(n.raft.DemoteVoter(s.ID, 0, n.changeTimeout())))
}

// resign has another voter lead, who takes this node's vote.
func (n *Node) resign(ctx context.Context) error {
	if _, err := n.mayLoseVote(ctx, n.cfg.ID); err != nil {
		return err
	}
	n.HandOver()
	if n.raft.State() == raft.Leader {
		return fmt.Errorf("%w: no other member has taken over in time", ErrBusy)
	}
	n.awaitOther(ctx)
	return n.notLeader(ctx)
}

// mayLoseVote returns the member, or why the others cannot do without its vote.
func (n *Node) mayLoseVote(ctx context.Context, id string) (raft.Server, error) {
	s, others, err := n.member(id)
	switch {
	case err != nil:
		return s, err
	case s.Suffrage != raft.Voter:
		return s, nil
	case len(others) == 0:
		return s, &Refusal{RefusedLastVoter, fmt.Sprintf("%s is the only voter: without its vote nothing could be written", id)}
	}
	if err := n.keepsQuorum(ctx, id, others, "restart or remove the dead ones first"); err != nil {
		return s, err
	}
	if ctx.Err() != nil { // and so nobody was waited for who might be dead
		return s, errEndedEarly
	}
	return s, nil
}

// takeVote goes on where a leader had failed. Membership is locked.
func (n *Node) takeVote(ctx context.Context, s raft.Server) {
	if s.ID == n.raftID() {
		return // leaveToOthers comes first
	}
	_, err := n.mayLoseVote(ctx, string(s.ID))
	if err == nil {
		err = n.change(n.raft.DemoteVoter(s.ID, 0, n.changeTimeout()))
	}
	if err != nil && ctx.Err() == nil {
		n.log.Debug("a member that is not to vote does so still", "id", s.ID, "error", err)
	}
}

// giveVote promotes a nonvoter that keeps up.
func (n *Node) giveVote(ctx context.Context, id string) error {
	a, err := n.admitted(id)
	if err != nil {
		return err
	}
	if a != nil {
		if err := n.keepsUp(ctx, *a); err != nil {
			return err
		}
	}
	if err := n.lockAsLeader(ctx); err != nil {
		return err
	}
	defer n.unlockMembership()
	if a != nil && !n.holds(*a, n.record(id).GetIncarnation()) {
		return fmt.Errorf("%w: %s has changed meanwhile", ErrBusy, id)
	}
	votes := func(m *pb.Member) { m.Nonvoting = false }
	if a == nil { // one that still joins votes in the end
		return n.setRole(ctx, id, votes)
	}
	if err := n.change(n.raft.AddVoter(a.id, a.addr, 0, n.changeTimeout())); err != nil {
		return err
	}
	n.log.Info("a member votes now", "id", id)
	return unknownOnceBegun(n.setRole(ctx, id, votes))
}

// admitted is a nonvoter as it is now; nil for a member that votes, or still joins.
func (n *Node) admitted(id string) (*admission, error) {
	s, _, err := n.member(id)
	m := n.record(id)
	if err != nil || s.Suffrage == raft.Voter || !stays(m) {
		return nil, err
	}
	return &admission{s.ID, s.Address, m.GetIncarnation()}, nil
}

// keepsUp refuses a member that is silent, or too slow to be waited for.
func (n *Node) keepsUp(ctx context.Context, a admission) error {
	if !n.alive(ctx, a.id) {
		return &Refusal{RefusedUnreachable, fmt.Sprintf("%s does not answer: start it before it is to vote", a.id)}
	}
	within, cancel := context.WithTimeout(ctx, n.changeTimeout())
	defer cancel()
	silent, err := n.awaitCatchUp(within, a)
	switch {
	case ctx.Err() != nil:
		return errEndedEarly
	case silent || err != nil:
		return &Refusal{RefusedBehind, fmt.Sprintf("%s does not keep up with the leader: ask again once it has caught up", a.id)}
	}
	return nil
}

// setRole records what the cluster decides about a member. Membership is locked.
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

// longSilence is how long a member may be silent before somebody should look after it. A node
// that is restarted takes less.
const longSilence = time.Minute

// Silent is a member that the leader has not heard from for long.
type Silent struct {
	ID string
	// Since is when the leader last heard from it, or when it began to lead or the member came,
	// if that was later.
	Since time.Time
	// RemovedAfter is after how much silence the leader removes it; 0 if it does not.
	RemovedAfter time.Duration
}

// Silent are the members that nobody has heard from for a minute or more. Only the leader knows.
func (n *Node) Silent() (all []Silent) {
	if now := n.silent.Load(); now != nil {
		for _, m := range *now {
			if time.Since(m.Since) >= longSilence {
				all = append(all, m)
			}
		}
	}
	return all
}

// watchSilence names members that are silent for long, and removes them where the cluster's
// settings say so, until ctx ends with this node's leadership.
func (n *Node) watchSilence(ctx context.Context) {
	defer n.silent.Store(nil)
	w := silenceWatch{node: n, met: map[member]time.Time{}, told: map[member]bool{}}
	for {
		after := time.Duration(n.state().Settings().GetRemoveSilentAfterSeconds()) * time.Second //nolint:gosec // at most 2^30
		all := w.look(after)
		n.silent.Store(&all)
		for _, m := range all {
			if after > 0 && time.Since(m.Since) >= after {
				n.removeSilent(ctx, m)
			}
		}
		if !await.Sleep(ctx, reconcileInterval) {
			return
		}
	}
}

// member is one data directory of an id.
type member struct {
	id          raft.ServerID
	incarnation uint64
}

// silenceWatch is what one leadership knows of the others' silence.
type silenceWatch struct {
	node *Node
	met  map[member]time.Time // first seen as a member
	told map[member]bool      // somebody was, of its silence
}

// look returns since when each of the other members is silent, and logs once of each that has been
// so for long.
func (w silenceWatch) look(removedAfter time.Duration) (all []Silent) {
	n := w.node
	for _, s := range n.servers() {
		if s.ID == n.raftID() {
			continue
		}
		recorded := n.record(string(s.ID))
		if recorded.GetJoining() { // promote looks after it
			continue
		}
		m := member{s.ID, recorded.GetIncarnation()}
		if w.met[m].IsZero() {
			w.met[m] = time.Now()
		}
		silent := Silent{string(s.ID), later(w.met[m], n.contacts.last(s.ID).sent), removedAfter}
		all = append(all, silent)
		switch quiet := time.Since(silent.Since); {
		case quiet < longSilence:
			w.told[m] = false
		case !w.told[m]:
			w.told[m] = true
			n.log.Warn("a member has been silent for long: start it again, or remove it if it is gone for good",
				"member", silent.ID, "raft_addr", string(s.Address), "silent", quiet.Round(time.Second))
		}
	}
	return all
}

// errReturned is of a member that is not silent any more.
var errReturned = errors.New("the member answers again")

// removeSilent removes a member that has been silent for as long as the settings allow, if enough of
// the others answer. This process may have been stopped meanwhile, and have heard from nobody: so the
// member is waited for once more.
func (n *Node) removeSilent(ctx context.Context, m Silent) {
	const heartbeats = 3
	for range heartbeats {
		if n.alive(ctx, raft.ServerID(m.ID)) {
			return
		}
	}
	err := n.remove(ctx, m.ID, false, func() error {
		if n.contacts.last(raft.ServerID(m.ID)).sent.After(m.Since) {
			return errReturned
		}
		return nil
	})
	silent := time.Since(m.Since).Round(time.Second)
	if err != nil {
		n.log.Debug("a silent member was not removed", "member", m.ID, "silent", silent, "error", err)
		return
	}
	n.log.Warn("removed a member that was silent for longer than the settings allow", "member", m.ID, "silent", silent, "remove_silent_after", m.RemovedAfter)
	if n.cfg.OnRemoveSilent != nil {
		n.cfg.OnRemoveSilent(m.ID, silent)
	}
}

// PeerHTTPAddrs lists where the other members may answer HTTP. A node that just
// started has applied nothing after its snapshot, since only a leader tells what
// is committed; what it does not know yet it looks up in its log, committed or
// not. So it can find a cluster that sends it nothing, because it was removed or
// has moved.
func (n *Node) PeerHTTPAddrs() []string {
	members := n.lookUp()
	var addrs []string
	for _, s := range n.servers() {
		if addr := members[string(s.ID)].GetHttpAddr(); s.ID != n.raftID() && addr != "" {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// looked is what the log tells of the members, up to its entry last.
type looked struct {
	mu      sync.Mutex
	last    uint64
	members map[string]*pb.Member
}

// lookUp returns what is recorded of the members, and where the state does not know them
// all, also what the log has.
func (n *Node) lookUp() map[string]*pb.Member {
	known, complete := make(map[string]*pb.Member), true
	for _, s := range n.servers() {
		m := n.record(string(s.ID))
		known[string(s.ID)] = m
		complete = complete && m.GetHttpAddr() != ""
	}
	if complete {
		return known
	}
	l := &n.looked
	l.mu.Lock()
	defer l.mu.Unlock()
	if last, err := n.cfg.Store.LastIndex(); err == nil && last != l.last {
		l.last, l.members = last, n.readMembers(1, last)
	}
	maps.Copy(known, l.members)
	return known
}

// readMembers returns for each member in a part of the log the newest record there.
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
			break // the state machine says so when it comes to it
		}
		for _, c := range commands {
			if m := c.GetSetMember().GetMember(); m.GetHttpAddr() != "" {
				known[m.GetId()] = m
			}
		}
	}
	return known
}
