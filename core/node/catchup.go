package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/singleflight"

	"github.com/forkbikash/keyval/core/tick"
)

const (
	// A member is behind if it takes longer than behindAfter to store what was committed.
	behindAfter = 5 * time.Second
	// rateWindow is the time over which rates are measured. They are reported from behindAfter on.
	rateWindow = 30 * time.Second
	// recentWindow is how soon a report follows a change for the better.
	recentWindow = 10 * time.Second
	// catchUpGrace is how long a member that is behind may be silent before the leader stops
	// keeping the log for it.
	catchUpGrace = time.Minute
	// catchUpReminder is how often a member that stays behind is logged again.
	catchUpReminder = time.Minute
	// maxSnapshotPause limits the pause after a snapshot that has failed again.
	maxSnapshotPause = 30 * time.Second
	// largeRequest is the size from which a request may take seconds on a thin link.
	largeRequest = 256 << 10
)

// catchUps tracks how far the members have come, during one term of leadership.
type catchUps struct {
	transfers singleflight.Group // of snapshots

	mu   sync.Mutex
	term uint64
	m    map[raft.ServerID]*catchUp
}

// catchUp is one member's progress.
type catchUp struct {
	behind bool
	goal   uint64    // an entry that the member has yet to store
	goalAt time.Time // when that was committed or sent

	awaited uint64 // the last entry when a leadership transfer to the member failed

	snapshot snapshotTransfer // the newest one
	failures int              // of transfers, since the member fell behind
	failure  error            // the last of them
	retry    time.Time        // when the next one may begin

	large     uint64 // the last entry of the newest large request
	largeSize int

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
	report        string // see Member.Behind
}

// snapshotTransfer describes the sending of a snapshot.
type snapshotTransfer struct {
	index      uint64 // of the snapshot's last entry; 0 if none was sent
	size, sent uint64
	active     bool
}

// totals are the bytes that a member has received and that clients have written, at some time.
type totals struct {
	at                time.Time
	received, written uint64
}

// with calls f with the progress of id in term, unless that term is over.
func (c *catchUps) with(term uint64, id raft.ServerID, f func(*catchUp)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term < c.term {
		return
	}
	if term > c.term || c.m == nil {
		c.term, c.m = term, make(map[raft.ServerID]*catchUp)
	}
	if c.m[id] == nil {
		c.m[id] = new(catchUp)
	}
	f(c.m[id])
}

// of returns a copy of the progress of id in term.
func (c *catchUps) of(term uint64, id raft.ServerID) (p catchUp) {
	c.with(term, id, func(current *catchUp) { p = *current })
	return p
}

// keepOnly forgets the progress of nodes that are no longer members.
func (c *catchUps) keepOnly(servers []raft.Server) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.m, func(id raft.ServerID, _ *catchUp) bool {
		return !slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == id })
	})
}

// noteRequest is called before a request is sent to id.
func (c *catchUps) noteRequest(id raft.ServerID, args *raft.AppendEntriesRequest) {
	size := 0
	for _, l := range args.Entries {
		size += len(l.Data)
	}
	if size >= largeRequest {
		c.with(args.Term, id, func(p *catchUp) { p.large, p.largeSize = args.Entries[len(args.Entries)-1].Index, size })
	}
}

var errSnapshotRefused = errors.New("the member refused it")

// sendSnapshot records the progress of send, which passes a snapshot's data to id. Transfers that keep
// failing, for example on a full disk, get a shrinking share of the link's time.
func (c *catchUps) sendSnapshot(id raft.ServerID, args *raft.InstallSnapshotRequest, data io.Reader, send func(io.Reader) (installed bool, err error)) error {
	began := time.Now()
	c.with(args.Term, id, func(p *catchUp) {
		p.behind, p.snapshot = true, snapshotTransfer{index: args.LastLogIndex, size: uint64(max(args.Size, 0)), active: true}
	})
	installed, err := send(countingReader{data, func(bytes uint64) {
		c.with(args.Term, id, func(p *catchUp) {
			p.snapshot.sent += bytes
			p.totals.received += bytes
		})
	}})
	c.with(args.Term, id, func(p *catchUp) {
		if p.snapshot.active = false; installed {
			p.failures, p.failure = 0, nil
			return
		}
		p.snapshot.sent = 0
		p.retry = time.Now().Add(min(time.Since(began)*time.Duration(p.failures), maxSnapshotPause))
		if p.failures, p.failure = p.failures+1, err; err == nil {
			p.failure = errSnapshotRefused
		}
	})
	return err
}

// neededSnapshot is the data of a snapshot, which fails once the transfer is obsolete. Raft
// would send it to its end, and the member takes no entries from any leader until then.
type neededSnapshot struct {
	io.Reader
	node    *Node
	request *raft.InstallSnapshotRequest
}

func (s neededSnapshot) Read(b []byte) (int, error) {
	if s.node.raft.State() != raft.Leader || s.node.Term() != s.request.Term {
		return 0, fmt.Errorf("%w: this node no longer leads in term %d", raft.ErrNotLeader, s.request.Term)
	}
	if s.request.LastLogIndex < s.node.replica.purges.finished.Load() {
		return 0, errors.New("a purge has replaced the snapshot")
	}
	return s.Reader.Read(b)
}

type countingReader struct {
	io.Reader
	count func(bytes uint64)
}

func (r countingReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	r.count(uint64(max(n, 0)))
	return n, err
}

// isBehind reports whether id lacks entries that it cannot store at once. It can then neither lead
// nor help a majority write.
func (n *Node) isBehind(id raft.ServerID) bool {
	p, stored := n.catchUps.of(n.Term(), id), n.contacts.last(id).lastIndex
	return p.snapshot.active || stored < p.awaited || p.behind && stored < p.goal
}

// positions returns, for each member that the leader keeps its log for, the entry after which the
// member needs it.
func (n *Node) positions() map[raft.ServerID]uint64 {
	all := make(map[raft.ServerID]uint64)
	for _, s := range n.servers() {
		p, last := n.catchUps.of(n.Term(), s.ID), n.contacts.last(s.ID)
		silence := time.Since(last.sent)
		if p.behind && silence < catchUpGrace || silence < n.cfg.Timing.HeartbeatTimeout && !n.silences.has(s.ID) {
			all[s.ID] = max(last.lastIndex, p.snapshot.index)
		}
	}
	return all
}

// watchCatchUps measures and logs the progress of members that are behind. ctx ends when leadership
// is lost.
func (n *Node) watchCatchUps(ctx context.Context) {
	for term := n.Term(); tick.Wait(ctx, reconcileInterval); {
		servers := n.servers()
		n.catchUps.keepOnly(servers)
		for _, s := range servers {
			if s.ID != n.raftID() {
				n.checkCatchUp(term, s.ID)
			}
		}
	}
}

// checkCatchUp updates the progress of one member. It reads the log and logs without the lock, for
// which the transfers of snapshots wait.
func (n *Node) checkCatchUp(term uint64, id raft.ServerID) {
	last, commit, now := n.contacts.last(id), n.applied().index, time.Now()
	var p catchUp
	caughtUp := false
	n.catchUps.with(term, id, func(current *catchUp) {
		caughtUp = current.checkGoal(last, commit, now)
		if p = *current; caughtUp {
			*current = catchUp{goal: commit, goalAt: now, awaited: p.awaited, large: p.large, largeSize: p.largeSize}
		}
	})
	if caughtUp && !p.logged.IsZero() {
		n.log.Info("a member has caught up", "member", string(id), "after", now.Sub(p.began).Round(time.Second))
	}
	if caughtUp || !p.behind {
		return
	}
	index := max(last.lastIndex, p.snapshot.index)
	if len(p.samples) == 0 {
		p.began, p.index, p.commit = now, index, commit
	}
	received := n.raft.LogBytes(max(p.index, p.snapshot.index), index)
	written, left := n.raft.LogBytes(p.commit, commit), n.raft.LogBytes(index, commit)
	failed := n.peerState(id).Traffic.Failed
	if index != p.index || len(p.samples) == 0 {
		p.next, p.failed = 0, failed
	} else if next := new(raft.Log); p.next == 0 && n.raft.Log.GetLog(index+1, next) == nil {
		p.next = uint64(len(next.Data))
	}
	disk, _ := n.raft.DiskOf(id)
	cause := ""
	if slowest := max(disk.Pending, disk.Typical); slowest >= slowWrite {
		cause = fmt.Sprintf(", and a write to its disk takes %v", slowest.Round(time.Millisecond))
	}
	var report string
	var stuck bool
	n.catchUps.with(term, id, func(current *catchUp) {
		current.began, current.index, current.commit, current.report = p.began, index, commit, ""
		current.next, current.failed = p.next, p.failed
		if now.Sub(last.sent) >= 2*behindAfter { // its silence is reported instead
			current.samples, current.failures = nil, 0
			current.arrived, current.requestRate = time.Time{}, 0
			return
		}
		current.sample(now, received, written)
		current.report, stuck = current.describe(max(left, p.next), failed == p.failed, cause)
		if current.report != "" && now.Sub(current.logged) >= catchUpReminder {
			report, current.logged = current.report, now
		}
	})
	switch {
	case report != "" && stuck:
		n.log.Warn("a member is not catching up", "member", string(id), "progress", report)
	case report != "":
		n.log.Info("a member is catching up", "member", string(id), "progress", report)
	}
}

// checkGoal notes whether the member is behind, and reports whether it has ceased to be. As for a
// joining node, that is when it takes little time to store what was committed at the start of a round.
func (c *catchUp) checkGoal(last contact, commit uint64, now time.Time) (caughtUp bool) {
	goal := max(commit, c.large) // the commit may be waiting for that request
	if c.goalAt.IsZero() {
		c.goal, c.goalAt = goal, now
		return false
	}
	late := last.sent.Sub(c.goalAt) >= behindAfter
	if last.lastIndex < c.goal || c.snapshot.active {
		c.behind = c.behind || late
		return false
	}
	c.goal, c.goalAt = goal, now
	return c.behind && (!late || last.lastIndex >= commit)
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

// describe returns the text of Member.Behind, and whether the member will not catch up as things
// stand. logLeft is the size of the entries that it lacks. unfailing is set if no request has failed
// since it last stored any. cause describes its disk, if that is slow.
func (c *catchUp) describe(logLeft uint64, unfailing bool, cause string) (report string, stuck bool) {
	oldest := c.samples[0]
	window := c.totals.at.Sub(oldest.at)
	if window < behindAfter {
		return "", false
	}
	inFlight := c.large > c.index && !c.snapshot.active && unfailing && cause == "" // a large request
	measured := inFlight && c.requestRate > 0
	ratesSince := func(s totals) (rate, writes float64) {
		if rate, writes = c.ratesSince(s); measured {
			rate = c.requestRate
		}
		return rate, writes
	}
	rate, writes := ratesSince(oldest)
	if i := slices.IndexFunc(c.samples, func(s totals) bool { return c.totals.at.Sub(s.at) < recentWindow }); i > 0 && rate <= writes {
		if r, w := ratesSince(c.samples[i-1]); r > 2*w { // a burst has ended
			rate, writes = r, w
		}
	}
	snapshotLeft := c.snapshot.size - min(c.snapshot.sent, c.snapshot.size)
	left, what := float64(logLeft+snapshotLeft), "the log"
	if c.snapshot.active {
		what = "a snapshot"
	}
	// Until the window is full, allow for what a large request in flight may add to the rate. Later that
	// would hide a link that is too slow, because its requests keep growing.
	unseen := 0.0
	if inFlight && !measured && (window < rateWindow || rate == 0) {
		unseen = float64(c.largeSize) / window.Seconds()
	}
	// The rate says little about an entry that is larger than all that it is based on.
	outsized := !measured && c.next > max(maxEntryBytes, c.totals.received-oldest.received)
	report = "behind by " + sizeText(left)
	switch {
	case c.failures > 1:
		why := strings.ReplaceAll(c.failure.Error(), ": ", ", ") // a colon begins the advice
		return fmt.Sprintf("%s, and %d snapshots in a row have failed (%s): check its log, its disk space and its link to the leader", report, c.failures, why), true
	case c.snapshot.active && snapshotLeft == 0:
		return report + ", and is receiving the end of a snapshot or installing it", false
	case outsized && !c.snapshot.active && unfailing && cause == "": // the transport fails a request that stalls
		return fmt.Sprintf("%s, and is receiving one entry of %s", report, sizeText(float64(c.next))), false
	case rate < unseen, rate <= writes && rate+unseen > writes:
		return report + ", and is receiving a large request", false
	case rate > writes:
		eta := time.Duration(min(left/(rate-writes)+1, 1e9)) * time.Second
		return fmt.Sprintf("%s, receives %s at %s/s, and will catch up in about %v", report, what, sizeText(rate), eta), false
	case rate == 0 && window < rateWindow:
		return "", false
	case rate == 0:
		return fmt.Sprintf("%s, and has stored nothing for at least %v%s: check its log, its disk and its link to the leader", report, rateWindow, cause), true
	}
	return fmt.Sprintf("%s, and will not catch up, because it receives %s at %s/s while clients write %s/s%s: give it a faster link or disk, or write less",
		report, what, sizeText(rate), sizeText(writes), cause), true
}

// sizeText formats a number of bytes.
func sizeText(bytes float64) string {
	unit := "B"
	for _, larger := range [...]string{"KiB", "MiB", "GiB"} {
		if bytes >= 1024 {
			bytes, unit = bytes/1024, larger
		}
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", bytes), ".0") + unit
}
