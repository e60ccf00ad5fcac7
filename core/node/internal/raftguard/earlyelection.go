package raftguard

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/rule"
	"github.com/forkbikash/keyval/core/tick"
)

// An early election replaces a leader that a majority suspects (deadleader.go), without waiting for the
// heartbeat timeout:
//
//  1. Each voter that suspects the leader polls the others. A poll is a pre-vote for term 0, which Raft
//     would reject.
//  2. A voter agrees if it suspects the leader too, and has granted it no lease (grantedlease.go). If it has
//     a newer log, or the same log and a lower id, it claims precedence instead, so votes are not split.
//  3. The voter with a majority and no such competitor campaigns. Only TimeoutNow makes Raft do that at once.
//  4. After a TimeoutNow, Raft marks its requests as part of a leadership transfer, for which voters abandon
//     their leader. The candidate removes that mark, and each voter that agrees adds it for itself.
//
// The election itself is Raft's. If any step fails, the timeouts apply as usual.
//
// This file can be deleted when Raft lets a follower forget its leader.

// A verdict is a voter's answer to a poll.
type verdict int

const (
	pending verdict = iota
	unreachable
	disagrees
	agrees
	precedes
)

type pollAnswer struct {
	voter   raft.ServerID
	verdict verdict
	took    time.Duration
}

// seekElection returns when a suspicion is over: ctx has ended, the leader is back or replaced, or a majority
// is out of reach. The fault is then not the leader's, and when the network returns, the voters must not
// agree just before they hear from it.
func (r *Raft) seekElection(ctx context.Context, about doubt) {
	voters := slices.DeleteFunc(slices.Clone(r.servers()), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	needed, grace := len(voters)/2, r.detector.grace // besides this node
	verdicts, answers := make(map[raft.ServerID]verdict), make(chan pollAnswer)
	for _, s := range voters {
		if s.ID != about.leader && s.ID != r.config.Raft.LocalID && r.isElector() {
			verdicts[s.ID] = pending
			go r.poll(ctx, s, about.term, answers) // ends with the transport
		}
	}
	count := func(want verdict) (n int) {
		for _, v := range verdicts {
			if v == want {
				n++
			}
		}
		return n
	}
	var competitorsHeard time.Time // when a voter that has not answered is no longer awaited
	for r.suspects(about.term) {
		select {
		case a := <-answers:
			if verdicts[a.voter] == pending {
				competitorsHeard = time.Now().Add(grace + a.took)
			}
			verdicts[a.voter] = a.verdict
		case <-time.After(grace / 2):
		case <-ctx.Done():
			return
		}
		if len(verdicts)-count(unreachable) < needed && !rule.Off(rule.OwnFault) {
			if r.isElector() && !r.detector.hasResigned(about.term) { // or the polls have left out someone in reach
				r.detector.setCutOff(about)
			}
			return
		}
		majority := count(agrees) >= needed || rule.Off(rule.EarlyMajority)
		best := count(precedes) == 0 && (count(pending) == 0 || time.Now().After(competitorsHeard))
		if majority && best && ctx.Err() == nil && r.isElector() && !r.config.Yields() && r.campaignEarly(about) {
			return
		}
	}
}

// isElector reports whether this node takes part in early elections.
func (r *Raft) isElector() bool {
	self := func(s raft.Server) bool { return s.ID == r.config.Raft.LocalID && s.Suffrage == raft.Voter }
	return r.config.Probe != nil && r.mayVote() && slices.ContainsFunc(r.servers(), self)
}

// poll keeps asking a voter whether this node should replace the leader of term, until ctx ends.
func (r *Raft) poll(ctx context.Context, voter raft.Server, term uint64, answers chan<- pollAnswer) {
	transport, ok := r.Transport.(raft.WithPreVote)
	lastIndex, lastTerm, known := r.lastEntry()
	if !ok || !known {
		return
	}
	if r.config.Yields() { // it only needs to know who is in reach
		lastIndex, lastTerm = 0, 0
	}
	for pause := r.detector.grace / 16; ctx.Err() == nil; pause = min(2*pause, r.detector.grace) {
		var resp raft.RequestPreVoteResponse
		began := time.Now()
		err := transport.RequestPreVote(voter.ID, voter.Address, &raft.RequestPreVoteRequest{RPCHeader: r.Header(), LastLogIndex: lastIndex, LastLogTerm: lastTerm}, &resp)
		a := pollAnswer{voter.ID, disagrees, time.Since(began)}
		switch {
		case err != nil:
			a.verdict = unreachable
		case resp.Term > term || string(resp.Addr) == precedenceMark:
			a.verdict = precedes
		case resp.Term == term && resp.Granted:
			a.verdict = agrees
			r.ballot.noteSupport(voter.ID)
		}
		select {
		case answers <- a:
			tick.Sleep(ctx, pause)
		case <-ctx.Done():
		}
	}
}

// answerPoll returns this node's verdict. An agreement holds for a while even if the leader returns: the
// candidate may have begun a new term, which deposes that leader in any case.
func (r *Raft) answerPoll(poll *raft.RequestPreVoteRequest) *raft.RequestPreVoteResponse {
	resp := &raft.RequestPreVoteResponse{RPCHeader: r.Header(), Term: r.CurrentTerm()}
	if poll.LastLogIndex == 0 && r.State() != raft.Leader {
		resp.Addr = []byte(followerMark)
		return resp
	}
	order, ok := r.compareLog(poll)
	if !ok || !r.isElector() {
		return resp
	}
	if cmp.Or(order, bytes.Compare(resp.ID, poll.ID)) < 0 && !r.config.Yields() {
		resp.Addr = []byte(precedenceMark)
		return resp
	}
	p, suspects := &r.promises, r.suspects(resp.Term)
	p.mu.Lock()
	defer p.mu.Unlock()
	if resp.Granted = order >= 0 && suspects && r.mayReplace(resp.Term); resp.Granted {
		p.agreedTerm, p.agreedUntil = resp.Term, time.Now().Add(r.config.Raft.HeartbeatTimeout)
	}
	return resp
}

// campaignEarly starts an election, unless a promise forbids that.
func (r *Raft) campaignEarly(about doubt) bool {
	p, suspects := &r.promises, r.suspects(about.term)
	p.mu.Lock()
	may := suspects && p.voting == 0 && r.mayReplace(about.term)
	if may {
		p.voting++
		p.uninvitedTo = math.MaxUint64
	}
	p.mu.Unlock()
	if !may {
		return false
	}
	defer p.endVote()
	r.config.Logger.Info("starting an early election: a majority cannot reach the leader", "leader", string(about.leader), "silent", time.Since(about.contact).Round(time.Millisecond))
	answer := make(chan raft.RPCResponse, 1)
	r.guard.Enqueue(raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: r.Header()}, RespChan: answer})
	select {
	case <-answer: // Raft is no longer a follower
	case <-r.stopped:
	}
	return true
}

func (p *promises) endVote() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.voting--
}

// noteInvitation is called when another node's TimeoutNow arrives. If this node is a follower again, its
// early campaign is over.
func (r *Raft) noteInvitation() {
	p := &r.promises
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.voting == 0 && r.State() == raft.Follower {
		p.uninvitedTo = min(p.uninvitedTo, r.CurrentTerm())
	}
}

// withoutPrivilege returns this node's request for a vote, marked as a transfer only if a leader asked for one.
func (r *Raft) withoutPrivilege(request *raft.RequestVoteRequest) *raft.RequestVoteRequest {
	p, c := &r.promises, *request
	p.mu.Lock()
	defer p.mu.Unlock()
	c.LeadershipTransfer = c.LeadershipTransfer && c.Term > p.uninvitedTo
	return &c
}

// voteEarly makes Raft consider a request for a vote although it has a leader, if this node suspects that
// leader or has agreed to replace it. The caller must call done once Raft has answered.
func (r *Raft) voteEarly(request *raft.RequestVoteRequest) (_ *raft.RequestVoteRequest, done func()) {
	p, term := &r.promises, r.CurrentTerm()
	suspects := r.suspects(term)
	p.mu.Lock()
	defer p.mu.Unlock()
	if request.Term <= term || !suspects && !p.agreed(term) || !r.mayReplace(term) {
		return request, func() {}
	}
	p.voting++
	c := *request
	c.LeadershipTransfer = true
	return &c, p.endVote
}
