package timeline

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
)

const (
	maxEvents  = 5000
	maxMessage = 400 // bytes

	// Repetitions of an event are counted in one, until they pause for tallyGap or have lasted for
	// tallySpan.
	tallyGap  = 10 * time.Second
	tallySpan = 5 * time.Minute

	// slowSync is the duration from which a write to the log is an event.
	slowSync = time.Second
	// closeWait limits how long Close waits for a disk that may hang.
	closeWait = time.Second
)

// Severities of events.
const (
	note     = "note"
	warning  = "warning"
	critical = "critical"
)

// Reasons for the loss of a leader.
const (
	reasonReplaced = "replaced" // it was in contact until the end
	reasonRemoved  = "removed"  // it had removed itself from the cluster
)

// Recorder keeps one node's events and metrics. Its methods are safe for concurrent use, and only
// Load and Close wait for the disk. The zero value records in memory.
type Recorder struct {
	sampling sync.Mutex // taken before mu

	mu      sync.Mutex
	node    string
	events  []*record // by time
	byID    map[string]*record
	classes classCounts
	tallies map[tallyKey]*record // the events that are still counting
	run     *record              // this run's start
	closed  bool
	ring    ring
	awake   time.Time     // when the process last ran; zero unless WatchPauses runs
	resumed time.Time     // when the last pause ended
	paused  time.Duration // how long it took, at most

	files    *fileSet  // nil without a directory
	detached bool      // see Detach
	unsaved  []*record // new or changed
	warning  string    // why saving fails
	wake     chan struct{}
	done     chan struct{}
}

// record is an event that a Recorder holds.
type record struct {
	api.TimelineEvent
	unsaved bool
}

type tallyKey struct{ kind, reason string }

// Load names the node, and reads what its earlier runs left in dir, which may be "" for none. It
// skips what is damaged, and writes nothing.
func (r *Recorder) Load(nodeID, dir string, log *slog.Logger) {
	var f *fileSet
	var events []api.TimelineEvent
	var samples []sample
	if dir != "" {
		f = &fileSet{dir: dir, check: files.SameDir(filepath.Dir(dir)), log: log}
		events, samples = f.readEvents(), f.readSamples()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.node, r.ring.samples = nodeID, samples
	var start api.TimelineEvent
	for _, e := range events {
		if known := r.byID[e.ID]; known != nil { // a later line has the later count
			known.Until, known.Count = e.Until, e.Count
			continue
		}
		if r.add(e); e.Kind == api.KindNodeStarted {
			start = e
		}
	}
	r.files = f
	if start.ID != "" {
		r.add(api.TimelineEvent{ // unless the run has an end
			ID: endOf(start.ID), At: r.lastAlive(start.At), Kind: api.KindNodeCrashed, Severity: critical, Node: start.Node,
		})
	}
}

// endOf returns the ID of the event that ends a run.
func endOf(startID string) string { return startID + "/end" }

// lastAlive returns the last time at which a run is known to have been running.
func (r *Recorder) lastAlive(started time.Time) time.Time {
	last := started
	if n := len(r.ring.samples); n > 0 {
		last = later(last, time.UnixMilli(r.ring.samples[n-1].EndMS))
	}
	if n := len(r.events); n > 0 {
		last = later(last, later(r.events[n-1].At, r.events[n-1].Until))
	}
	return earlier(last, time.Now())
}

// Start records that the node started at the given time, and begins to save.
func (r *Recorder) Start(at time.Time, version string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return
	}
	r.run = r.add(api.TimelineEvent{At: at, Kind: api.KindNodeStarted, Node: r.node, Message: strings.TrimSpace(r.node + " started keyval " + version)})
	if r.files != nil {
		r.wake, r.done = make(chan struct{}, 1), make(chan struct{})
		go r.keepSaving()
		r.signal()
	}
}

// Close records that the node stopped because of failure, or on request if that is nil. It waits
// briefly for the disk. Only the first call counts.
func (r *Recorder) Close(failure error) {
	r.mu.Lock()
	if r.run != nil {
		e := api.TimelineEvent{ID: endOf(r.run.ID), At: time.Now(), Kind: api.KindNodeStopped, Node: r.node, Message: r.node + " stopped"}
		if failure != nil {
			e.Severity, e.Message = critical, fmt.Sprintf("%s stopped with an error: %v", r.node, failure)
		}
		r.add(e)
	}
	wait := !r.closed && r.done != nil
	r.closed = true
	r.signal()
	r.mu.Unlock()
	if wait {
		select {
		case <-r.done:
		case <-time.After(closeWait):
		}
	}
}

// add inserts an event, unless its ID is known or it would be evicted at once. The caller holds the
// lock.
func (r *Recorder) add(e api.TimelineEvent) *record {
	if r.closed || r.byID[e.ID] != nil {
		return nil
	}
	if e.At = e.At.UTC(); e.Severity == "" {
		e.Severity = note
	}
	for n := e.At.UnixNano(); e.ID == ""; n++ { // a coarse clock gives events the same time
		if id := fmt.Sprintf("%s/%x", r.node, n); r.byID[id] == nil {
			e.ID = id
		}
	}
	if len(e.Message) > maxMessage {
		e.Message = e.Message[:maxMessage] + "..."
	}
	e.Message = strings.ReplaceAll(strings.ToValidUTF8(e.Message, ""), "\n", "; ")
	at := len(r.events)
	for at > 0 && r.events[at-1].At.After(e.At) {
		at--
	}
	added := &record{TimelineEvent: e}
	if r.byID == nil {
		r.byID, r.classes = make(map[string]*record), classCounts{}
	}
	r.events, r.byID[e.ID] = slices.Insert(r.events, at, added), added
	r.classes[classOf(e.Kind)]++
	if len(r.events) > maxEvents && r.evict(added) == added {
		return nil
	}
	r.changed(added)
	r.signal()
	return added
}

// evict removes the oldest event of the largest class, and returns it. This run's start stays, so
// that the next run can tell how this one ended.
func (r *Recorder) evict(added *record) *record {
	class := r.classes.largest()
	oldest := slices.IndexFunc(r.events, func(e *record) bool {
		return classOf(e.Kind) == class && e != r.run && (e != added || e.Kind != api.KindNodeStarted)
	})
	evicted := r.events[oldest]
	r.events = slices.Delete(r.events, oldest, oldest+1)
	delete(r.byID, evicted.ID)
	r.classes[class]--
	return evicted
}

// changed queues e to be saved with the next event or sample.
func (r *Recorder) changed(e *record) {
	if r.files != nil && !e.unsaved && len(r.unsaved) < maxEvents { // a full queue causes a rewrite
		e.unsaved, r.unsaved = true, append(r.unsaved, e)
	}
}

func (r *Recorder) signal() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// own records an event about this node. The message follows its name.
func (r *Recorder) own(e api.TimelineEvent) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e.At, e.Node, e.Message = time.Now(), r.node, r.node+" "+e.Message
	r.add(e)
}

// Observe records an event of the node; see [node.Config].
func (r *Recorder) Observe(seen node.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := api.TimelineEvent{At: seen.At, Node: seen.Member, Term: seen.Term}
	switch seen.Kind {
	case node.LeaderFound:
		e.Kind, e.ID = api.KindLeaderElected, fmt.Sprintf("term/%d", seen.Term)
		e.Message = fmt.Sprintf("%s became the leader in term %d", seen.Member, seen.Term)
		r.regain(seen)
		clear(r.tallies) // so that no count spans two outages
	case node.LeaderLost:
		e.Kind, e.Severity = api.KindLeaderLost, warning
	case node.LeaderReplaced:
		e.Kind, e.Reason = api.KindLeaderLost, reasonReplaced
	case node.LeaderYielded:
		e.Kind, e.Severity = api.KindLeaderYielded, warning
		e.Message = fmt.Sprintf("%s gave up leadership: %s", seen.Member, seen.Reason)
	case node.MemberSilent:
		e.Kind, e.Severity = api.KindMemberSilent, warning
	case node.MemberBack:
		e.Kind = api.KindMemberBack
	case node.SnapshotInstalled:
		e.Kind, e.Message = api.KindSnapshotInstalled, fmt.Sprintf("%s caught up from the leader's snapshot at log index %d", seen.Member, seen.Index)
	default:
		return
	}
	if seen.Removed {
		e.Reason, e.Severity = reasonRemoved, note
	}
	r.add(e)
}

// regain ends the loss of a leader that turns out to lead still.
func (r *Recorder) regain(found node.Event) {
	for _, e := range slices.Backward(r.events) {
		if e.Kind == api.KindLeaderLost {
			if e.Term == found.Term && e.Until.IsZero() {
				e.Until = later(e.At, found.At.UTC())
				r.changed(e)
			}
			return
		}
	}
}

// Backup records that the node has sent a whole backup. User may be empty.
func (r *Recorder) Backup(user string, revision uint64) {
	r.own(api.TimelineEvent{Kind: api.KindBackup, User: user, Message: fmt.Sprintf("sent a backup of revision %d", revision)})
}

// Certificate records the certificate that the node presents on a port, unless it is known.
func (r *Recorder) Certificate(port, serial string, expires time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if id := r.node + "/" + port + "/" + serial; r.byID[id] == nil {
		r.add(api.TimelineEvent{
			ID: id, At: time.Now(), Kind: api.KindCertificate, Node: r.node, Subject: port,
			Message: fmt.Sprintf("%s has a new certificate on its %s port, valid until %s", r.node, port, expires.UTC().Format(time.RFC3339)),
		})
	}
}

// SpaceWarning records a warning about space. The message may include cause, unless that has no message.
func (r *Recorder) SpaceWarning(cause api.PrefixWarning, message string) {
	reason := reasonPrefix
	if cause.Message == "" || cause.Other != "" {
		reason = reasonCluster
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.add(api.TimelineEvent{At: time.Now(), Kind: api.KindSpaceShort, Severity: warning, Subject: cause.Prefix, Reason: reason, Message: message})
}

// SyncFailed records that the log store has failed or hangs.
func (r *Recorder) SyncFailed(err error) {
	r.own(api.TimelineEvent{Kind: api.KindSyncFailed, Severity: critical, Message: "cannot use its log: " + err.Error()})
}

// Synced is called after a write to the log, and records it if it was slow, unless a pause explains that.
func (r *Recorder) Synced(took time.Duration) {
	if took < slowSync {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.pausedWithin(took) {
		r.tally(tallyKey{kind: api.KindSyncSlow}, took)
	}
}

// LostWrite counts a write that was refused, or that failed, with the given problem code.
func (r *Recorder) LostWrite(reason string, refused bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if refused {
		r.ring.refused++
		r.tally(tallyKey{api.KindWritesRefused, reason}, 0)
	} else {
		r.ring.failed++
		r.tally(tallyKey{api.KindWritesFailed, reason}, 0)
	}
}

// tally counts an occurrence that has just ended. Only the first of a series wakes the goroutine
// that saves, because an overloaded node refuses thousands of writes per second.
func (r *Recorder) tally(key tallyKey, took time.Duration) {
	now := time.Now().UTC()
	if e := r.tallies[key]; e != nil && !now.Before(e.Until) && now.Sub(e.Until) < tallyGap+took && now.Sub(e.At) < tallySpan {
		e.Until = now
		e.Count++
		r.changed(e)
		return
	}
	if r.tallies == nil {
		r.tallies = make(map[tallyKey]*record)
	}
	r.tallies[key] = r.add(api.TimelineEvent{At: now.Add(-took), Until: now, Kind: key.kind, Severity: warning, Node: r.node, Reason: key.reason, Count: 1})
}

// contextEvents is how many events about leaders and members [Recorder.Local] adds on each side
// of the period. They tell when an outage that reaches into the period began and ended.
const contextEvents = 200

// Local returns the node's own records for a query, as the input of [Merge].
func (r *Recorder) Local(q api.TimelineQuery) api.Timeline {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := emptyTimeline(q)
	self := api.MemberTimeline{ID: r.node, Warning: r.warning, Points: r.ring.points(q)}
	if len(r.events) > 0 {
		self.Begins = r.events[0].At
	}
	var before, after []api.TimelineEvent
	terms := r.termsAround(q) // an outage that reaches into the period counts all of its lost writes
	for _, kept := range r.events {
		switch e := kept.TimelineEvent; {
		case overlaps(e.At, e.Until, q), countsInOutage(e) && overlaps(e.At, e.Until, terms):
			t.Events = append(t.Events, e)
		case !explainsOutages(e):
		case e.At.Before(q.Since):
			before = append(before, e)
		case len(after) < contextEvents:
			after = append(after, e)
		}
	}
	t.Events = append(append(before[max(0, len(before)-contextEvents):], t.Events...), after...)
	seenBy := []string{r.node}
	for i := range t.Events {
		t.Events[i].SeenBy = seenBy
		describe(&t.Events[i])
	}
	t.NodeID, t.Members = r.node, []api.MemberTimeline{self}
	return t
}

// termsAround widens the period of q from the election before it to shortly after the one that follows
// it. The caller must hold r.mu.
func (r *Recorder) termsAround(q api.TimelineQuery) (terms api.TimelineQuery) {
	for _, e := range r.events {
		switch terms.Until = later(terms.Until, e.At); {
		case e.Kind != api.KindLeaderElected:
		case e.At.Before(q.Since):
			terms.Since = e.At
		case e.At.After(q.Until):
			terms.Until = e.At.Add(slack + requestTimeout)
			return terms
		}
	}
	return terms
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
