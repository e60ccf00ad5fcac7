package fsm

import (
	"fmt"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

// maxRevertKeys bounds the keys in the range of a revert, because other requests wait for it.
const maxRevertKeys = 1_000_000

// revert writes the differences between now and an earlier revision. Replicas have equal histories
// and journals, so they find the same.
func (s *State) revert(r *pb.Revert, result *Result) error {
	var mutations []*pb.Mutation
	err := s.planRevert(r, locked{}, result, func(p pair) {
		if p.then == "" {
			mutations = append(mutations, command.Delete(bytesOf(p.key)))
		} else {
			mutations = append(mutations, command.Put(bytesOf(p.key), bytesOf(p.then.fields().value)))
		}
	})
	if err == nil {
		_, err = s.write(mutations)
	}
	if err != nil {
		*result = Result{}
	}
	return err
}

// DryRun returns the result that a revert would have now, apart from the limits on size. Its
// Revision is the one that it examined. Writes proceed meanwhile.
func (s *State) DryRun(c *pb.Command) (r Result) {
	if c.GetRevert() == nil {
		return Result{Err: ErrUnknownCommand}
	}
	err := s.Authorize(c)
	if err == nil {
		err = s.planRevert(c.GetRevert(), s.mu.RLocker(), &r, func(pair) {})
	}
	if err != nil {
		return Result{Revision: s.Revision(), Err: err}
	}
	return r
}

// planRevert calls change for each key that a revert writes or deletes, and counts them in result.
func (s *State) planRevert(r *pb.Revert, lock sync.Locker, result *Result, change func(pair)) (err error) {
	c := comparison{state: s, lock: lock, Range: Range{string(r.GetFrom()), string(r.GetTo())}, then: r.GetRevision()}
	if c.now, err = s.admitRevert(c.Range, lock); err != nil {
		return err
	}
	if err := c.checkUnchanged(r.GetExpectedRevision()); err != nil {
		return err
	}
	var unknown KeyList
	err = c.eachLimited(func(p pair) {
		switch {
		case !p.differs():
		case p.leased():
			result.Skipped++
		case p.unknown:
			result.Skipped++
			unknown.add(p.key)
		case p.then == "":
			result.Deleted++
			change(p)
		default:
			result.Written++
			change(p)
		}
	})
	if err == nil && !r.GetPartial() && (unknown.Count > 0 || c.incomplete()) {
		err = &IncompleteError{KeyList: unknown, Deletions: c.incomplete()}
	}
	result.Revision = c.now
	return err
}

// admitRevert checks that a range can be reverted, and returns the newest revision.
func (s *State) admitRevert(r Range, lock sync.Locker) (uint64, error) {
	lock.Lock()
	defer lock.Unlock()
	switch {
	case !s.since(version8):
		return 0, fmt.Errorf("%w: a revert requires version %d", ErrMinVersion, version8)
	case s.space.live.count(r) > maxRevertKeys:
		return 0, ErrRevertTooLarge
	}
	return s.revision, nil
}

// checkUnchanged returns a *[ChangedError] if keys without a lease were written or deleted after a
// revision, unless that is 0. It works on a copy of the comparison.
func (c comparison) checkUnchanged(expected uint64) error {
	if expected == 0 || expected == c.now {
		return nil
	}
	c.then = expected
	changed := &ChangedError{Expected: expected}
	err := c.eachLimited(func(p pair) {
		if (p.unknown || p.then != p.now) && (p.then.permanent() || p.now.permanent() || p.now == "" && p.unknown) {
			changed.add(p.key)
		}
	})
	if err == nil && changed.Count > 0 {
		return changed
	}
	return err
}

// eachLimited is each for a revert.
func (c *comparison) eachLimited(visit func(pair)) error {
	keys := 0
	err := c.each(func(p pair) bool {
		visit(p)
		keys++
		return keys <= maxRevertKeys
	})
	if keys > maxRevertKeys {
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
		if e.before != "" && e.revision <= h.oldest {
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
		if c.rec == "" {
			found = h.bulk(n).trees.count(r)
		} else if c.old != "" && r.Contains(c.old.key()) {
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
