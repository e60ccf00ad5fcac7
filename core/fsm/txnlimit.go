package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"math/bits"
	"slices"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// All other requests wait while a replica runs a transaction, and a rejected transaction must
// change nothing. So its reads are bounded, and measured before it is applied. Results share the
// state's records, so a key in a result costs about keyBytes, whatever its value.
const (
	// maxAnswer is how many bytes a transaction can read.
	maxAnswer = 16 << 20
	// maxLargeAnswer replaces maxAnswer for a transaction that asks for it. The answer is encoded
	// as a whole, and must fit in the 256 MiB that a follower accepts from the leader.
	maxLargeAnswer = 128 << 20
	// maxResultKeys is how many keys the results of an entry can hold before its remaining
	// transactions are limited to maxAnswer.
	maxResultKeys = 2_000_000
	// maxCompared is how many keys range comparisons can examine before version 5.
	maxCompared = 100_000
	// minVisits is the minimum of [State.visitLimit] from version 5 on.
	minVisits = 1_000_000
	// maxLookedBack is how many revisions a transaction's scans can go back in total. A single scan
	// can go back as far as the history does.
	maxLookedBack = 1_000_000
	// maxHistoryPasses is how often a transaction's scans can pass a history of minVisits changes or more.
	maxHistoryPasses = 4
	// maxExamined is how many bytes of values a transaction can compare, sort or keep.
	maxExamined = 128 << 20
	// freeBytes of each value do not count toward maxExamined. The limit on visits bounds that work.
	freeBytes = 32
)

var errExamined = fmt.Errorf("%w: it may compare, sort or keep at most %d MiB of values in total: use fewer or smaller ranges, or split it",
	ErrAnswerTooLarge, maxExamined>>20)

// examine counts a number of passes over the first bytes of a value, and reports whether the transaction is
// still within maxExamined. Replicas may pack differently, so it counts as if all values were packed.
func (s *State) examine(n *txnNeeds, size, passes int) bool {
	if s.since(version13) {
		n.examined += int64(max(0, size-freeBytes)) * int64(passes)
	}
	return n.examined <= maxExamined
}

// comparedBytes returns how much of a key's value a comparison may have to read.
func comparedBytes(c *pb.Compare, rec record) int {
	operand := len(c.GetValue())
	if operand == 0 {
		return 0
	}
	size, ordered := rec.fields().value.Len(), c.GetRelation() == pb.Compare_RELATION_LESS || c.GetRelation() == pb.Compare_RELATION_GREATER
	if !ordered && size != operand {
		return 0
	}
	return min(size, operand)
}

// sortPasses returns about how often a scan examines each value that the transaction has put into its range, or 0
// if it does not sort by values. added is the number of those values.
func (s *State) sortPasses(q *pb.Scan, added int) int {
	by := q.GetSelection()
	if by.GetOrder() != pb.Selection_ORDER_VALUE {
		return 0
	}
	return 2 * bits.Len64(min(by.GetLimit(), uint64(s.countIn(q)+added)))
}

// answerLimit is how much a transaction can read.
type answerLimit struct {
	bytes   int
	reduced bool // it could read more in another entry
}

// answerLimit returns the limit for a transaction in an entry whose results already have held keys.
func (s *State) answerLimit(t *pb.Txn, resultKeys int) answerLimit {
	switch {
	case !t.GetLargeAnswer() || !s.since(version5):
		return answerLimit{bytes: maxAnswer}
	case resultKeys > maxResultKeys:
		return answerLimit{bytes: maxAnswer, reduced: true}
	}
	return answerLimit{bytes: maxLargeAnswer}
}

func (l answerLimit) exceeded() error {
	if l.reduced {
		return fmt.Errorf("%w: the limit is %d MiB while other transactions read millions of keys: try again", ErrAnswerTooLarge, l.bytes>>20)
	}
	return fmt.Errorf("%w: the limit is %d MiB of keys and values: read the range outside of a transaction, or delete it in parts or without its previous values",
		ErrAnswerTooLarge, l.bytes>>20)
}

// visitLimit returns how many keys a transaction's comparisons can examine in total. From version 5
// on, it always allows one pass over all keys, and scans can examine as many again.
func (s *State) visitLimit() int {
	if !s.since(version5) {
		return maxCompared
	}
	return max(minVisits, int(s.keys))
}

// itemsIn returns the number of keys that an answer holds from ranges.
func itemsIn(steps []StepResult) (n int) {
	for i := range steps {
		n += len(steps[i].Previous) + len(steps[i].Items) + itemsIn(steps[i].Steps)
	}
	return n
}

// readSize returns an upper bound on the size of what a get reads after mutations.
func (s *State) readSize(key []byte, mutations []*pb.Mutation) int {
	for _, m := range slices.Backward(mutations) {
		if put, ok := m.GetAction().(*pb.Mutation_Put); ok && bytes.Equal(m.GetKey(), key) {
			return len(key) + len(put.Put)
		}
	}
	rec, _ := s.newest(key)
	return rec.size()
}

// measurePrevious adds an upper bound on the size of what a mutation replaces.
func (s *State) measurePrevious(m *pb.Mutation, n *txnNeeds) error {
	if all, isRange := m.GetAction().(*pb.Mutation_DeleteRange); isRange {
		return s.checkScan(&pb.Scan{From: m.GetKey(), To: all.DeleteRange.GetTo()}, n)
	}
	n.read += s.readSize(m.GetKey(), n.mutations)
	return nil
}

// checkScan checks the revision of a scan, and counts what it reads.
func (s *State) checkScan(q *pb.Scan, n *txnNeeds) error {
	if _, err := s.readable(q.GetRevision()); err != nil {
		return err
	}
	if c := q.GetRefusedAfter(); c != nil && s.since(version5) && q.GetRevision() != s.revision && s.compactedTo(c) {
		return &CompactedError{Oldest: s.history.earliest()}
	}
	if q.GetRevision() != 0 {
		back := s.revision - q.GetRevision()
		if n.back += back; n.back > max(maxLookedBack, back) {
			return fmt.Errorf("%w: its reads may go back at most %d revisions in total: read old revisions outside of a transaction", ErrAnswerTooLarge, maxLookedBack)
		}
		if err := s.checkPastRange(q, n); err != nil {
			return err
		}
	}
	switch {
	case q.GetCountOnly():
		return nil
	case s.since(version5):
		return s.measureScan(q, n)
	}
	n.read += s.estimateScan(q, n.mutations)
	return nil
}

// checkPastRange counts the work of a scan at a revision. However little it returns, it may have to skip every
// key that the history has created or deleted. Replicas differ in which of those their indexes hold.
func (s *State) checkPastRange(q *pb.Scan, n *txnNeeds) error {
	if !s.since(version13) || (Range{string(q.GetFrom()), string(q.GetTo())}).IsSingle() {
		return nil
	}
	changes := s.history.count()
	upper := maxHistoryPasses * max(minVisits, changes)
	if n.passed += changes; n.passed > upper {
		return fmt.Errorf("%w: while the history has %d changes, it may read at most %d ranges at a revision: read them outside of a transaction",
			ErrAnswerTooLarge, changes, upper/changes)
	}
	return nil
}

// measureScan adds a close upper bound on what a scan reads after the mutations: everything they
// put into its range, plus what it would read of the keys they leave unchanged.
func (s *State) measureScan(q *pb.Scan, n *txnNeeds) error {
	size := func(record, value int) int {
		if q.GetKeysOnly() || q.GetSelection().GetValuesDropped() {
			return keyBytes + record - value
		}
		return keyBytes + record
	}
	var changed changedKeys
	if q.GetRevision() == 0 {
		changed = changedIn(Range{string(q.GetFrom()), string(q.GetTo())}, n.mutations)
	}
	passes := s.sortPasses(q, len(changed.keys))
	for key, m := range changed.keys {
		n.read += size(len(key)+len(m.GetPut()), len(m.GetPut()))
		s.examine(n, len(m.GetPut()), passes)
	}
	upper := s.visitLimit()
	unchanged := func(yield func(record) bool) {
		for rec := range s.recordsIn(q) {
			if n.visited++; n.visited > upper || !changed.has(rec.key()) && !yield(rec) {
				return
			}
		}
	}
	compare := func(a, b Value) int {
		if n.examined > maxExamined {
			return 0
		}
		order, size := a.comparePrefixes(b)
		s.examine(n, size, 2)
		return order
	}
	for rec := range s.selected(q, unchanged, compare) {
		if n.read += size(rec.size(), rec.fields().value.Len()); n.read > n.limit.bytes {
			break
		}
	}
	if n.visited > upper {
		return fmt.Errorf("%w: its reads may examine at most %d keys in total: sort or filter fewer or smaller ranges", ErrAnswerTooLarge, upper)
	}
	if n.examined > maxExamined {
		return errExamined
	}
	return nil
}

// changedKeys are the keys of a range that mutations put or delete.
type changedKeys struct {
	keys    map[string]*pb.Mutation // the last mutation of each key
	deleted []Range                 // ascending by their first keys
}

func changedIn(r Range, mutations []*pb.Mutation) (c changedKeys) {
	for _, m := range mutations {
		if all, isRange := m.GetAction().(*pb.Mutation_DeleteRange); isRange {
			if d := (Range{string(m.GetKey()), string(all.DeleteRange.GetTo())}); d.Contains(r.From) || r.Contains(d.From) {
				c.deleted = append(c.deleted, d)
			}
		} else if key := string(m.GetKey()); r.Contains(key) {
			if c.keys == nil {
				c.keys = map[string]*pb.Mutation{}
			}
			c.keys[key] = m
		}
	}
	slices.SortFunc(c.deleted, func(a, b Range) int { return cmp.Compare(a.From, b.From) })
	return c
}

// has reports whether key is changed. Calls must be in ascending key order.
func (c *changedKeys) has(key string) bool {
	for len(c.deleted) > 0 && c.deleted[0].To != "" && c.deleted[0].To <= key {
		c.deleted = c.deleted[1:]
	}
	return c.keys[key] != nil || len(c.deleted) > 0 && c.deleted[0].Contains(key)
}

// estimateScan returns an upper bound on what a scan reads after mutations, as computed before
// version 5. The scan may read keys that they add, and reads further keys in place of those they
// delete.
func (s *State) estimateScan(q *pb.Scan, mutations []*pb.Mutation) (size int) {
	upper := q.GetLimit()
	if q.GetRevision() == 0 {
		for _, m := range mutations {
			switch action := m.GetAction().(type) {
			case *pb.Mutation_Put:
				size += keyBytes + len(m.GetKey()) + len(action.Put)
			case *pb.Mutation_Delete:
				upper++
			case *pb.Mutation_DeleteRange:
				upper += uint64(s.space.live.count(Range{string(m.GetKey()), string(action.DeleteRange.GetTo())}))
			}
		}
	}
	if q.GetLimit() == 0 {
		upper = 0
	}
	for rec := range atMost(s.recordsIn(q), upper) {
		if size += keyBytes + rec.size(); q.GetKeysOnly() {
			size -= rec.fields().value.Len()
		}
		if size > maxAnswer {
			break
		}
	}
	return size
}
