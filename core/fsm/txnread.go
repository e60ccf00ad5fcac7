package fsm

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// previous returns what a mutation is about to replace.
func (s *State) previous(m *pb.Mutation) (was []KeyValue) {
	if all, isRange := m.GetAction().(*pb.Mutation_DeleteRange); isRange {
		was, _ = s.scan(&pb.Scan{From: m.GetKey(), To: all.DeleteRange.GetTo()})
	} else if rec, found := s.newest(m.GetKey()); found {
		was = []KeyValue{rec.keyValue()}
	}
	return was
}

// scan reads keys as the earlier operations left them, or at a revision, and counts the keys in the
// range.
func (s *State) scan(q *pb.Scan) (items []KeyValue, count uint64) {
	count = uint64(s.countIn(q))
	if q.GetCountOnly() {
		return nil, count
	}
	for rec := range s.selected(q, s.recordsIn(q), Value.Compare) {
		kv := rec.keyValue()
		if q.GetKeysOnly() {
			kv.Value = Value{}
		}
		items = append(items, kv)
	}
	return items, count
}

// countIn counts the keys in the range of a scan. A transaction holds the lock throughout, so at an
// older revision it examines the keys or the changes since, whichever is cheaper.
func (s *State) countIn(q *pb.Scan) (keys int) {
	r, revision := Range{string(q.GetFrom()), string(q.GetTo())}, q.GetRevision()
	if r.IsSingle() {
		_, live := s.recordAt(q.GetFrom(), revision)
		return int(number(live))
	}
	if revision == 0 {
		return s.space.live.count(r)
	}
	if keys, counted := s.countByKey(r, revision, math.MaxInt); counted {
		return keys
	}
	return s.counted(r, revision) + s.history.difference(r, s.history.after(revision))
}

// recordsIn yields the keys in the range of a scan, in their order.
func (s *State) recordsIn(q *pb.Scan) iter.Seq[record] {
	return func(yield func(record) bool) {
		r := Range{string(q.GetFrom()), string(q.GetTo())}
		if r.IsSingle() {
			if rec, live := s.recordAt(q.GetFrom(), q.GetRevision()); live {
				yield(rec)
			}
			return
		}
		if q.GetRevision() == 0 {
			s.eachLive(r, yield)
			return
		}
		s.eachVersion(s.listedThen(r, q.GetRevision()), r, func(at slot) (record, bool) { return s.versionAt(at, q.GetRevision()) }, yield)
	}
}

// selected yields the records of a range that a scan returns.
func (s *State) selected(q *pb.Scan, all iter.Seq[record], compare func(a, b Value) int) iter.Seq[record] {
	if by := q.GetSelection(); by != nil && s.since(version5) {
		all = withinBounds(all, by)
		if by.GetLimit() > 0 && (by.GetOrder() != pb.Selection_ORDER_UNSPECIFIED || by.GetDescending()) {
			all = slices.Values(smallest(all, by.GetLimit(), orderOf(by, compare)))
		}
		all = atMost(all, by.GetLimit())
	}
	return atMost(all, q.GetLimit())
}

// withinBounds yields the records whose revisions a selection admits.
func withinBounds(all iter.Seq[record], by *pb.Selection) iter.Seq[record] {
	within := func(revision, from, below uint64) bool { return revision >= from && (below == 0 || revision < below) }
	return func(yield func(record) bool) {
		for rec := range all {
			if within(rec.mod(), by.GetModFrom(), by.GetModBelow()) && within(rec.create(), by.GetCreateFrom(), by.GetCreateBelow()) && !yield(rec) {
				return
			}
		}
	}
}

// atMost yields the first n records, or all if n is 0.
func atMost(all iter.Seq[record], n uint64) iter.Seq[record] {
	if n == 0 {
		return all
	}
	return func(yield func(record) bool) {
		left := n
		for rec := range all {
			if left--; !yield(rec) || left == 0 {
				return
			}
		}
	}
}

// smallest returns the first n records of an order, sorted. It holds at most twice as many.
func smallest(all iter.Seq[record], n uint64, order func(a, b record) int) (first []record) {
	var scratch []record
	cut := func() {
		scratch = slices.Grow(scratch, len(first)/2)
		mergeSort(first, scratch, order)
		first = first[:min(n, uint64(len(first)))]
	}
	var last record // of the first n at the latest cut
	for rec := range all {
		if !last.empty() && order(rec, last) > 0 {
			continue
		}
		if first = append(first, rec); uint64(len(first))/2 >= n {
			cut()
			last = first[len(first)-1]
		}
	}
	cut()
	return first
}

// mergeSort sorts records. Its comparisons count toward a transaction's limit, so all replicas must make the
// same ones, which package slices does not promise across releases of Go.
func mergeSort(records, scratch []record, order func(a, b record) int) {
	if len(records) < 2 {
		return
	}
	left, right := records[:len(records)/2], records[len(records)/2:]
	mergeSort(left, scratch, order)
	mergeSort(right, scratch, order)
	if order(left[len(left)-1], right[0]) < 0 {
		return
	}
	left = append(scratch[:0], left...)
	for i := 0; len(left) > 0; i++ {
		if len(right) > 0 && order(right[0], left[0]) < 0 {
			records[i], right = right[0], right[1:]
		} else {
			records[i], left = left[0], left[1:]
		}
	}
}

// orderOf returns the sort order of a selection, which is total.
func orderOf(by *pb.Selection, compare func(a, b Value) int) func(a, b record) int {
	return func(a, b record) (order int) {
		switch by.GetOrder() {
		case pb.Selection_ORDER_VERSION:
			order = cmp.Compare(a.fields().version, b.fields().version)
		case pb.Selection_ORDER_CREATE_REVISION:
			order = cmp.Compare(a.create(), b.create())
		case pb.Selection_ORDER_MOD_REVISION:
			order = cmp.Compare(a.mod(), b.mod())
		case pb.Selection_ORDER_VALUE:
			order = compare(a.fields().value, b.fields().value)
		default:
			order = cmp.Compare(a.key(), b.key())
		}
		if by.GetDescending() {
			order = -order
		}
		if order == 0 {
			return cmp.Compare(a.key(), b.key())
		}
		return order
	}
}

// Look runs a read-only transaction without going through the log. It rejects whatever applying it
// would reject, and any transaction that could write.
func (s *State) Look(c *pb.Command) (r Result) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	r.Revision = s.revision
	if t := c.GetTxn(); t == nil || !command.ReadsOnly(t) {
		r.Err = ErrUnknownCommand
	} else if r.Err = s.authorize(c); r.Err == nil {
		r.Err = s.transact(t, 0, &r)
	}
	return r
}
