package fsm

import (
	"fmt"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// The limits of the snapshot format. The cluster's own limits are lower.
const (
	maxKey   = 1<<16 - 1
	maxValue = 64 << 20
)

// writes are the mutations of one revision.
type writes struct {
	mutations []*pb.Mutation
	// values replace those of the mutations, unless they are nil. A revert would otherwise unpack all of its
	// values at once.
	values []Value
}

func (w *writes) add(m *pb.Mutation, value Value) {
	w.mutations, w.values = append(w.mutations, m), append(w.values, value)
}

// value returns what mutation i puts.
func (w writes) value(i int) Value {
	if w.values != nil {
		return w.values[i]
	}
	return ValueOf(w.mutations[i].GetPut())
}

// write applies mutations atomically, in order, at one revision. It consumes
// the revision only when something changed.
func (s *State) write(w writes) (deleted uint64, err error) {
	for i, m := range w.mutations {
		if keeps(m) || m.GetPrevious() { // only transactions support these
			return 0, ErrUnknownCommand
		}
		if err := s.checkMutation(m, w.value(i).Len()); err != nil {
			return 0, err
		}
	}
	if err := s.admit(w); err != nil {
		return 0, err
	}
	revision, changed := s.revision+1, false
	for i, m := range w.mutations {
		n, did := s.mutate(m, w.value(i), revision)
		deleted += n
		changed = changed || did
	}
	if changed {
		s.revision = revision
	}
	return deleted, nil
}

func (s *State) checkMutation(m *pb.Mutation, valueLen int) error {
	switch m.GetAction().(type) {
	case *pb.Mutation_Put:
		if len(m.Key) > s.cluster.limits.key || valueLen > s.cluster.limits.value {
			return ErrTooLarge
		}
	case *pb.Mutation_Delete:
	case *pb.Mutation_DeleteRange:
		return nil
	default:
		return ErrUnknownCommand
	}
	return checkKey(m.GetKey())
}

func checkKey(key []byte) error {
	if len(key) == 0 {
		return ErrEmptyKey
	}
	return nil
}

// mutate carries out a mutation that was checked.
func (s *State) mutate(m *pb.Mutation, value Value, revision uint64) (deleted uint64, changed bool) {
	switch action := m.GetAction().(type) {
	case *pb.Mutation_Put:
		s.put(m.Key, fieldsOfPut(m, value), revision)
		s.journalLast()
		return 0, true
	case *pb.Mutation_Delete:
		if s.delete(m.Key, revision) {
			s.journalLast()
			deleted = 1
		}
	case *pb.Mutation_DeleteRange:
		deleted = s.deleteRange(Range{string(m.Key), string(action.DeleteRange.GetTo())}, revision)
	}
	return deleted, deleted > 0
}

// put writes a new version of a key. It sets the revisions and the version in f.
func (s *State) put(key []byte, f fields, revision uint64) {
	f.create, f.mod, f.version = revision, revision, 1
	h := s.space.table.hash(key)
	at, ok := s.space.table.find(h, key)
	if ok && s.bulkDeleted(at) {
		s.space.table.remove(at)
		ok = false
	}
	if !ok {
		rec := s.donor.record(key, f)
		at = s.space.insert(h, rec)
		s.advance(at, record{}, rec, revision)
		s.addToIndex(at, f.lease)
		return
	}
	old := s.space.entry(at).rec
	if !old.live() {
		s.space.dead.remove(at)
		s.advance(at, record{}, s.donor.record(key, f), revision)
		s.addToIndex(at, f.lease)
		return
	}
	previous := old.fields()
	f.create, f.version = previous.create, previous.version+1
	rec := s.donor.record(key, f)
	if f.lease != previous.lease {
		s.removeFromIndex(at, previous.lease)
		s.advance(at, old, rec, revision)
		s.addToIndex(at, f.lease)
		return
	}
	s.advance(at, old, rec, revision)
	if rec.size() != old.size() {
		s.indexFor(f.lease).resize(rec.key(), old.size(), rec.size())
	}
}

// delete reports whether the key existed.
func (s *State) delete(key []byte, revision uint64) bool {
	at, ok := s.find(key)
	if !ok || !s.space.entry(at).rec.live() {
		return false
	}
	s.deleteSlot(at, revision)
	return true
}

// deleteSlot deletes a key that exists.
func (s *State) deleteSlot(at slot, revision uint64) {
	old := s.space.entry(at).rec
	s.removeFromIndex(at, old.fields().lease)
	s.advance(at, old, newTombstone(old.key(), revision), revision)
	s.space.dead.insert(at)
}

// advance makes rec the newest version of an entry. old is the live version it supersedes, or
// empty. A leftover tombstone must not be passed, because its presence depends on when the history
// was last swept.
func (s *State) advance(at slot, old, rec record, revision uint64) {
	is, was, live := rec.sum(), uint64(0), rec.live()
	if live {
		s.countLive(rec, is)
	}
	if !old.empty() {
		was = old.sum()
		s.keys--
		s.size -= keyBytes + uint64(old.size())
		s.sum -= was
	}
	if s.quotas != nil {
		s.account(rec.key(), usageOf(rec).minus(usageOf(old)))
	}
	e := s.space.entry(at)
	c := change{rec: rec, old: old, revision: revision, at: at, deleted: !live}
	s.history.link(&c, e.last)
	e.rec, e.last = rec, s.history.next
	s.history.add(c, changeBytes+uint64(old.size()), changeSum(is, was))
}

// countLive adds a new live version to the totals.
func (s *State) countLive(rec record, hash uint64) {
	s.keys++
	s.size += keyBytes + uint64(rec.size())
	s.sum += hash
}

// newest returns the record of a live key.
func (s *State) newest(key []byte) (record, bool) {
	at, ok := s.find(key)
	if !ok {
		return record{}, false
	}
	rec := s.space.entry(at).rec
	return rec, rec.live()
}

// keyBytes is the overhead that a key counts toward the quota, roughly what the state needs to
// index it.
const keyBytes = 64

// quotaBytes returns what a [demand] counts for a live record, or 0 for the empty one.
func (r record) quotaBytes() int64 {
	if r.empty() {
		return 0
	}
	return keyBytes + int64(len(r.key())+r.fields().value.Len())
}

// admit checks that the leases of mutations exist, and that the quotas allow what they add. The
// caller must then carry them out.
func (s *State) admit(w writes) error {
	added := uint64(0)
	for i, m := range w.mutations {
		if m.GetLease() != 0 && !s.leases.exists(m.GetLease()) {
			return ErrNoLease
		}
		if _, isPut := m.GetAction().(*pb.Mutation_Put); isPut {
			added += keyBytes + uint64(len(m.GetKey())+w.value(i).Len())
		}
	}
	quota, size := s.cluster.limits.quota, s.size+added
	roomy := quota == 0 || size <= quota/2 || size <= min(quota, s.reserveFrom()) // no reserve exceeds half
	if added == 0 || roomy && !s.quotas.limitAny(w.mutations) {
		return nil
	}
	d := s.demandOf(w, added)
	if err := s.checkDemand(d); err != nil {
		return err
	}
	s.enterReserve(d)
	return nil
}

// checkQuota refuses to grow the state beyond its quota.
func (s *State) checkQuota(growth int64) error {
	if quota := s.cluster.limits.quota; quota != 0 && growth > 0 && s.size+uint64(growth) > quota {
		if leases := s.leases.usage(); uint64(leases.Bytes) >= s.size/4 && leases.Count > 1 {
			return &fullOfLeasesError{leases, s.size, quota}
		}
		return fmt.Errorf("%w: %d of %d bytes are in use", ErrFull, s.size, quota)
	}
	return nil
}

// HistorySize returns the bytes used by superseded versions that are still readable.
func (s *State) HistorySize() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.history.bytes()
}

// Size returns how many bytes of its quota the state uses: keys, values, leases,
// and 64 bytes for each.
func (s *State) Size() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.size
}

// prefetch loads the keys that commands are about to change into the CPU cache. A lookup makes
// three dependent memory accesses, and a large state does not fit in the cache. Prefetching lets
// the CPU overlap the misses of many keys.
type prefetch struct {
	slots []slot
	read  byte // keeps the compiler from eliminating the loads
}

// keys prefetches the keys that commands write or delete.
func (p *prefetch) keys(of *keyspace, commands []*pb.Command) {
	p.slots = p.slots[:0]
	for _, c := range commands {
		for _, m := range c.GetWrite().GetMutations() {
			if s, ok := of.table.guess(of.table.hash(m.Key)); ok {
				p.slots = append(p.slots, s)
			}
		}
	}
	for _, s := range p.slots {
		p.read += of.entry(s).rec.text()[0]
	}
}
