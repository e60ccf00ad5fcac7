package fsm

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
	"github.com/forkbikash/keyval/core/internal/rule"
)

// MaxRevertKeys bounds the keys in the range of a revert, because other requests wait for it.
const MaxRevertKeys = 1_000_000

// revert writes the differences between now and an earlier moment. Replicas have equal histories
// and journals, so they find the same.
func (s *State) revert(r *pb.Revert, result *Result) error {
	var w writes
	plan := revertPlan{Revert: r, state: s, lock: locked{}, version8: !s.since(version9)}
	err := plan.run(func(p pair) {
		if p.then.absent() {
			w.add(command.Delete(bytesOf(p.key)), Value{})
		} else {
			w.add(p.then.rec.asPut())
		}
	})
	if err == nil {
		_, err = s.write(w)
	}
	if err == nil {
		*result = plan.result
	}
	return err
}

// DryRun returns the result that a revert would have now. Its Revision is the one that it examined.
// Writes proceed meanwhile.
func (s *State) DryRun(c *pb.Command) Result {
	if c.GetRevert() == nil {
		return Result{Err: ErrUnknownCommand}
	}
	if err := s.Authorize(c); err != nil {
		return Result{Revision: s.Revision(), Err: err}
	}
	r := c.GetRevert()
	s.mu.RLock()
	d := &demand{quotas: s.quotas, grouped: true}
	s.mu.RUnlock()
	var longestKey, longestValue int
	plan := revertPlan{Revert: r, state: s, lock: s.mu.RLocker()}
	err := plan.run(func(p pair) {
		if d.add(p.key, p.now.quotaBytes(), p.then.rec.quotaBytes(), Value{}); !p.then.absent() {
			longestKey, longestValue = max(longestKey, len(p.key)), max(longestValue, p.then.rec.fields().value.Len())
		}
	})
	s.mu.RLock()
	defer s.mu.RUnlock()
	switch limits := &s.cluster.limits; {
	case err != nil, rule.Off(rule.DryRunLimits):
	case longestKey > limits.key || longestValue > limits.value:
		err = ErrTooLarge
	default:
		err = s.checkDemand(d)
	}
	if err != nil {
		return Result{Revision: s.revision, Err: err}
	}
	return plan.result
}

// revertPlan finds the keys that a revert changes.
type revertPlan struct {
	*pb.Revert
	comparison
	result Result

	released map[string]bool // keys that had a lease at the expected revision, and are gone
}

// run calls change for each key that the revert writes or deletes, and counts them in the result.
func (r *revertPlan) run(change func(pair)) error {
	r.Range = Range{string(r.GetFrom()), string(r.GetTo())}
	if r.GetChange() {
		return r.runChange(change)
	}
	r.then = Span{r.GetRevision(), max(r.GetRevision(), r.GetLastRevision())}
	if err := r.admit(); err != nil {
		return err
	}
	if err := r.checkUnchanged(); err != nil {
		return err
	}
	var unknown, recreated KeyList
	err := r.eachLimited(func(p pair) {
		switch {
		case !p.differs():
		case p.leased():
			r.result.Skipped++
		case !p.then.known:
			r.result.Skipped++
			unknown.add(p.key)
		case p.then.absent():
			r.result.Deleted++
			change(p)
		case p.now.empty() && r.deletedSinceExpected(p.key):
			recreated.add(p.key)
		default:
			r.result.Written++
			change(p)
		}
	})
	switch {
	case err != nil:
		return err
	case recreated.Count > 0:
		return &ChangedError{KeyList: recreated, Expected: r.GetExpectedRevision()}
	case !r.GetPartial() && (unknown.Count > 0 || r.incomplete):
		return &IncompleteError{KeyList: unknown, Deletions: r.incomplete}
	}
	r.result.Revision, r.result.Incomplete = r.now, r.incomplete && !r.version8 && !rule.Off(rule.PartialGaps)
	return nil
}

// admit checks that the range can be reverted, and notes the newest revision.
func (r *revertPlan) admit() error {
	r.lock.Lock()
	defer r.lock.Unlock()
	s := r.state
	switch {
	case !s.since(version8):
		return fmt.Errorf("%w: a revert requires version %d", ErrMinVersion, version8)
	case s.space.live.count(r.Range) > MaxRevertKeys:
		return ErrRevertTooLarge
	}
	r.now = s.revision
	// A restore replaces all keys, whatever their revisions are.
	if expected := r.GetExpectedRevision(); expected > 0 && s.clock.restoredAfter(expected) {
		return &ChangedError{Expected: expected, Restored: true}
	}
	return nil
}

// checkUnchanged returns a *[ChangedError] if keys without a lease were written or deleted after the
// expected revision, unless that is 0.
func (r *revertPlan) checkUnchanged() error {
	c, expected := r.comparison, r.GetExpectedRevision()
	if expected == 0 || expected == c.now {
		return nil
	}
	c.then, r.released = Span{expected, expected}, map[string]bool{}
	changed := &ChangedError{Expected: expected}
	err := c.eachLimited(func(p pair) {
		switch then := p.then; {
		case p.unchanged():
		case then.rec.permanent(), p.now.permanent(), p.now.empty() && !then.known:
			changed.add(p.key)
		case p.now.empty():
			r.released[p.key] = true
		}
	})
	if err == nil && changed.Count > 0 {
		return changed
	}
	return err
}

// deletedSinceExpected reports whether a key that is absent now may have existed at the expected
// revision, with a lease or without a trace. A dry run then did not announce that it is created.
func (r *revertPlan) deletedSinceExpected(key string) bool {
	if r.released == nil || r.version8 || rule.Off(rule.ExpectSkipped) {
		return false
	}
	r.lock.Lock()
	defer r.lock.Unlock()
	s, expected := r.state, r.GetExpectedRevision()
	return r.released[key] || expected < s.history.oldest && (!s.since(version9) || s.journal.forgot(key, expected))
}

// eachLimited is each for a revert.
func (c *comparison) eachLimited(visit func(pair)) error {
	keys := 0
	err := c.each(func(p pair) bool {
		visit(p)
		keys++
		return keys <= MaxRevertKeys
	})
	if keys > MaxRevertKeys {
		return ErrRevertTooLarge
	}
	return err
}

// purge removes the superseded versions of a range from everything that a snapshot holds, and counts
// them. The history has no gaps, so it is compacted up to the last of them.
func (s *State) purge(p *pb.Purge) (versions uint64, err error) {
	if !s.since(version8) {
		return 0, fmt.Errorf("%w: a purge requires version %d", ErrMinVersion, version8)
	}
	r, h := Range{string(p.GetFrom()), string(p.GetTo())}, &s.history
	s.journal.remove(r, func(e *edit) {
		if !e.before.empty() && !e.isErased() && e.revision <= h.oldest {
			versions++
		}
	})
	superseded, last := h.superseded(r)
	h.forget(last)
	for len(s.kept.all) > 0 && s.kept.all[0].revision < h.oldest {
		s.kept.release(0)
	}
	s.purgeAnswers(r)
	s.staged = staged{} // a backup may hold the versions too
	s.purged = s.index
	return versions + superseded, nil
}

// superseded counts the versions of a range that only the history holds, and returns the revision
// that superseded the last of them.
func (h *history) superseded(r Range) (versions, last uint64) {
	for n := h.floor; n < h.next; n++ {
		c, found := h.change(n), 0
		if c.rec.empty() {
			found = h.bulk(n).trees.count(r)
		} else if !c.old.empty() && r.Contains(c.old.key()) {
			found = 1
		}
		if found > 0 {
			versions, last = versions+uint64(found), c.revision
		}
	}
	return versions, last
}

// purgeAnswers empties the remembered answers that hold a value of the range. A retry of such a
// request gets [ErrAnswerGone].
func (s *State) purgeAnswers(r Range) {
	gone := string(appendNumber(nil, fieldGone, 1))
	for i := range s.dedup.sessions {
		own := &s.dedup.sessions[i]
		for j := range own.answers.list() {
			if a := &own.answers.list()[j]; a.reveals(r) {
				s.forgetAnswer(own, a)
				a.result = gone
				s.noteAnswer(own, a)
			}
		}
	}
	for i := range s.dedup.keyed.list() {
		if a := &s.dedup.keyed.list()[i]; a.reveals(r) {
			s.dedup.keyedBytes -= a.bytes()
			s.otherSum -= a.hash()
			a.result = gone
			s.dedup.keyedBytes += a.bytes()
			s.otherSum += a.hash()
		}
	}
}

// reveals reports whether an answer holds a value of a range, or its hash.
func (a *answer) reveals(r Range) bool {
	var m snapshotpb.Result
	return proto.Unmarshal(bytesOf(a.result), &m) == nil && stepsRead(m.GetSteps(), r)
}

func stepsRead(steps []*snapshotpb.Step, r Range) bool {
	inRange := func(i *snapshotpb.Item) bool { return r.Contains(string(i.GetKey().GetKey())) }
	return slices.ContainsFunc(steps, func(step *snapshotpb.Step) bool {
		return step.GetKey() != nil && r.Contains(string(step.GetKey().GetKey())) ||
			slices.ContainsFunc(step.GetPrevious(), inRange) || slices.ContainsFunc(step.GetItems(), inRange) || stepsRead(step.GetSteps(), r)
	})
}

// Purged returns the index of the newest entry that purged versions, or 0. Log entries and snapshots
// from before it may still hold them.
func (s *State) Purged() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.purged
}
