package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// Lease is a promise to keep keys for some time. The state has no clock: whoever
// leads counts the time since the grant or the last renewal, and proposes to
// revoke the generation that ran out. If a renewal came first, the revocation is
// refused.
type Lease struct {
	ID uint64
	// TTL is how long it lasts after the grant and each renewal.
	TTL time.Duration
	// Generation counts from 1, and goes up with each renewal.
	Generation uint64
	// Keys is how many keys go with it.
	Keys int
	// Owner is the user whose it is; 0 for anybody's.
	Owner uint64
}

type lease struct{ id, ttl, generation, owner uint64 }

func (l lease) hash() uint64 {
	b := appendFrame(nil, 'l', l.id)
	b = appendFrame(b, 't', l.ttl)
	return xxhash.Sum64(appendOwner(appendFrame(b, 'g', l.generation), l.owner))
}

const (
	// leaseBytes is what a lease counts toward the quota.
	leaseBytes = 64
	// maxTTL is in milliseconds, and 34 years.
	maxTTL = 1 << 40
)

// leases are all leases, ascending by id, and the keys that go with each.
type leases struct {
	all   []lease // those of generation 0 have ended
	ended int     // how many have
	keys  map[uint64]map[slot]struct{}
	trees map[uint64]*btree // instead, the keys of a lease that has many
}

func (l *leases) find(id uint64) (at int, found bool) {
	at, found = slices.BinarySearchFunc(l.all, id, func(l lease, id uint64) int { return cmp.Compare(l.id, id) })
	return at, found && l.all[at].generation != 0
}

// end takes a lease out. It moves the others only when half have ended: each time, it
// would hold up everybody while many leases run out.
func (l *leases) end(at int) {
	l.all[at].generation = 0
	if l.ended++; l.ended > len(l.all)/2 {
		l.all, l.ended = slices.DeleteFunc(l.all, func(l lease) bool { return l.generation == 0 }), 0
	}
}

// list copies those that have not ended.
func (l *leases) list() []lease {
	all := make([]lease, 0, len(l.all)-l.ended)
	for _, one := range l.all {
		if one.generation != 0 {
			all = append(all, one)
		}
	}
	return all
}

func (l *leases) exists(id uint64) bool {
	_, found := l.find(id)
	return found
}

// attach lets a key go with a lease; 0 is none.
func (l *leases) attach(at slot, lease uint64) {
	if lease == 0 {
		return
	}
	if l.keys[lease] == nil {
		l.keys[lease] = map[slot]struct{}{}
	}
	l.keys[lease][at] = struct{}{}
}

// detach undoes attach, if that was done.
func (l *leases) detach(at slot, lease uint64) {
	if lease == 0 {
		return
	}
	if delete(l.keys[lease], at); len(l.keys[lease]) == 0 {
		delete(l.keys, lease)
	}
}

// leased lists the lease's keys, in their order, unless it has a crowd.
func (s *State) leased(id uint64) []slot {
	slots := make([]slot, 0, len(s.leases.keys[id]))
	for at := range s.leases.keys[id] {
		if !s.bulkDeleted(at) {
			slots = append(slots, at)
		}
	}
	slices.SortFunc(slots, func(a, b slot) int { return cmp.Compare(s.space.entries.key(a), s.space.entries.key(b)) })
	return slots
}

func (s *State) grantLease(g *pb.GrantLease, owner uint64) (id uint64, err error) {
	if g.GetTtlMs() == 0 || g.GetTtlMs() > maxTTL {
		return 0, ErrTTL
	}
	if g.GetId() != 0 && !s.since(version4) {
		return 0, fmt.Errorf("%w: clients can choose the ids of leases from version %d on", ErrMinVersion, version4)
	}
	if err := s.checkQuota(leaseBytes); err != nil {
		return 0, err
	}
	if id = g.GetId(); id == 0 {
		id = s.nextLease()
	} else if s.leases.exists(id) {
		return 0, ErrLeaseExists
	}
	s.addLease(lease{id: id, ttl: g.GetTtlMs(), generation: 1, owner: owner})
	return id, nil
}

// nextLease is an id that no lease has. Clients may have chosen the next ones.
func (s *State) nextLease() uint64 {
	for s.lastID++; s.leases.exists(s.lastID); s.lastID++ {
	}
	return s.lastID
}

// addLease adds one, whose id is mostly above all others.
func (s *State) addLease(l lease) {
	s.leases.insert(l)
	s.size += leaseBytes
	s.otherSum += l.hash()
}

// insert puts a lease in its place, which one that has ended may still have.
func (l *leases) insert(new lease) {
	at, taken := slices.BinarySearchFunc(l.all, new.id, func(l lease, id uint64) int { return cmp.Compare(l.id, id) })
	if taken {
		l.all[at] = new
		l.ended--
		return
	}
	l.all = slices.Insert(l.all, at, new)
}

func (s *State) keepLease(id uint64) error {
	at, found := s.leases.find(id)
	if !found {
		return ErrNoLease
	}
	l := &s.leases.all[at]
	s.otherSum -= l.hash()
	l.generation++
	s.otherSum += l.hash()
	return nil
}

// revokeLease ends a lease and deletes its keys, in their order.
func (s *State) revokeLease(id, generation uint64) (deleted uint64, err error) {
	at, found := s.leases.find(id)
	if !found {
		return 0, ErrNoLease
	}
	l := s.leases.all[at]
	if generation != 0 && generation != l.generation {
		return 0, fmt.Errorf("%w: its generation is %d, not %d", ErrRenewed, l.generation, generation)
	}
	if tree := s.leases.trees[id]; tree != nil {
		deleted = s.revokeTree(id, tree)
	} else {
		slots := s.leased(id)
		for _, at := range slots {
			s.deleteSlot(at, s.revision+1)
		}
		deleted = uint64(len(slots))
	}
	if deleted > 0 {
		s.revision++
	}
	s.leases.end(at)
	s.size -= leaseBytes
	s.otherSum -= l.hash()
	return deleted, nil
}

// revokeTree deletes the keys of a lease that has a tree of its own.
func (s *State) revokeTree(id uint64, tree *btree) (deleted uint64) {
	s.dropLeaseTree(id, tree)
	if tree.root.keys > 0 {
		s.deleteBulk(&bulk{lease: id, revision: s.revision + 1, trees: forest{tree}})
	}
	return uint64(tree.root.keys)
}

func (s *State) lease(l lease) Lease {
	keys := len(s.leases.keys[l.id])
	if tree := s.leases.trees[l.id]; tree != nil {
		keys = tree.root.keys
	}
	if len(s.unsettled) > 0 {
		for at := range s.leases.keys[l.id] {
			if s.bulkDeleted(at) {
				keys--
			}
		}
	}
	return Lease{ID: l.id, TTL: time.Duration(l.ttl) * time.Millisecond, Generation: l.generation, Keys: keys, Owner: l.owner}
}

// Leases returns all leases, in the order of their grants.
func (s *State) Leases() []Lease {
	s.mu.RLock()
	defer s.mu.RUnlock()
	live := s.leases.list()
	all := make([]Lease, len(live))
	for i, l := range live {
		all[i] = s.lease(l)
	}
	return all
}

// FindLease returns a lease, if it exists.
func (s *State) FindLease(id uint64) (l Lease, found bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	at, found := s.leases.find(id)
	if !found {
		return Lease{}, false
	}
	return s.lease(s.leases.all[at]), true
}

// Lease returns a lease and its keys, in their order, or [ErrNoLease]. Where they are many,
// writes go on meanwhile.
func (s *State) Lease(id uint64) (l Lease, keys []string, err error) {
	for from, more := "", true; more; more = from != "" {
		if l, keys, from, err = s.leaseFrom(id, keys, from); err != nil {
			return Lease{}, nil, err
		}
	}
	l.Keys = len(keys)
	return l, keys, nil
}

// leaseFrom appends keys of a lease from one on, and says where to go on.
func (s *State) leaseFrom(id uint64, before []string, from string) (l Lease, keys []string, next string, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	at, found := s.leases.find(id)
	if !found {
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
	return s.lease(s.leases.all[at]), before, next, nil
}

// The keys that exist are listed in the order of all; those of a lease with many keys
// in a tree of their own, which readers merge with the others. So such a lease ends as a
// range does that is deleted, without a look at each key.

// addToIndex puts a key that exists in its place. Its record has the lease.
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

// removeFromIndex takes a key out that exists, while its record still has the lease.
func (s *State) removeFromIndex(at slot, lease uint64) {
	if tree := s.leases.trees[lease]; tree != nil {
		if tree.remove(at); tree.root.keys == 0 {
			s.dropLeaseTree(lease, tree) // the lease may have ended by what a snapshot has
		}
		return
	}
	s.space.live[0].remove(at)
	s.leases.detach(at, lease)
}

// indexFor is the tree that lists the keys of a lease.
func (s *State) indexFor(lease uint64) *btree {
	if tree := s.leases.trees[lease]; tree != nil {
		return tree
	}
	return s.space.live[0]
}

// dropLeaseTree takes the tree of a lease out.
func (s *State) dropLeaseTree(lease uint64, tree *btree) {
	delete(s.leases.trees, lease)
	s.space.live = slices.DeleteFunc(s.space.live, func(o *btree) bool { return o == tree })
}

// buildLeaseTree gives a lease a tree of its own, for as long as it has keys.
func (s *State) buildLeaseTree(lease uint64) {
	tree := newBTree(&s.space.entries)
	for at := range s.leases.keys[lease] {
		if !s.bulkDeleted(at) {
			s.space.live[0].remove(at)
			tree.insert(at)
		}
	}
	delete(s.leases.keys, lease)
	s.leases.trees[lease] = tree
	s.space.live = append(s.space.live, tree)
}
