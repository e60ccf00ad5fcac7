package peers

import (
	"time"

	"github.com/hashicorp/raft"
)

const (
	// LongSilence is how long a member may be silent before it needs an operator's attention. A restart
	// takes less time.
	LongSilence = time.Minute
	// silenceReminder is how often a member whose requests keep failing is logged again.
	silenceReminder = 10 * time.Minute
)

// Silence describes a member that does not answer this node. It is zero for one that does.
type Silence struct {
	Since    time.Time
	Failing  bool      // the last request failed; otherwise requests hang, or none was sent
	Logged   time.Time // when the failures were last due to be logged
	Reported bool      // see [Tracker.ReportSilence]
}

// NoteAnswer records that a member has answered a request, and returns the silence that this ends.
func (t *Tracker) NoteAnswer(id raft.ServerID) (ended Silence) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.record(id)
	if ended, p.Silence = p.Silence, (Silence{}); ended.Failing {
		t.returned.Send()
	}
	return ended
}

// NoteProbe records that a member has sent a probe, as it does when it starts.
func (t *Tracker) NoteProbe(id raft.ServerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.records[id]; p != nil && p.Silence.Failing {
		t.returned.Send()
	}
}

// NextReturn returns a channel that is closed when a member whose requests fail answers, or sends a probe.
func (t *Tracker) NextReturn() <-chan struct{} { return t.returned.Next() }

// NoteFailure records that a request to a member has failed. It reports whether the silence is due to be
// logged: after a heartbeat timeout, and then as a reminder. In s, Logged is the time before that.
func (t *Tracker) NoteFailure(id raft.ServerID, now time.Time) (s Silence, due bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.record(id)
	if p.Silence.Failing = true; p.Silence.Since.IsZero() {
		p.Silence.Since = now
	}
	s = p.Silence
	if due = now.Sub(s.Since) >= t.timeout && now.Sub(s.Logged) >= silenceReminder; due {
		p.Silence.Logged = now
	}
	return s, due
}

// NoteSilence records that a member has been silent since the given time, although no request has failed.
func (t *Tracker) NoteSilence(id raft.ServerID, since time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.record(id).Silence.Since = since
}

// ReportSilence is like NoteSilence, and returns true once for each silence.
func (t *Tracker) ReportSilence(id raft.ServerID, since time.Time) (first bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := &t.record(id).Silence
	if first = !s.Reported; first {
		s.Since, s.Reported = since, true
	}
	return first
}

// NoteLeader ends all silences when this node begins to follow another, and returns that of the leader. A
// follower sends no requests, so it would not notice a member's return.
func (t *Tracker) NoteLeader(id raft.ServerID) (ended Silence) {
	t.mu.Lock()
	defer t.mu.Unlock()
	ended = t.record(id).Silence
	for _, p := range t.records {
		p.Silence = Silence{}
	}
	return ended
}

// Watch makes the leader of term wait for a member, if it does not yet, and returns [Tenure.SilentSince].
// It reports once for each silence that it has lasted for [LongSilence].
func (t *Tracker) Watch(id raft.ServerID, term uint64, now time.Time) (since time.Time, long bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.recordIn(term, id)
	if p.Watched.IsZero() {
		p.Watched = now
	}
	since = p.SilentSince()
	if long = now.Sub(since) >= LongSilence && !p.warned.Equal(since); long {
		p.warned = since
	}
	return since, long
}

// SilentSince returns when the leader last heard from the member or, if later, began to wait for it.
func (t Tenure) SilentSince() time.Time {
	if t.Sent.After(t.Watched) {
		return t.Sent
	}
	return t.Watched
}
