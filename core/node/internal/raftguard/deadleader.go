package raftguard

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/await"
	"github.com/forkbikash/keyval/core/internal/rule"
	"github.com/forkbikash/keyval/core/tick"
)

// hashicorp/raft notices a dead leader only after a heartbeat timeout of silence (runFollower in its
// raft.go). This file is a quicker failure detector. A follower doubts its leader when all connections from
// it have ended, or it has missed a heartbeat. The follower then probes it, and suspects it if the probe
// fails too. A firewall or a proxy can look the same, so a suspicion is no proof, and changes nothing by
// itself: earlyelection.go acts on it. Any sign of life ends it.
//
// A leader that has stepped down or restarted answers probes, so the follower also asks whether it still leads.
//
// This file can be deleted when Raft accepts the verdict of a failure detector.

// detector holds what a follower knows about the health of its leader.
type detector struct {
	// The durations grow with the heartbeat timeout. They do not shrink with it, because pauses of
	// processes do not.
	grace    time.Duration // from a disconnection to the probe, in which a proxy finishes closing its connections
	silence  time.Duration // before a probe: the longest interval between two heartbeats
	patience time.Duration // for the answer to a probe, on an idle machine nearby

	changed await.Signal

	mu        sync.Mutex
	lost      raft.ServerID // the last leader whose connections have ended
	lostAt    time.Time
	doubt     doubt  // the last one, unless a probe has dispelled it
	suspected bool   // the probe for that doubt has failed
	resigned  uint64 // the last term whose leader has said that it no longer leads
	cutOff    doubt  // the last one during which a majority was out of reach
	delay     time.Duration
	delayAt   time.Time
}

func (d *detector) init(heartbeatTimeout time.Duration) {
	unit := max(heartbeatTimeout, time.Second)
	d.grace, d.silence, d.patience = unit/50, unit/5, unit/10
}

// A doubt concerns a leader since this node's last contact with it.
type doubt struct {
	leader  raft.ServerID
	address raft.ServerAddress
	term    uint64
	contact time.Time
}

// current returns what a doubt about the leader would concern now. It is zero if this node follows none.
func (r *Raft) current() doubt {
	d := doubt{term: r.CurrentTerm(), contact: r.LastContact()}
	if d.address, d.leader = r.LeaderWithID(); d.leader == "" || r.State() != raft.Follower {
		return doubt{}
	}
	return d
}

// delayMemory is how long a delay makes the detector more patient.
const delayMemory = 5 * time.Second

// noteDelay records a round trip to the leader, or how late this node woke up. Distance and starved
// processors show in these. A very long one means that this node was frozen, which says nothing about the next
// failure of a leader.
func (d *detector) noteDelay(delay time.Duration) {
	if delay > 2*d.silence {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if delay >= d.delay || time.Since(d.delayAt) > delayMemory {
		d.delay, d.delayAt = delay, time.Now()
	}
}

// probeTimeout allows for a new connection with TLS, and a call on it.
func (d *detector) probeTimeout() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.patience + 5*d.delay
}

// sleep is like [await.SleepOrWake], and notes if it ends late.
func (d *detector) sleep(ctx context.Context, duration time.Duration, wake <-chan struct{}) {
	due := time.Now().Add(duration)
	await.SleepOrWake(ctx, duration, wake)
	if late := time.Since(due); late > d.grace/4 {
		d.noteDelay(late)
	}
}

// disconnection returns when to probe a leader whose connections have ended, unless it was alive at or
// after that time.
func (d *detector) disconnection(leader raft.ServerID, alive time.Time) (probeAt time.Time, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	probeAt = d.lostAt.Add(d.grace)
	return probeAt, d.lost == leader && alive.Before(probeAt)
}

func (d *detector) set(about doubt, suspected bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.doubt, d.suspected = about, suspected
}

func (d *detector) setCutOff(about doubt) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cutOff = about
}

// NoteDisconnect is called when the last connection from a peer has ended. It does not block.
func (r *Raft) NoteDisconnect(id raft.ServerID) {
	if _, leader := r.LeaderWithID(); id != leader {
		return
	}
	d := &r.detector
	d.mu.Lock()
	d.lost, d.lostAt = id, time.Now()
	d.mu.Unlock()
	d.changed.Send()
}

// Doubted reports whether a leader has shown signs of failure since this node's last contact with it.
func (r *Raft) Doubted(leader raft.ServerID) bool {
	d, contact := &r.detector, r.LastContact()
	_, disconnected := d.disconnection(leader, contact)
	d.mu.Lock()
	defer d.mu.Unlock()
	return disconnected || d.doubt.leader == leader && d.doubt.contact.Equal(contact)
}

// CutOff reports whether this node has failed to reach a majority since its last contact with a leader.
func (r *Raft) CutOff() bool {
	d, contact := &r.detector, r.LastContact()
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.cutOff.leader != "" && d.cutOff.contact.Equal(contact)
}

// suspects reports whether this node suspects its leader, which leads in term.
func (r *Raft) suspects(term uint64) bool {
	d, now := &r.detector, r.current()
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.suspected && d.doubt == now && now.term == term
}

// watchLeader examines each doubt about a leader, until Raft stops.
func (r *Raft) watchLeader() {
	d := &r.detector
	var (
		answered time.Time // a leader has answered a probe since then
		examined doubt
	)
	for r.ctx.Err() == nil {
		changed, about := d.changed.Next(), r.current()
		alive := later(about.contact, answered)
		probeAt, disconnected := d.disconnection(about.leader, alive)
		if !disconnected {
			probeAt = alive.Add(d.silence)
		}
		switch now := time.Now(); {
		case about.leader == "" || about == examined:
			d.sleep(r.ctx, d.silence, changed)
		case now.Before(probeAt) && !d.hasResigned(about.term):
			d.sleep(r.ctx, probeAt.Sub(now), changed)
		case r.examine(about, alive):
			answered = now
			d.set(doubt{}, false)
			go r.askLeader(about) // ends with the transport
		default:
			examined = about
			d.set(about, false)
		}
	}
}

// askLeader notes if a leader says that it no longer leads. It cannot lead again in the same term.
func (r *Raft) askLeader(about doubt) {
	transport, ok := r.Transport.(raft.WithPreVote)
	var resp raft.RequestPreVoteResponse
	if !ok || !r.isElector() || transport.RequestPreVote(about.leader, about.address, &raft.RequestPreVoteRequest{RPCHeader: r.Header()}, &resp) != nil {
		return
	}
	if d := &r.detector; resp.Term == about.term && string(resp.Addr) == followerMark {
		d.mu.Lock()
		d.resigned = max(d.resigned, about.term)
		d.mu.Unlock()
		d.changed.Send()
	}
}

func (d *detector) hasResigned(term uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.resigned == term
}

var errAnswered = errors.New("the leader has answered a probe")

// examine probes a leader that was last alive at the given time, and seeks to replace it while that fails. It
// reports whether the leader has answered. It ends at the latest when Raft's own timeout applies.
func (r *Raft) examine(about doubt, alive time.Time) (answered bool) {
	d := &r.detector
	timed, stop := context.WithDeadline(r.ctx, about.contact.Add(r.config.Raft.HeartbeatTimeout))
	defer stop()
	ctx, cancel := context.WithCancelCause(timed)
	defer cancel(nil)
	d.set(about, false)
	refused := make(chan struct{})
	refuse := sync.OnceFunc(func() { close(refused) })
	go func() { // ends with the transport
		for ; ctx.Err() == nil; tick.Sleep(ctx, d.grace) {
			if d.hasResigned(about.term) {
				refuse()
			} else if r.config.Probe(about.leader, about.address) == nil && !rule.Off(rule.LeaderProbe) {
				cancel(errAnswered)
			} else if at, disconnected := d.disconnection(about.leader, alive); disconnected && !time.Now().Before(at) {
				refuse() // while old connections remain, the cause may be a firewall
			}
		}
	}()
	holds := func() bool { return ctx.Err() == nil && r.current() == about }
	// Counting steps leaves out the pauses of this node, during which the answer may have arrived.
	for waited, step := time.Duration(0), d.grace/2; holds() && !isClosed(refused) && waited < d.probeTimeout(); waited += step {
		d.sleep(ctx, step, refused)
	}
	if holds() && r.guard.Settle() && holds() { // the leader's last entries are stored
		d.set(about, true)
		r.seekElection(ctx, about)
	}
	return errors.Is(context.Cause(ctx), errAnswered)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
