package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/internal/await"
	"github.com/forkbikash/keyval/core/internal/raftguard"
)

// transferTimeout bounds the hand-over of leadership when a leader closes: a
// transfer can wedge (hashicorp/raft#696), and the others elect one anyway.
const transferTimeout = 2 * time.Second

// HandOver has another voter lead, if this node leads and there is one, and waits within a bound
// until that one does. Meanwhile proposals wait, and then are told who leads.
func (n *Node) HandOver() {
	n.handingOver <- struct{}{}
	defer func() { <-n.handingOver }()
	heir, found := n.heir()
	if n.raft.State() != raft.Leader || !found {
		return
	}
	if err := n.handOverTo(heir); err != nil {
		n.log.Warn("leadership was not handed over", "error", err)
	}
}

// MoveLeadership has another voter lead, by its id; empty is the one with the newest log. It
// returns who does, once that one has been elected. It refuses, with a [*Refusal], whoever cannot
// lead now, or is drained. Other errors are those of [Node.Propose].
func (n *Node) MoveLeadership(ctx context.Context, id string) (leader string, err error) {
	if !n.leads(ctx) {
		return "", n.notLeader(ctx)
	}
	if id == n.cfg.ID && n.mayLead(n.raftID()) {
		return id, nil
	}
	select {
	case n.handingOver <- struct{}{}:
		defer func() { <-n.handingOver }()
	case <-ctx.Done():
		return "", ErrBusy
	}
	if n.raft.State() != raft.Leader { // whoever had it before has handed over
		return n.movedTo(id)
	}
	heir, err := n.heirCalled(id)
	if err != nil {
		return "", err
	}
	if err := n.handOverTo(heir); err != nil {
		return "", fmt.Errorf("%w: %s did not take over in time: %w", ErrNoLeader, heir.ID, err)
	}
	if !n.awaitOther(ctx) {
		return "", ErrNoLeader
	}
	now, _ := n.Leader()
	return now.ID, nil
}

// movedTo says who leads now, if that is what was asked for, or who can do it.
func (n *Node) movedTo(id string) (leader string, err error) {
	now, known := n.Leader()
	switch {
	case !known:
		return "", ErrNoLeader
	case id != "" && id != now.ID:
		return "", &NotLeaderError{Leader: now}
	}
	return now.ID, nil
}

// awaitOther waits until another node leads.
func (n *Node) awaitOther(ctx context.Context) bool {
	for now, known := n.Leader(); !known || now.ID == n.cfg.ID; now, known = n.Leader() {
		if !n.pause(ctx) {
			return false
		}
	}
	return true
}

// pause is between two looks at who leads. It is false when ctx has ended.
func (n *Node) pause(ctx context.Context) bool {
	return await.Sleep(ctx, min(n.cfg.Timing.HeartbeatTimeout/50, 2*time.Millisecond))
}

// heirCalled is the voter of that id, if it answers, or the one with the newest log. None is drained.
func (n *Node) heirCalled(id string) (raft.Server, error) {
	if id == "" {
		heir, found := n.newest(n.mayLead)
		if _, drained := n.heir(); !found && drained {
			return heir, &Refusal{RefusedDrained, "all other voters that answer are drained: have one lead again with keyval members undrain"}
		}
		if !found {
			return heir, &Refusal{RefusedUnreachable, "no other voter answers"}
		}
		return heir, nil
	}
	for _, s := range n.servers() {
		if string(s.ID) != id {
			continue
		}
		switch {
		case s.Suffrage != raft.Voter:
			return s, &Refusal{RefusedQuorum, fmt.Sprintf("%s does not vote, so it cannot lead", id)}
		case !n.mayLead(s.ID):
			return s, &Refusal{RefusedDrained, fmt.Sprintf("%s is drained, and does not lead until keyval members undrain %s", id, id)}
		case time.Since(n.contacts.last(s.ID).sent) >= n.cfg.Timing.HeartbeatTimeout:
			return s, &Refusal{RefusedUnreachable, fmt.Sprintf("%s does not answer", id)}
		}
		return s, nil
	}
	return raft.Server{}, &Refusal{RefusedNotMember, fmt.Sprintf("no member has the id %s: GET /cluster lists them", id)}
}

// handOverTo has heir stand for election, and returns once somebody else leads. What was proposed
// before is answered first, for a leader that steps down no longer learns what became of it.
func (n *Node) handOverTo(heir raft.Server) error {
	defer n.batcher.hold(n.cfg.Timing.HeartbeatTimeout / 2)()
	if err := raftguard.Wait(n.raft.LeadershipTransferToServer(heir.ID, heir.Address).Error, transferTimeout); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), transferTimeout) // also of a node that closes
	defer cancel()
	if !n.awaitOther(ctx) {
		return fmt.Errorf("nobody was elected within %v", transferTimeout)
	}
	return nil
}

// heir is the best voter to lead after this node, if there is one: a drained one only where there is
// no other.
func (n *Node) heir() (best raft.Server, found bool) {
	if best, found = n.newest(n.mayLead); found {
		return best, true
	}
	return n.newest(func(raft.ServerID) bool { return true })
}

// newest is the other voter with the newest log among those that answer and that may, if there is one.
// hashicorp/raft would take the first that had all entries when it last answered
// (pickServer in its raft.go), and it may be dead since.
func (n *Node) newest(may func(raft.ServerID) bool) (best raft.Server, found bool) {
	newest := uint64(0)
	for _, s := range n.servers() {
		last := n.contacts.last(s.ID)
		if s.Suffrage == raft.Voter && s.ID != n.raftID() && last.lastIndex > newest && time.Since(last.sent) < n.cfg.Timing.HeartbeatTimeout && may(s.ID) {
			best, newest = s, last.lastIndex
		}
	}
	return best, newest > 0
}

// SetDrained keeps a member from leading, or lets it again. A drained member votes as before, and
// leads only while nobody else can. If it leads now, another has taken over when SetDrained returns,
// if there is one. An id that is no member's is refused with a *[Refusal]; other errors are those of
// [Node.Propose].
func (n *Node) SetDrained(ctx context.Context, id string, drained bool) error {
	if !n.leads(ctx) {
		return n.notLeader(ctx)
	}
	if err := n.recordDrained(ctx, id, drained); err != nil {
		return err
	}
	if drained && id == n.cfg.ID {
		_, _ = n.MoveLeadership(ctx, "") // leaveToOthers goes on trying
	}
	return nil
}

func (n *Node) recordDrained(ctx context.Context, id string, drained bool) error {
	if err := n.lockAsLeader(ctx); err != nil {
		return err
	}
	defer n.unlockMembership()
	if _, _, err := n.member(id); err != nil {
		return err
	}
	return n.setRole(ctx, id, func(m *pb.Member) { m.Drained = drained })
}

// mayLead says whether a member is one that is to lead.
func (n *Node) mayLead(id raft.ServerID) bool { return !standsBack(n.record(string(id))) }

// standsBack says whether others are to lead rather than m.
func standsBack(m *pb.Member) bool { return m.GetDrained() || m.GetNonvoting() }

// openedLog is what a node's log had when it was opened.
type openedLog struct {
	last    uint64
	once    sync.Once
	members map[string]*pb.Member // the newest records that were not applied at first
}

// yields says whether this node is to leave it to others to lead, and there are such. Until it has
// applied what it had when it was opened, which takes a leader, its log knows better than its state.
func (n *Node) yields() bool {
	log := &n.atOpening
	if applied, _ := n.state().Index(); applied < log.last {
		log.once.Do(func() { log.members = n.readMembers(applied+1, log.last) })
	} else {
		log = &openedLog{}
	}
	back, others := false, false
	for _, s := range n.servers() {
		if s.Suffrage != raft.Voter {
			continue
		}
		m := log.members[string(s.ID)]
		if m == nil {
			m = n.record(string(s.ID))
		}
		if s.ID == n.raftID() {
			back = standsBack(m)
		} else {
			others = others || !standsBack(m)
		}
	}
	return back && others
}

// longestPause is how long a leader that is not to lead waits at most, until it tries again to hand
// over: writes wait meanwhile.
const longestPause = 10 * time.Second

// leaveToOthers hands over leadership where others are to lead, as soon as one can, until ctx ends
// with this node's leadership.
func (n *Node) leaveToOthers(ctx context.Context) {
	soon := n.cfg.Timing.HeartbeatTimeout / 10
	pause, failed := time.Duration(0), soon
	for await.Sleep(ctx, pause) {
		if n.mayLead(n.raftID()) {
			pause = reconcileInterval
			continue
		}
		pause = soon
		to, err := n.MoveLeadership(ctx, "")
		switch {
		case err == nil:
			n.log.Info("handed over leadership, since this node is not to lead", "to", to)
		case !errors.As(err, new(*Refusal)): // else nobody can lead yet
			failed = min(2*failed, longestPause)
			pause = failed
		}
	}
}
