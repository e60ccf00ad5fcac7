package fsm

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/internal/rule"
)

// Lease keeps its keys alive for a limited time. The state has no clock: the leader measures the
// time since the grant or last renewal, and proposes to revoke the expired generation. If a renewal
// is applied first, the revocation is rejected.
type Lease struct {
	ID uint64
	// TTL is how long it lasts after the grant and each renewal.
	TTL time.Duration
	// Generation is at least 1, and goes up with each renewal. Since version 11, it begins above
	// that of every lease that has ended.
	Generation uint64
	// Keys is the number of attached keys.
	Keys int
	// Owner is the id of the owning user, or 0 for none.
	Owner uint64
	// Elapsed is how much of the TTL has certainly passed since the last renewal. It is 0 before
	// version 11.
	Elapsed time.Duration
}

type lease struct {
	id, ttl, generation, owner uint64
	age                        leaseAge
}

func (l lease) hash() uint64 {
	b := appendFrame(nil, 'l', l.id)
	b = appendFrame(b, 't', l.ttl)
	return xxhash.Sum64(appendOwner(appendFrame(b, 'g', l.generation), l.owner)) + l.age.hash(l.id)
}

const (
	// leaseBytes is what a lease counts toward the quota.
	leaseBytes = 64
	// maxTTL is 34 years, in milliseconds.
	maxTTL = 1 << 40
)

// leases holds all leases, ordered by id, and their attached keys.
type leases struct {
	leaseTable
	keys  map[uint64][]slot     // ascending by slot number
	trees map[uint64]*indexTree // replaces keys for a lease with many keys
	leaseMarks
}

func (l *leases) usage() LeaseUsage {
	count := int64(l.count)
	return LeaseUsage{count, count * leaseBytes}
}

// attach attaches a key to a lease; 0 means no lease.
func (l *leases) attach(at slot, lease uint64) {
	if lease == 0 {
		return
	}
	i, _ := slices.BinarySearch(l.keys[lease], at)
	l.keys[lease] = slices.Insert(l.keys[lease], i, at)
}

// detach undoes attach, if that was done.
func (l *leases) detach(at slot, lease uint64) {
	if lease == 0 {
		return
	}
	keys := l.keys[lease]
	switch i, found := slices.BinarySearch(keys, at); {
	case !found:
	case len(keys) == 1:
		delete(l.keys, lease)
	case len(keys) <= cap(keys)/4: // free the unused capacity
		l.keys[lease] = slices.Concat(keys[:i], keys[i+1:])
	default:
		l.keys[lease] = slices.Delete(keys, i, i+1)
	}
}

// leased returns the keys of a lease that has no tree of its own, in key order.
func (s *State) leased(id uint64) []slot {
	slots := slices.DeleteFunc(slices.Clone(s.leases.keys[id]), s.bulkDeleted)
	slices.SortFunc(slots, func(a, b slot) int { return cmp.Compare(s.space.entries.key(a), s.space.entries.key(b)) })
	return slots
}

func (s *State) grantLease(g *pb.GrantLease, owner uint64) (id uint64, err error) {
	if g.GetTtlMs() == 0 || g.GetTtlMs() > maxTTL {
		return 0, ErrTTL
	}
	if g.GetId() != 0 && !s.since(version4) {
		return 0, fmt.Errorf("%w: client-chosen lease ids require version %d", ErrMinVersion, version4)
	}
	d := s.leaseDemand()
	if err := cmp.Or(s.checkReserve(&d), s.checkQuota(leaseBytes)); err != nil {
		return 0, err
	}
	if id = g.GetId(); id == 0 {
		id = s.nextLease()
	} else if s.leases.exists(id) {
		return 0, ErrLeaseExists
	}
	s.enterReserve(&d)
	s.addLease(lease{id: id, ttl: g.GetTtlMs(), generation: s.leases.endedGeneration + 1, owner: owner})
	return id, nil
}

// nextLease returns an unused lease id, skipping ids that clients have chosen.
func (s *State) nextLease() uint64 {
	for s.lastID++; s.leases.exists(s.lastID); s.lastID++ {
	}
	return s.lastID
}

// addLease adds a lease with an unused id.
func (s *State) addLease(l lease) {
	s.leases.insert(l)
	s.size += leaseBytes
	s.accountLeases(1)
	s.otherSum += l.hash()
}

func (s *State) keepLease(id uint64) error {
	l := s.leases.find(id)
	if l == nil {
		return ErrNoLease
	}
	s.otherSum -= l.hash()
	l.generation++
	if !rule.Off(rule.AgeReset) {
		l.age = leaseAge{}
	}
	s.otherSum += l.hash()
	return nil
}

// revokeLease ends a lease and deletes its keys, in their order.
func (s *State) revokeLease(id, generation uint64) (deleted uint64, err error) {
	l := s.leases.find(id)
	if l == nil {
		return 0, ErrNoLease
	}
	if generation != 0 && generation != l.generation {
		return 0, fmt.Errorf("%w: its generation is %d, not %d", ErrRenewed, l.generation, generation)
	}
	if tree := s.leases.trees[id]; tree != nil {
		s.leaseEnded(tree.root.keys, func(i int) string { return s.space.entries.key(tree.nth(i)) }, s.revision+1)
		deleted = s.revokeTree(id, tree)
	} else {
		slots := s.leased(id)
		s.leaseEnded(len(slots), func(i int) string { return s.space.entries.key(slots[i]) }, s.revision+1)
		for _, at := range slots {
			s.deleteSlot(at, s.revision+1)
		}
		deleted = uint64(len(slots))
	}
	if deleted > 0 {
		s.revision++
	}
	if s.since(version11) && !rule.Off(rule.LeaseGeneration) {
		s.leases.endedGeneration = max(s.leases.endedGeneration, l.generation)
	}
	s.otherSum -= l.hash()
	s.leases.remove(id)
	s.size -= leaseBytes
	s.accountLeases(-1)
	return deleted, nil
}

// revokeTree deletes the keys of a lease that has a tree of its own.
func (s *State) revokeTree(id uint64, tree *indexTree) (deleted uint64) {
	s.dropLeaseTree(id, tree)
	if tree.root.keys > 0 {
		s.deleteBulk(&bulk{lease: id, revision: s.revision + 1, trees: forest{tree}})
	}
	return uint64(tree.root.keys)
}

func (s *State) lease(l *lease) Lease {
	keys := len(s.leases.keys[l.id])
	if tree := s.leases.trees[l.id]; tree != nil {
		keys = tree.root.keys
	}
	if len(s.unsettled) > 0 {
		for _, at := range s.leases.keys[l.id] {
			if s.bulkDeleted(at) {
				keys--
			}
		}
	}
	return Lease{
		ID: l.id, TTL: time.Duration(l.ttl) * time.Millisecond, Generation: l.generation, Keys: keys, Owner: l.owner,
		Elapsed: time.Duration(l.age.elapsed) * time.Millisecond,
	}
}

// Leases returns all leases, in the order of their grants.
func (s *State) Leases() []Lease {
	s.mu.RLock()
	defer s.mu.RUnlock()
	all := make([]Lease, 0, s.leases.count)
	for l := range s.leases.from(0) {
		all = append(all, s.lease(l))
	}
	return all
}

// AllLeases is like [State.Leases], but copies only a few leases at a time. Writes proceed meanwhile,
// so it may miss a lease that does not exist throughout.
func (s *State) AllLeases() iter.Seq[Lease] {
	return func(yield func(Lease) bool) {
		var chunk []Lease
		for from, more := uint64(0), true; more; {
			chunk, from, more = s.leasesFrom(from, chunk[:0])
			for _, l := range chunk {
				if !yield(l) {
					return
				}
			}
		}
	}
}

// leasesFrom appends a chunk of leases starting at an id, and returns the id to continue at.
func (s *State) leasesFrom(id uint64, chunk []Lease) (_ []Lease, next uint64, more bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for l := range s.leases.from(id) {
		if len(chunk) == s.chunkKeys {
			return chunk, l.id, true
		}
		chunk = append(chunk, s.lease(l))
	}
	return chunk, 0, false
}

// FindLease returns a lease, if it exists.
func (s *State) FindLease(id uint64) (l Lease, found bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	stored := s.leases.find(id)
	if stored == nil {
		return Lease{}, false
	}
	return s.lease(stored), true
}

// Lease returns a lease and its keys, in key order, or [ErrNoLease]. If there are many keys, writes
// proceed while it collects them.
func (s *State) Lease(id uint64) (l Lease, keys []string, err error) {
	for from, more := "", true; more; more = from != "" {
		if l, keys, from, err = s.leaseFrom(id, keys, from); err != nil {
			return Lease{}, nil, err
		}
	}
	l.Keys = len(keys)
	return l, keys, nil
}

// leaseFrom appends a lease's keys starting at from, and returns the key to continue at.
func (s *State) leaseFrom(id uint64, before []string, from string) (l Lease, keys []string, next string, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	stored := s.leases.find(id)
	if stored == nil {
		return Lease{}, nil, "", ErrNoLease
	}
	var slots []slot
	if tree := s.leases.trees[id]; tree != nil {
		slots, next = tree.take(from, pageChunk)
	} else {
		slots = s.leased(id)
	}
	for _, at := range slots {
		if key := s.space.entries.key(at); key >= from {
			before = append(before, key)
		}
	}
	return s.lease(stored), before, next, nil
}

// Live keys are indexed in one main tree, except that a lease with many keys has a tree of its own,
// which readers merge with the others. Such a lease can then be revoked like a bulk range deletion,
// without visiting each key.

// addToIndex indexes a live key. Its record must already name the lease.
func (s *State) addToIndex(at slot, lease uint64) {
	if tree := s.leases.trees[lease]; tree != nil {
		tree.insert(at)
		return
	}
	s.space.live[0].insert(at)
	if s.leases.attach(at, lease); len(s.leases.keys[lease]) >= s.bulkFrom {
		s.buildLeaseTree(lease)
	}
}

// removeFromIndex removes a live key from the index. Its record must still name the lease.
func (s *State) removeFromIndex(at slot, lease uint64) {
	if tree := s.leases.trees[lease]; tree != nil {
		if tree.remove(at); tree.root.keys == 0 {
			s.dropLeaseTree(lease, tree) // when a snapshot is replayed, the lease may have ended
		}
		return
	}
	s.space.live[0].remove(at)
	s.leases.detach(at, lease)
}

// indexFor returns the tree that indexes the keys of a lease.
func (s *State) indexFor(lease uint64) *indexTree {
	if tree := s.leases.trees[lease]; tree != nil {
		return tree
	}
	return s.space.live[0]
}

// dropLeaseTree removes a lease's own tree from the index.
func (s *State) dropLeaseTree(lease uint64, tree *indexTree) {
	delete(s.leases.trees, lease)
	s.space.live = slices.DeleteFunc(s.space.live, func(o *indexTree) bool { return o == tree })
}

// buildLeaseTree gives a lease a tree of its own, for as long as it has keys.
func (s *State) buildLeaseTree(lease uint64) {
	tree := newIndexTree(&s.space.entries)
	for _, at := range s.leases.keys[lease] {
		if !s.bulkDeleted(at) {
			s.space.live[0].remove(at)
			tree.insert(at)
		}
	}
	delete(s.leases.keys, lease)
	s.leases.trees[lease] = tree
	s.space.live = append(s.space.live, tree)
}
