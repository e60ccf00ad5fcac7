package raftguard

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/rule"
	"github.com/forkbikash/keyval/core/tick"
)

// An election takes three writes on the candidate and three on each voter, one after the other
// (electSelf and requestVote in hashicorp/raft's raft.go), and Raft's timers run meanwhile. With 300 ms per
// sync, candidates give up before their votes arrive, and voters campaign against the candidate that they
// are about to elect. So the time that votes take does not count as silence:
//
//   - A node is busy while it saves a term or a vote, and for as long afterwards as the others need on such
//     a disk. It then neither asks for pre-votes nor grants them. A leader ends that.
//   - A candidate's timer is suspended while it is busy, or awaits the vote of a supporter.
//   - A candidate whose writes are slow announces its term. The voters save it in parallel, which makes them
//     busy if their disks are slow too. Voters with fast disks remain free to elect one of their own.
//
// An announcement is a request for a vote that claims an empty log. Raft adopts its term only where it would
// adopt that of the real request, and then rejects it. Everything else here only delays, so Raft's rules hold.
//
// This file can be deleted when Raft's timers wait for slow votes.

const (
	// voteWrites is how many writes a node makes for a vote.
	voteWrites = 3
	// maxBusyTimeouts limits for how many election timeouts a node stays busy after a write, because a disk
	// that has only paused says little about the others.
	maxBusyTimeouts = 10
	// suspendedTimeout is the election timeout of a candidate whose timer is suspended.
	suspendedTimeout = 24 * time.Hour
)

// ballot is this node's part in the current election.
type ballot struct {
	mu        sync.Mutex
	saving    bool
	busyUntil time.Time
	votedIn   uint64 // the last term in which this run saved a vote
	announced uint64 // the last term that this node has announced

	supporters map[raft.ServerID]time.Time // when each last agreed to this node's campaign
	awaited    map[raft.ServerID]uint64    // the term of the pending request to each supporter
	resume     *time.Timer
}

// busy reports whether an election is waiting for disks. The caller holds the lock.
func (b *ballot) busy() bool {
	return (b.saving || time.Now().Before(b.busyUntil)) && !rule.Off(rule.SlowElection)
}

func (b *ballot) isBusy() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.busy()
}

// Voting reports whether an election that this node takes part in is waiting for disks.
func (r *Raft) Voting() bool { return r.ballot.isBusy() }

func (b *ballot) update(change func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change()
}

// noteSupport records that a voter is reachable and would elect this node.
func (b *ballot) noteSupport(id raft.ServerID) { b.update(func() { b.supporters[id] = time.Now() }) }

// noteRejection is called when this node has refused a vote. If the candidate's log was too old, this node
// need not wait for it.
func (b *ballot) noteRejection(request *raft.RequestVoteRequest, term uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if request.LastLogIndex > 0 && request.Term == term && b.votedIn != term {
		b.busyUntil = time.Time{}
	}
}

// ballotStore makes a node busy when it saves a term or a vote.
type ballotStore struct {
	raft.StableStore
	raft *Raft
}

// Set implements raft.StableStore.
func (s ballotStore) Set(key, value []byte) error {
	return s.save(func() error { return s.StableStore.Set(key, value) })
}

// SetUint64 implements raft.StableStore.
func (s ballotStore) SetUint64(key []byte, value uint64) error {
	r := s.raft
	if string(key) == voteTermKey {
		r.ballot.update(func() { r.ballot.votedIn = value })
	} else if r.started.Load() && r.State() == raft.Candidate { // Raft adopts another node's term as a follower
		go r.announce(value)
	}
	return s.save(func() error { return s.StableStore.SetUint64(key, value) })
}

func (s ballotStore) save(write func() error) error {
	r, b, began := s.raft, &s.raft.ballot, time.Now()
	if !r.started.Load() {
		return write()
	}
	b.update(func() { b.saving = true })
	err := write()
	others := min(voteWrites*time.Since(began), maxBusyTimeouts*r.config.Raft.ElectionTimeout)
	b.update(func() { b.saving, b.busyUntil = false, time.Now().Add(others) })
	r.suspendTimer()
	return err
}

// announce tells the voters of a term for as long as this candidate is saving it or its vote. It repeats
// that, because a voter ignores it while it still follows a leader.
func (r *Raft) announce(term uint64) {
	b, interval := &r.ballot, r.config.Raft.HeartbeatTimeout/10
	stillSaving := func() bool {
		if !tick.Sleep(r.ctx, interval) || r.State() != raft.Candidate || r.CurrentTerm() > term {
			return false
		}
		b.mu.Lock()
		defer b.mu.Unlock()
		return b.saving
	}
	if !stillSaving() || !r.mayVote() || rule.Off(rule.SlowElection) {
		return
	}
	b.update(func() { b.announced = term })
	r.config.Logger.Info("the election is waiting for this node's disk", "term", term)
	header := r.Header()
	request := r.tagVote(&raft.RequestVoteRequest{RPCHeader: header, Term: term, Candidate: header.Addr}) //nolint:staticcheck // deprecated, and still sent
	for _, s := range r.servers() {
		if s.Suffrage != raft.Voter || s.ID == r.config.Raft.LocalID {
			continue
		}
		go func() { // ends with the transport
			for again := true; again; {
				var resp raft.RequestVoteResponse
				again = r.Transport.RequestVote(s.ID, s.Address, request, &resp) == nil && resp.Term < term && stillSaving()
			}
		}()
	}
}

// RequestVote implements raft.Transport.
func (t sizedTransport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	r, b := t.raft, &t.raft.ballot
	request := r.tagVote(r.withoutPrivilege(args))
	if wait := r.untilVote(request); wait > 0 && !tick.Sleep(r.ctx, wait) {
		return raft.ErrRaftShutdown
	}
	b.mu.Lock()
	if at, ok := b.supporters[id]; ok && !at.Before(r.LastContact()) {
		b.awaited[id] = args.Term
	}
	delete(b.supporters, id)
	slow := b.announced == args.Term
	b.mu.Unlock()
	defer b.update(func() {
		if b.awaited[id] == args.Term {
			delete(b.awaited, id)
		}
	})
	if slow { // the voter's term and its vote then each get the transport's timeout
		announcement := *request
		announcement.LastLogIndex, announcement.LastLogTerm = 0, 0
		_ = t.Transport.RequestVote(id, target, &announcement, new(raft.RequestVoteResponse)) // the next call reports a failure
	}
	err := t.Transport.RequestVote(id, target, request, resp)
	if err == nil && resp.Granted { // it may be too late for this term
		b.noteSupport(id)
	}
	return err
}

// suspendTimer keeps a candidate from giving up until resumeTimer. It must also be called before Raft sees a
// granted pre-vote, because Raft starts its timer before its writes.
func (r *Raft) suspendTimer() {
	b := &r.ballot
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.State() != raft.Candidate || rule.Off(rule.SlowElection) {
		return
	}
	r.setElectionTimeout(suspendedTimeout)
	r.CampaignNow() // a candidate restarts its timer instead
	r.resumeSoon()
}

// resumeSoon schedules resumeTimer. The caller holds the lock of the ballot.
func (r *Raft) resumeSoon() {
	if r.ballot.resume != nil {
		r.ballot.resume.Stop()
	}
	r.ballot.resume = time.AfterFunc(r.config.Raft.HeartbeatTimeout/20, r.resumeTimer)
}

// resumeTimer restarts a suspended timer once the candidate has nothing to wait for.
func (r *Raft) resumeTimer() {
	b := &r.ballot
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.ctx.Err() != nil || r.ReloadableConfig().ElectionTimeout != suspendedTimeout {
		return
	}
	if b.busy() || slices.Contains(slices.Collect(maps.Values(b.awaited)), r.CurrentTerm()) {
		r.resumeSoon()
		return
	}
	r.setElectionTimeout(r.config.Raft.ElectionTimeout)
	r.CampaignNow()
}

// endElection is the filter of an observer, which Raft calls before a new leader acts. A leader uses the
// election timeout for transfers.
func (r *Raft) endElection(o *raft.Observation) bool {
	if l, ok := o.Data.(raft.LeaderObservation); ok && l.LeaderAddr != "" {
		r.ballot.update(func() {
			r.ballot.busyUntil = time.Time{}
			r.setElectionTimeout(r.config.Raft.ElectionTimeout)
		})
	}
	return false
}

func (r *Raft) setElectionTimeout(timeout time.Duration) {
	if err := r.reload(func(c *raft.ReloadableConfig) { c.ElectionTimeout = timeout }); err != nil {
		r.config.Logger.Debug("failed to change the election timeout", "error", err)
	}
}

// reload applies a change to Raft's configuration.
func (r *Raft) reload(change func(*raft.ReloadableConfig)) error {
	r.reloadMu.Lock()
	defer r.reloadMu.Unlock()
	before := r.ReloadableConfig()
	after := before
	if change(&after); after == before {
		return nil
	}
	return r.ReloadConfig(after)
}
