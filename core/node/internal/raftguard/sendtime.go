package raftguard

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/invariants"
	"github.com/forkbikash/keyval/core/internal/rule"
)

// A commit index tells a follower how fresh its state is only if the follower knows when the index
// was sent. The time of arrival will not do: a request may have spent seconds on a slow link, or in
// a queue behind the follower's disk. So a follower puts the time on its own clock in each response
// to a heartbeat. The leader adds the time that has passed since the response arrived, and puts the
// sum in each request that has a commit index. The request was sent no earlier than that, by the
// follower's clock. The nodes' clocks need not agree.
//
// A member of an older release reports nothing, and gets only the commit index. wire.go has the layout.

// reading is a time on a node's monotonic clock.
type reading struct {
	run   uint64        // differs for each start of the node (see newRun); 0 if the time is unknown
	since time.Duration // since that start
}

// follower is what a member has reported in its responses to heartbeats.
type follower struct {
	older   bool          // it runs a release that reports nothing
	clock   reading       // from the response that took the least time to arrive
	arrived time.Time     // when that response arrived
	disk    Disk          // from the last response
	wall    wallClock     // likewise
	lease   time.Duration // likewise
	flags   byte          // likewise
}

// maxDrift is the fraction by which one clock may run slower than another: one in a thousand.
const maxDrift = 1000

// clockAt returns a time that f's clock has reached at t.
func (f follower) clockAt(t time.Time) reading {
	if f.clock.run == 0 {
		return reading{}
	}
	passed := t.Sub(f.arrived)
	return reading{f.clock.run, f.clock.since + passed - passed.Abs()/maxDrift}
}

// followers holds the members' reports, by id.
type followers struct {
	mu sync.Mutex
	m  map[raft.ServerID]follower
}

func (f *followers) of(id raft.ServerID) follower {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.m[id]
}

func (f *followers) forget(id raft.ServerID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.m, id)
}

// note records the report in the response to a heartbeat that was sent at the given time.
func (f *followers) note(id raft.ServerID, sent time.Time, addr []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.m == nil {
		f.m = make(map[raft.ServerID]follower)
	}
	p, ok := reportIn(addr)
	if !ok {
		f.m[id] = follower{older: true}
		return
	}
	known, clock, now := f.m[id], p.clock, time.Now()
	stopped := known.clockAt(sent).since > clock.since // as while its machine was suspended
	if clock.run != known.clock.run || clock.since >= known.clockAt(now).since || stopped {
		known = follower{clock: clock, arrived: now}
	}
	known.disk, known.lease, known.flags = p.disk, p.lease, p.flags
	known.wall = wallClock{p.unixMilli, sent, now}
	f.m[id] = known
}

// Reporting wraps a handler of heartbeats, so that its responses carry this node's report.
func (r *Raft) Reporting(handle func(raft.RPC)) func(raft.RPC) {
	return func(rpc raft.RPC) {
		d := divert(&rpc)
		handle(rpc)
		if len(d.answer) > 0 {
			r.report(d)
		} else { // it was queued
			go r.report(d)
		}
	}
}

// diverted is a request whose response goes to answer first.
type diverted struct {
	raft.RPC
	answer chan raft.RPCResponse
}

// divert sends the response to rpc to a new channel.
func divert(rpc *raft.RPC) diverted {
	d := diverted{*rpc, make(chan raft.RPCResponse, 1)}
	rpc.RespChan = d.answer
	return d
}

// report waits for the response to a heartbeat or a request for a vote, and passes it on with this node's report.
func (r *Raft) report(d diverted) {
	select {
	case a := <-d.answer:
		if resp, ok := a.Response.(*raft.AppendEntriesResponse); ok && resp != nil {
			var flags byte
			if heartbeat, ok := d.Command.(*raft.AppendEntriesRequest); ok && resp.Success && !r.grantLease(heartbeat) {
				flags = leaseWithheld
			}
			resp.Addr = r.newReport(flags)
		} else if resp, ok := a.Response.(*raft.RequestVoteResponse); ok && resp != nil {
			if invariants.Enabled && resp.Granted {
				r.checkVoteSaved(resp.Term)
			}
			if request, ok := d.Command.(*raft.RequestVoteRequest); ok && !resp.Granted {
				r.ballot.noteRejection(request, resp.Term)
			}
			resp.Addr = r.newReport(0)
		}
		d.RespChan <- a
	case <-r.stopped:
		d.Respond(new(raft.AppendEntriesResponse), raft.ErrRaftShutdown)
	}
}

func (r *Raft) newReport(flags byte) []byte {
	if r.config.LinksPassed != nil && r.config.LinksPassed() {
		flags |= linksPassed
	}
	if r.config.CannotForward != nil && r.config.CannotForward() {
		flags |= cannotForward
	}
	disk, _ := r.Disk()
	return report{reading{r.run, time.Since(r.began)}, disk, r.ownClock(), flags, r.config.Raft.LeaderLeaseTimeout}.encode()
}

// NoteReport records the report in id's response to a heartbeat or a request for a vote that was
// sent at the given time.
func (r *Raft) NoteReport(id raft.ServerID, sent time.Time, resp raft.RPCHeader) {
	r.followers.note(id, sent, resp.Addr)
}

// Stamp puts the time and the commit index as of that time in a request to id, unless it is a
// heartbeat. Call it just before the request is sent.
//
// The time stops when the leader loses its quorum. Raft would step down, but not while a disk blocks its
// main loop, and the others may elect a leader and commit more.
func (r *Raft) Stamp(id raft.ServerID, request *raft.AppendEntriesRequest) {
	if IsHeartbeat(request) {
		return
	}
	if p := r.followers.of(id); !p.older {
		var sent reading
		if asOf := r.config.LedUntil(request.Term, id); !asOf.IsZero() { // first: the index must be no older than the time
			sent = p.clockAt(asOf)
		}
		sent.run = r.cluster.inRun(sent.run)
		attachStamp(request, r.VisibleCommit(), sent)
	}
}

// sendTime returns a time at which request had not been sent yet, or the zero time if none is
// known. For a leader of an older release, it can only estimate that from the time of arrival.
func (r *Raft) sendTime(request *raft.AppendEntriesRequest) time.Time {
	sent, stamped := attachedTime(request)
	switch {
	case IsHeartbeat(request):
		return time.Time{}
	case !stamped || rule.Off(rule.SendTime):
		return r.unstamped.arrive(r.config.Raft.HeartbeatTimeout)
	case sent.run != r.run:
		return time.Time{}
	}
	return r.began.Add(min(sent.since, time.Since(r.began)))
}

// arrivals dates the requests that have no time of sending. Only the hook for incoming requests uses it.
type arrivals struct {
	last        time.Time
	ignoreUntil time.Time // zero once a request has been dated again
}

// arrive returns the current time, or the zero time for a while after a silence: if this process was paused, the
// request has waited, and its leader may be deposed. Further silences do not extend that while, because a
// slow disk causes one with each request.
func (a *arrivals) arrive(silence time.Duration) time.Time {
	now := time.Now()
	if now.Sub(a.last) > silence && a.ignoreUntil.IsZero() {
		a.ignoreUntil = now.Add(silence)
	}
	if a.last = now; now.Before(a.ignoreUntil) {
		return time.Time{}
	}
	a.ignoreUntil = time.Time{}
	return now
}
