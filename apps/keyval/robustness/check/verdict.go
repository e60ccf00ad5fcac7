package check

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Rule names a guarantee.
type Rule string

// The guarantees that a history is checked against.
const (
	Linearizable Rule = "linearizable" // the calls on each key are linearizable
	RealTime     Rule = "real time"    // a later call never shows an older revision
	Session      Rule = "session"      // a client never goes back in time, whichever node answers
	WatchOrder   Rule = "watch"        // all watches deliver the same events, in order, exactly once
	Lost         Rule = "lost"         // no acknowledged write is lost
	Once         Rule = "once"         // no write is applied twice, and no refused write is applied
	TrueRead     Rule = "read"         // every read shows the state at the revision that it names
	Total        Rule = "sum"          // transactions are atomic
	LeaseEarly   Rule = "lease"        // no lease ends early
	Exclusive    Rule = "lock"         // fencing tokens only grow, and only the holder writes
	SameState    Rule = "checksum"     // nodes that applied the same index have the same state
)

// Violation describes a breach of a rule.
type Violation struct {
	Rule   Rule
	Detail string
	Key    string // for Linearizable: see [History.Visualize]
}

func (v Violation) String() string { return fmt.Sprintf("%s: %s", v.Rule, v.Detail) }

// Verdict is the result of a check.
type Verdict struct {
	Violations []Violation
	// Undecided lists the keys whose linearizability check timed out.
	Undecided []string
}

// maxViolations limits the violations reported per rule, since one bug causes many.
const maxViolations = 5

func (v *Verdict) add(rule Rule, format string, a ...any) { v.addFor("", rule, format, a...) }

func (v *Verdict) addFor(key string, rule Rule, format string, a ...any) {
	count := 0
	for _, old := range v.Violations {
		if old.Rule == rule {
			count++
		}
	}
	if count < maxViolations {
		v.Violations = append(v.Violations, Violation{Rule: rule, Detail: fmt.Sprintf(format, a...), Key: key})
	}
}

// Violated reports whether the rule was violated.
func (v *Verdict) Violated(rule Rule) bool {
	return slices.ContainsFunc(v.Violations, func(x Violation) bool { return x.Rule == rule })
}

func (v *Verdict) String() string {
	var lines []string
	for _, x := range v.Violations {
		lines = append(lines, x.String())
	}
	for _, key := range v.Undecided {
		lines = append(lines, "undecided: "+key)
	}
	return strings.Join(lines, "\n")
}

// Check checks the history against every rule, spending at most patience on each key. Call
// it outside a testing/synctest bubble.
func (h *History) Check(patience time.Duration) Verdict {
	h.mu.Lock()
	defer h.mu.Unlock()
	var v Verdict
	h.checkRegisters(&v, patience)
	h.checkRealTime(&v)
	h.checkSessions(&v)
	h.checkStates(&v)
	if log := h.readLog(&v); log != nil {
		log.checkWrites(&v, h.Ops, h.Locks)
		log.checkReads(&v, h.Ops)
		log.checkSums(&v, h.Sums)
		log.checkLocks(&v, h.Locks)
	}
	h.checkLeases(&v)
	return v
}

// checkRealTime checks that revisions follow real-time order across all keys. A call that
// started after another returned must show at least that call's revision, and a write must
// show a later one.
func (h *History) checkRealTime(v *Verdict) {
	var begun []*Op
	for i := range h.Ops {
		if o := &h.Ops[i]; o.Outcome == Done && o.Revision > 0 && (o.Current || o.writes()) {
			begun = append(begun, o)
		}
	}
	ended := slices.Clone(begun)
	slices.SortFunc(begun, func(a, b *Op) int { return cmp.Compare(a.Call, b.Call) })
	slices.SortFunc(ended, func(a, b *Op) int { return cmp.Compare(a.Return, b.Return) })
	var newest *Op
	for _, o := range begun {
		for len(ended) > 0 && ended[0].Return < o.Call {
			if newest == nil || ended[0].Revision > newest.Revision {
				newest = ended[0]
			}
			ended = ended[1:]
		}
		if newest == nil {
			continue
		}
		changed := o.writes() && !o.Failed
		if o.Revision < newest.Revision || changed && o.Revision == newest.Revision {
			v.add(RealTime, "%s shows revision %d, but %s was answered before it began", o.describe(), o.Revision, newest.describe())
		}
	}
}

// checkSessions checks that no call, not even a stale read, shows an older revision than
// its client has already seen.
func (h *History) checkSessions(v *Verdict) {
	byClient := make(map[string][]*Op)
	for i := range h.Ops {
		if o := &h.Ops[i]; o.Outcome == Done && o.Revision > 0 && o.Client != "" {
			byClient[o.Client] = append(byClient[o.Client], o)
		}
	}
	for _, begun := range byClient {
		ended := slices.Clone(begun)
		slices.SortStableFunc(begun, func(a, b *Op) int { return cmp.Compare(a.Call, b.Call) })
		slices.SortStableFunc(ended, func(a, b *Op) int { return cmp.Compare(a.Return, b.Return) })
		seen := uint64(0)
		for _, o := range begun {
			for len(ended) > 0 && ended[0].Return < o.Call {
				seen = max(seen, ended[0].Revision)
				ended = ended[1:]
			}
			if o.Revision < seen {
				v.add(Session, "%s shows revision %d after the same client had seen %d", o.describe(), o.Revision, seen)
			}
		}
	}
}

// checkStates compares the nodes' checksums.
func (h *History) checkStates(v *Verdict) {
	first := make(map[uint64]State)
	for _, s := range h.States {
		known, ok := first[s.Index]
		if !ok {
			first[s.Index] = s
			continue
		}
		if known.Checksum != s.Checksum {
			v.add(SameState, "at index %d, %s has checksum %s and %s has %s", s.Index, known.Node, known.Checksum, s.Node, s.Checksum)
		}
	}
}
