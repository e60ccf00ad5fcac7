package fsm

import (
	"hash/maphash"

	"github.com/forkbikash/keyval/core/internal/invariants"
)

// keyspace is the set of entries, indexed by hash and in key order. Live keys and deleted keys that
// only the history remembers have separate indexes, so reads of the newest revision need not skip
// deleted keys.
type keyspace struct {
	entries entries
	table   *table
	live    forest
	dead    *indexTree
}

func newKeyspace() *keyspace {
	k := &keyspace{}
	k.table = newTable(&k.entries)
	k.live, k.dead = forest{newIndexTree(&k.entries)}, newIndexTree(&k.entries)
	return k
}

func (k *keyspace) entry(s slot) *entry { return k.entries.at(s) }

// insert adds an entry for a key that has none. The caller must add it to an index.
func (k *keyspace) insert(hash uint32, rec record) slot {
	s := k.entries.add(rec)
	k.table.insert(hash, s)
	return s
}

// remove forgets the entry of a deleted key.
func (k *keyspace) remove(s slot) {
	k.table.remove(s)
	k.dead.remove(s)
	k.entries.vacate(s)
}

// entry is a key's newest version, which may be a tombstone, and the number of
// the change that wrote it; 0 if the key has not changed since the state was
// restored.
type entry struct {
	rec  record
	last uint64
}

// slot numbers a key's entry for as long as the entry exists. Numbers are half
// as large as pointers, and the garbage collector need not follow them.
type slot uint32

const chunkSlots = 1024

// entries holds the keys' entries. It grows by a chunk at a time, so that growing
// never copies what is there.
type entries struct {
	chunks []*[chunkSlots]entry
	used   slot // slots below it were handed out
	// The free list of vacated slots. It is linked through each entry's last field, so it needs no
	// extra memory.
	vacant int
	first  slot
}

func (e *entries) at(s slot) *entry {
	invariants.Step()
	return &e.chunks[s/chunkSlots][s%chunkSlots]
}

func (e *entries) key(s slot) string { return e.at(s).rec.key() }

func (e *entries) add(rec record) slot {
	var s slot
	if e.vacant > 0 {
		s, e.first = e.first, slot(e.at(e.first).last)
		e.vacant--
	} else {
		if s = e.used; int(s/chunkSlots) == len(e.chunks) {
			e.chunks = append(e.chunks, new([chunkSlots]entry))
		}
		e.used++
	}
	*e.at(s) = entry{rec: rec}
	return s
}

func (e *entries) vacate(s slot) {
	*e.at(s) = entry{last: uint64(e.first)}
	e.first = s
	e.vacant++
}

const (
	segmentBits  = 9
	segmentCells = 1 << segmentBits
	segmentFull  = segmentCells * 4 / 5
)

// table finds slots by key hash. It is an extendible hash table: the directory maps a hash's
// leading bits to a small segment, and a full segment is split in two, so no insertion pays for
// growing the whole table. A key costs eight bytes, not counting free cells, and the garbage
// collector scans none of them. The seed is random, so clients cannot choose colliding keys.
type table struct {
	entries   *entries
	seed      maphash.Seed
	depth     uint // the directory has 1<<depth places
	directory []*segment
}

// segment is a table with linear probing. Its keys' hashes share their first
// depth bits. It is never full, so that every probe ends.
type segment struct {
	depth uint
	n     int
	cells [segmentCells]cell
}

// cell is a key's hash in the upper half and, in the lower, its slot plus one;
// zero is an empty cell.
type cell uint64

func newCell(hash uint32, s slot) cell { return cell(hash)<<32 | cell(s+1) }

func (c cell) hash() uint32 { return uint32(c >> 32) }
func (c cell) slot() slot   { return slot(c) - 1 }
func (c cell) home() int    { return int(c.hash()) % segmentCells }

func newTable(e *entries) *table {
	return &table{entries: e, seed: maphash.MakeSeed(), directory: []*segment{{}}}
}

func (t *table) hash(key []byte) uint32 { return uint32(maphash.Bytes(t.seed, key)) }

// segment returns the segment for a hash. The leading bits select the segment, and the trailing
// bits a cell in it.
func (t *table) segment(hash uint32) *segment {
	return t.directory[uint64(hash)>>(32-t.depth)]
}

// find returns the slot of key, whose hash is given.
func (t *table) find(hash uint32, key []byte) (slot, bool) {
	seg := t.segment(hash)
	for i := int(hash); ; i++ {
		c := seg.cells[i%segmentCells]
		if c == 0 {
			return 0, false
		}
		if c.hash() == hash && t.entries.key(c.slot()) == string(key) {
			return c.slot(), true
		}
	}
}

// guess returns a slot whose key has the hash, which is nearly always the only one.
func (t *table) guess(hash uint32) (slot, bool) {
	seg := t.segment(hash)
	for i := int(hash); ; i++ {
		if c := seg.cells[i%segmentCells]; c == 0 || c.hash() == hash {
			return c.slot(), c != 0
		}
	}
}

// insert adds a slot whose key is not in the table.
func (t *table) insert(hash uint32, s slot) {
	seg := t.segment(hash)
	for seg.n >= segmentFull {
		t.split(seg, hash)
		seg = t.segment(hash)
	}
	seg.insert(newCell(hash, s))
}

func (s *segment) insert(c cell) {
	i := c.home()
	for s.cells[i] != 0 {
		i = (i + 1) % segmentCells
	}
	s.cells[i] = c
	s.n++
}

// split replaces the segment for hash with two segments.
func (t *table) split(seg *segment, hash uint32) {
	if seg.depth == t.depth {
		doubled := make([]*segment, 2*len(t.directory))
		for i, g := range t.directory {
			doubled[2*i], doubled[2*i+1] = g, g
		}
		t.directory = doubled
		t.depth++
	}
	depth := seg.depth + 1
	halves := [2]*segment{{depth: depth}, {depth: depth}}
	for _, c := range seg.cells {
		if c != 0 {
			halves[c.hash()>>(32-depth)&1].insert(c)
		}
	}
	// The directory entries for seg are adjacent; their first half points to the left segment.
	places := 1 << (t.depth - seg.depth)
	first := int(uint64(hash)>>(32-t.depth)) &^ (places - 1)
	for i := range places {
		t.directory[first+i] = halves[2*i/places]
	}
}

// remove removes a slot, if it is present. Its entry must still hold the key.
func (t *table) remove(s slot) {
	hash := uint32(maphash.String(t.seed, t.entries.key(s)))
	seg := t.segment(hash)
	hole := int(hash) % segmentCells
	for ; seg.cells[hole] != newCell(hash, s); hole = (hole + 1) % segmentCells {
		if seg.cells[hole] == 0 {
			return
		}
	}
	// Shift back the cells that the hole would hide from a probe.
	for i := (hole + 1) % segmentCells; seg.cells[i] != 0; i = (i + 1) % segmentCells {
		if home := seg.cells[i].home(); (i-home)&(segmentCells-1) >= (i-hole)&(segmentCells-1) {
			seg.cells[hole] = seg.cells[i]
			hole = i
		}
	}
	seg.cells[hole] = 0
	seg.n--
}
