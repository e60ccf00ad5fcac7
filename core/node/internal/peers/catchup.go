package peers

import (
	"time"

	"github.com/hashicorp/raft"
)

const (
	// A member is behind if it takes longer than behindAfter to store what was committed.
	behindAfter = 5 * time.Second
	// rateWindow is the time over which rates are measured. They are reported from behindAfter on.
	rateWindow = 30 * time.Second
	// recentWindow is how soon a report follows a change for the better.
	recentWindow = 10 * time.Second
	// CatchUpGrace is how long a member that is behind may be silent before the leader stops
	// keeping the log for it.
	CatchUpGrace = time.Minute
	// catchUpReminder is how often a member that stays behind is logged again.
	catchUpReminder = time.Minute
	// MaxSnapshotPause limits the pause after a snapshot that has failed again.
	MaxSnapshotPause = 30 * time.Second
	// largeRequest is the size from which a request may take seconds on a thin link.
	largeRequest = 256 << 10
	// fullEntry is the size up to which a node gathers commands into one entry.
	fullEntry = 1 << 20
)

// catchUp is one member's progress.
type catchUp struct {
	behind bool
	goal   uint64    // an entry that the member has yet to store
	goalAt time.Time // when that was committed or sent

	awaited uint64 // the last entry when a leadership transfer to the member failed

	snapshot snapshotTransfer // the newest one
	failures int              // of transfers, since the member fell behind
	failure  error            // the last of them

	large     uint64 // the last entry of the newest large request
	largeSize uint64

	next   uint64 // the size of the entry after index, once the member has stayed there
	failed uint64 // requests to the member that had failed when it got there

	index   uint64   // the last entry that is counted in totals.received
	commit  uint64   // the last entry that is counted in totals.written
	totals  totals   // since the member fell behind
	samples []totals // of the last rateWindow

	// A large request counts only when it has arrived, which distorts the rate of any fixed window.
	arrived     time.Time // when totals.received last grew
	requestRate float64   // bytes per second since the arrival before that; 0 if that was recent

	began, logged time.Time
}

// snapshotTransfer describes the sending of a snapshot.
type snapshotTransfer struct {
	index      uint64 // of the snapshot's last entry; 0 if none was sent
	size, sent uint64
	began      time.Time
	active     bool
}

// totals are the bytes that a member has received and that clients have written, at some time.
type totals struct {
	at                time.Time
	received, written uint64
}

// Behind reports whether the member lacks entries that it cannot store at once. It can then neither lead
// nor help a majority write.
func (p Peer) Behind() bool {
	c := &p.catchUp
	return c.snapshot.active || p.LastIndex < c.awaited || c.behind && p.LastIndex < c.goal
}

// CatchingUp reports whether the member is behind, and has been silent for less than [CatchUpGrace]. A
// new member's first acknowledgement can wait behind its snapshot, so that counts too.
func (p Peer) CatchingUp() bool {
	return p.catchUp.behind && (p.asOf.Sub(p.Sent) < CatchUpGrace || p.Sent.IsZero() && p.catchUp.snapshot.active)
}

// Position returns the entry after which the member needs the log.
func (p Peer) Position() uint64 { return max(p.LastIndex, p.catchUp.snapshot.index) }

// NoteRequest is called before a request with the given bytes of entries is sent to a member.
func (t *Tracker) NoteRequest(id raft.ServerID, request *raft.AppendEntriesRequest, bytes uint64) {
	if bytes < largeRequest {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	c := &t.recordIn(request.Term, id).catchUp
	c.large, c.largeSize = request.Entries[len(request.Entries)-1].Index, bytes
}

// AwaitEntry makes a member count as behind until it has stored the entry at index.
func (t *Tracker) AwaitEntry(id raft.ServerID, term, index uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.recordIn(term, id).catchUp.awaited = index
}

// BeginSnapshot is called before a snapshot is sent to a member.
func (t *Tracker) BeginSnapshot(id raft.ServerID, request *raft.InstallSnapshotRequest, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := &t.recordIn(request.Term, id).catchUp
	if c.behind = true; !c.snapshot.active || c.snapshot.index != request.LastLogIndex { // two calls may share a transfer
		c.snapshot = snapshotTransfer{index: request.LastLogIndex, size: uint64(max(request.Size, 0)), began: now, active: true}
	}
}

// NoteSnapshotBytes records that more of the snapshot was sent.
func (t *Tracker) NoteSnapshotBytes(id raft.ServerID, term, bytes uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := &t.recordIn(term, id).catchUp
	c.snapshot.sent += bytes
	c.totals.received += bytes
}

// EndSnapshot records why the member has not installed the snapshot, or nil if it has. It returns when the
// next transfer may begin. Transfers that keep failing, for example on a full disk, get a shrinking share
// of the link's time.
func (t *Tracker) EndSnapshot(id raft.ServerID, term uint64, failure error, now time.Time) (retry time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.recordIn(term, id)
	c := &p.catchUp
	if c.snapshot.active, c.failure = false, failure; failure == nil {
		c.failures = 0
		return now
	}
	pause := min(now.Sub(c.snapshot.began), MaxSnapshotPause) * time.Duration(c.failures)
	c.snapshot.sent, p.dropped = 0, now
	c.failures++
	return now.Add(min(pause, MaxSnapshotPause))
}

// Log is the leader's log, as [Tracker.CheckCatchUp] reads it.
type Log interface {
	// Bytes returns the size of the entries in (after, upTo].
	Bytes(after, upTo uint64) uint64
	// EntryBytes returns the size of one entry's data, or 0 if it cannot be read.
	EntryBytes(index uint64) uint64
}

// Reading is what a leader knows at one time, apart from a member's record.
type Reading struct {
	Now      time.Time
	Commit   uint64
	Log      Log
	SlowDisk time.Duration // how long a write to the member's disk takes, if that is slow; otherwise 0
}

// CheckCatchUp updates a member's [Progress]. The leader calls it about once a second, and reports what it
// returns: a progress that is due, or how long the member took to catch up after one was reported.
func (t *Tracker) CheckCatchUp(id raft.ServerID, term uint64, r Reading) (due Progress, caughtUpAfter time.Duration) {
	t.mu.Lock()
	p := t.recordIn(term, id)
	caughtUp := p.catchUp.checkGoal(p.Contact, r.Commit, r.Now)
	c, index := p.catchUp, p.Position()
	if caughtUp {
		p.Progress = Progress{}
		p.catchUp = catchUp{goal: r.Commit, goalAt: r.Now, awaited: c.awaited, large: c.large, largeSize: c.largeSize}
	}
	t.mu.Unlock() // to read the log
	if caughtUp && !c.logged.IsZero() {
		return Progress{}, r.Now.Sub(c.began)
	}
	if caughtUp || !c.behind {
		return Progress{}, 0
	}
	if len(c.samples) == 0 {
		c.began, c.index, c.commit = r.Now, index, r.Commit
	}
	received := r.Log.Bytes(max(c.index, c.snapshot.index), index)
	written, left := r.Log.Bytes(c.commit, r.Commit), r.Log.Bytes(index, r.Commit)
	advanced := index != c.index || len(c.samples) == 0
	if advanced {
		c.next = 0
	} else if c.next == 0 {
		c.next = r.Log.EntryBytes(index + 1)
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	p = t.recordIn(term, id)
	kept := &p.catchUp
	kept.began, kept.index, kept.commit, kept.next = c.began, index, r.Commit, c.next
	if advanced {
		kept.failed = p.Traffic.Failed
	}
	if r.Now.Sub(p.Sent) >= 2*behindAfter { // its silence is reported instead
		p.Progress, kept.samples, kept.failures = Progress{}, nil, 0
		kept.arrived, kept.requestRate = time.Time{}, 0
		return Progress{}, 0
	}
	kept.sample(r.Now, received, written)
	p.Progress = kept.progress(max(left, c.next), p.Traffic.Failed == kept.failed, r.SlowDisk)
	if p.Progress.Outlook == NotBehind || r.Now.Sub(kept.logged) < catchUpReminder {
		return Progress{}, 0
	}
	kept.logged = r.Now
	return p.Progress, 0
}

// checkGoal notes whether the member is behind, and reports whether it has ceased to be. As for a
// joining node, that is when it takes little time to store what was committed at the start of a round.
func (c *catchUp) checkGoal(last Contact, commit uint64, now time.Time) (caughtUp bool) {
	goal := max(commit, c.large) // the commit may be waiting for that request
	if c.goalAt.IsZero() {
		c.goal, c.goalAt = goal, now
		return false
	}
	late := last.Sent.Sub(c.goalAt) >= behindAfter
	if last.LastIndex < c.goal || c.snapshot.active {
		c.behind = c.behind || late
		return false
	}
	c.goal, c.goalAt = goal, now
	return c.behind && (!late || last.LastIndex >= commit)
}

// sample adds the bytes of log that the member has received, and that clients have written.
func (c *catchUp) sample(now time.Time, received, written uint64) {
	c.totals = totals{now, c.totals.received + received, c.totals.written + written}
	c.samples = append(c.samples, c.totals)
	if received > 0 {
		c.requestRate = 0
		if took := now.Sub(c.arrived); !c.arrived.IsZero() && took >= behindAfter {
			c.requestRate = float64(received) / took.Seconds()
		}
		c.arrived = now
	}
	for len(c.samples) > 1 && now.Sub(c.samples[1].at) >= rateWindow {
		c.samples = c.samples[1:]
	}
}

// ratesSince returns the bytes per second that the member has received, and that clients have written.
func (c *catchUp) ratesSince(s totals) (received, written float64) {
	seconds := c.totals.at.Sub(s.at).Seconds()
	return float64(c.totals.received-s.received) / seconds, float64(c.totals.written-s.written) / seconds
}
