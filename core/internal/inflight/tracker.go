package inflight

import (
	"context"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/await"
	"github.com/forkbikash/keyval/core/internal/rule"
)

const (
	// tagVersion is the first version whose commands can have a tag.
	tagVersion = 11
	// maxWait bounds the wait for an election, also for a caller without a deadline.
	maxWait = 10 * time.Second
	// checkInterval is how often a waiting caller checks whether to give up.
	checkInterval = 25 * time.Millisecond
)

// Node is what a [Tracker] needs from its node. Its methods are called concurrently.
type Node interface {
	// TermOf returns the term in which a member leads, or 0 if that is not known.
	TermOf(leader string) uint64
	// HeardLeader reports whether the node still follows the leader of term, and has heard from it
	// after the given time.
	HeardLeader(term uint64, after time.Time) bool
	// SeesElection reports whether there is a sign that a majority is electing a leader after term.
	SeesElection(term uint64) bool
	// CutOff reports whether the node has failed to reach a majority, or has heard no leader for d.
	CutOff(d time.Duration) bool
	// Stuck reports whether the node cannot apply entries, because it has stopped or its disk hangs.
	Stuck() bool
}

// Config says how long a node waits for a sign of an election. Without one, it probably has no quorum.
type Config struct {
	// MinWait is for a node that was paused, and finds the new leader's requests waiting.
	MinWait time.Duration
	// FollowerWait is for a follower that has lost the leader's response, unless it is cut off. A leader
	// that steps down has already waited for a quorum.
	FollowerWait time.Duration
}

// A Tracker matches a node's open attempts with the entries that it applies. It is safe for
// concurrent use.
type Tracker struct {
	cfg     Config
	node    Node
	origin  uint64
	spare   sync.Pool // of attempts that have ended
	decided await.Signal

	mu        sync.Mutex
	term      uint64              // of the last applied entry
	last      uint64              // number of the last tag
	forwarded map[uint64]*Attempt // by number
	entries   map[position]*Entry
}

type position struct{ index, term uint64 }

// New returns the tracker of a node. It starts nothing.
func New(cfg Config, n Node) *Tracker {
	return &Tracker{
		cfg: cfg, node: n, origin: rand.Uint64() | 1,
		spare:     sync.Pool{New: func() any { return new(Attempt) }},
		forwarded: map[uint64]*Attempt{}, entries: map[position]*Entry{},
	}
}

// An Owner is a node that has a tracker. Its method is unexported, so that the node's users do not see it.
type Owner interface{ tracker() *Tracker }

// A Holder makes the type that embeds it an [Owner]. The zero value has no tracker.
type Holder struct{ t *Tracker }

// Hold returns the holder of t.
func Hold(t *Tracker) Holder { return Holder{t} }

func (h Holder) tracker() *Tracker { return h.t }

// Of returns the tracker of a node.
func Of(node Owner) *Tracker { return node.tracker() }

// Outcome is what became of an attempt.
type Outcome int

// The outcomes.
const (
	open    Outcome = iota
	Unknown         // it may have taken effect, or still may
	Applied         // it has taken effect
	Lost            // it has had no effect, and never will
)

// An Attempt is a forwarded write. A nil *Attempt is one without a tag.
type Attempt struct {
	t      *Tracker
	tag    Tag
	fields [2 * fieldBytes]byte // saves most writes an allocation

	outcome Outcome // guarded by t.mu, like result
	result  fsm.Result
}

// Forward begins an attempt, before the write is sent to the leader. The caller must end it. Forward
// returns nil if the write cannot be tagged, or if t is nil.
func (t *Tracker) Forward(leader string) *Attempt {
	if t == nil {
		return nil
	}
	term := t.node.TermOf(leader)
	t.mu.Lock()
	defer t.mu.Unlock()
	if term == 0 || term < t.term {
		return nil
	}
	t.last++
	a := t.spare.Get().(*Attempt)
	a.t, a.tag = t, Tag{t.origin, t.last, term}
	t.forwarded[t.last] = a
	return a
}

// Prepend returns the tag of a, followed by fields, which are encoded as in streams of operations.
// The result is valid until a ends.
func (a *Attempt) Prepend(fields []byte) []byte {
	if a == nil {
		return fields
	}
	return append(a.tag.appendField(a.fields[:0]), fields...)
}

// Await waits for the outcome of a write whose response was lost. The result is for [Applied].
func (a *Attempt) Await(ctx context.Context) (fsm.Result, Outcome) {
	if a == nil {
		return fsm.Result{}, Unknown
	}
	if o := a.t.await(ctx, &a.outcome, a.tag.Term, a.t.cfg.FollowerWait); o != Applied {
		return fsm.Result{}, o
	}
	return a.result, Applied
}

// AwaitApplied waits for the result of a write that the leader has applied. It reports false if this node does not
// apply it in time, or skips it.
func (a *Attempt) AwaitApplied(ctx context.Context) (fsm.Result, bool) {
	if a == nil {
		return fsm.Result{}, false
	}
	for {
		decided := a.t.decided.Next()
		a.t.mu.Lock()
		o, result := a.outcome, a.result
		a.t.mu.Unlock()
		if o != open || a.t.node.Stuck() || !await.SleepOrWake(ctx, checkInterval, decided) {
			return result, o == Applied
		}
	}
}

// End releases a.
func (a *Attempt) End() {
	if a == nil {
		return
	}
	a.t.mu.Lock()
	delete(a.t.forwarded, a.tag.Number)
	a.t.mu.Unlock()
	a.outcome, a.result = open, fsm.Result{}
	a.t.spare.Put(a)
}

// An Entry is an attempt of the leader itself. The outcome of the zero value is unknown.
type Entry struct {
	t    *Tracker
	term uint64

	outcome Outcome // guarded by t.mu, like results
	results []fsm.Result
}

// Appended begins to track e, before any other member can have it.
func (t *Tracker) Appended(e *Entry, index, term uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e.t, e.term = t, term
	t.entries[position{index, term}] = e
}

// Await waits for the outcome of an entry whose leader was deposed. The results are for [Applied].
func (e *Entry) Await(ctx context.Context) ([]fsm.Result, Outcome) {
	if e.t == nil {
		return nil, Unknown
	}
	if o := e.t.await(ctx, &e.outcome, e.term, e.t.cfg.MinWait); o != Applied {
		return nil, o
	}
	return e.results, Applied
}

// await waits until an attempt of term has an outcome, for as long as an election may bring one.
func (t *Tracker) await(ctx context.Context, outcome *Outcome, term uint64, patience time.Duration) Outcome {
	ctx, cancel := context.WithTimeout(ctx, max(maxWait, patience))
	defer cancel()
	began, electing := time.Now(), false
	for {
		decided := t.decided.Next()
		t.mu.Lock()
		o := *outcome
		t.mu.Unlock()
		electing = electing || t.node.SeesElection(term)
		switch waited := time.Since(began); {
		case o != open:
			return o
		case ctx.Err() != nil, t.node.Stuck(), t.node.HeardLeader(term, began.Add(patience)):
			return Unknown
		case !electing && waited >= t.cfg.MinWait && (waited >= patience || t.node.CutOff(patience)):
			return Unknown
		case rule.Off(rule.LaterTerm) && electing:
			return Lost
		}
		await.SleepOrWake(ctx, checkInterval, decided)
	}
}

// Electing reports whether the node sees an election whose winner's entries it has yet to apply. It
// returns false if t is nil.
func (t *Tracker) Electing() bool {
	if t == nil {
		return false
	}
	t.mu.Lock()
	term := t.term
	t.mu.Unlock()
	return t.node.SeesElection(term) && !t.node.Stuck()
}

// KeepsResults reports whether [Tracker.Applied] may keep the slice of results of the next entry.
func (t *Tracker) KeepsResults() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.entries) > 0
}

// Applied must be called for each entry with commands, once readers can see its changes.
func (t *Tracker) Applied(e fsm.Entry, results []fsm.Result) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before := len(t.forwarded) + len(t.entries)
	if e.Version < tagVersion { // its leader may run a release that drops tags
		t.endForwarded(Unknown, math.MaxUint64)
	}
	if e.Term > t.term {
		t.term = e.Term
		t.endForwarded(Lost, e.Term)
		t.endEntries(Lost, e.Term)
	}
	if at := (position{e.Index, e.Term}); t.entries[at] != nil && !rule.Off(rule.OwnEntry) {
		t.entries[at].outcome, t.entries[at].results = Applied, results
		delete(t.entries, at)
	}
	if len(t.forwarded) > 0 && !rule.Off(rule.OwnTag) {
		t.matchTags(e, results)
	}
	if len(t.forwarded)+len(t.entries) < before {
		t.decided.Send()
	}
}

func (t *Tracker) matchTags(e fsm.Entry, results []fsm.Result) {
	for i, c := range e.Commands {
		if c.GetTagOrigin() != t.origin || results[i].Err != nil {
			continue
		}
		if a := t.forwarded[c.GetTagNumber()]; a != nil {
			a.outcome, a.result = Applied, results[i]
			delete(t.forwarded, a.tag.Number)
		}
	}
}

// Skipped must be called when a snapshot replaces the state, with the term of its last entry.
func (t *Tracker) Skipped(term uint64) {
	if rule.Off(rule.SkippedEntries) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.endForwarded(Unknown, term+1)
	t.endEntries(Unknown, term+1)
	t.decided.Send()
}

// endForwarded gives an outcome to the forwarded writes of the terms before the given one.
func (t *Tracker) endForwarded(o Outcome, term uint64) {
	for number, a := range t.forwarded {
		if a.tag.Term < term {
			a.outcome = o
			delete(t.forwarded, number)
		}
	}
}

// endEntries is like endForwarded for the node's own entries.
func (t *Tracker) endEntries(o Outcome, term uint64) {
	for at, e := range t.entries {
		if at.term < term {
			e.outcome = o
			delete(t.entries, at)
		}
	}
}
