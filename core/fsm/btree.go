package fsm

import (
	"container/heap"
	"slices"
	"sort"
	"strings"
)

const (
	leafSlots     = 125 // with its sums, a leaf is 512 bytes
	defaultFanout = 128
)

// indexTree is a B+ tree of slots, ordered by key. Leaves hold only slot numbers and compare through
// the entries' records, so a key costs four bytes here and the garbage collector need not scan
// leaves. Per-node sums let it count a range, and cut one out together with the size of its
// records, without visiting each key.
type indexTree struct {
	entries *entries
	fanout  int // maximum number of children of a branch
	root    *branch
}

// leaf holds slots in ascending order of their keys.
type leaf struct {
	bytes uint64 // of their records
	n     uint32
	slots [leafSlots]slot
}

// branch has either branches or leaves as children, at least one unless it is the root. low[i] is
// greater than every key under child i-1 and at most any key under child i; low[0] is unused.
type branch struct {
	keys     int    // number of keys under it
	bytes    uint64 // of their records
	low      []string
	branches []*branch
	leaves   []*leaf
}

func newIndexTree(e *entries) *indexTree {
	return &indexTree{entries: e, fanout: defaultFanout, root: &branch{}}
}

// size returns what a slot adds to the sums. If its record changes length while it is in a tree,
// the caller must call resize.
func (t *indexTree) size(s slot) uint64 { return uint64(t.entries.at(s).rec.size()) }

// insert adds a slot whose key is not yet in the tree.
func (t *indexTree) insert(s slot) {
	right, low := t.insertUnder(t.root, s, t.entries.key(s), true)
	if right != nil {
		t.root = newRoot(t.root, low, right)
	}
}

func newRoot(left *branch, low string, right *branch) *branch {
	return &branch{
		keys: left.keys + right.keys, bytes: left.bytes + right.bytes,
		low: []string{"", low}, branches: []*branch{left, right},
	}
}

// insertUnder returns a new right sibling of b and its lower bound, if b had to be split. last
// means that b is the rightmost branch.
func (t *indexTree) insertUnder(b *branch, s slot, key string, last bool) (right *branch, low string) {
	b.keys++
	b.bytes += t.size(s)
	if len(b.low) == 0 {
		b.low, b.leaves = []string{""}, []*leaf{{bytes: t.size(s), n: 1, slots: [leafSlots]slot{s}}}
		return nil, ""
	}
	i := b.child(key)
	last = last && i == len(b.low)-1
	if b.branches != nil {
		below, low := t.insertUnder(b.branches[i], s, key, last)
		if below == nil {
			return nil, ""
		}
		b.low = slices.Insert(b.low, i+1, low)
		b.branches = slices.Insert(b.branches, i+1, below)
	} else {
		l := b.leaves[i]
		at := t.search(l, key)
		if l.n < leafSlots {
			t.insertAt(l, at, s)
			return nil, ""
		}
		next, low := t.splitAndInsert(l, at, s, last)
		b.low = slices.Insert(b.low, i+1, low)
		b.leaves = slices.Insert(b.leaves, i+1, next)
	}
	if len(b.low) <= t.fanout {
		return nil, ""
	}
	return b.split(last)
}

// child returns the index of the child that key belongs under.
func (b *branch) child(key string) int {
	low, high := 1, len(b.low)
	for low < high {
		if mid := (low + high) / 2; b.low[mid] <= key {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low - 1
}

// search returns the position of the first slot in l whose key is not less than key.
func (t *indexTree) search(l *leaf, key string) int {
	low, high := 0, int(l.n)
	for low < high {
		if mid := (low + high) / 2; t.entries.key(l.slots[mid]) < key {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low
}

func (t *indexTree) insertAt(l *leaf, at int, s slot) {
	copy(l.slots[at+1:l.n+1], l.slots[at:l.n])
	l.slots[at] = s
	l.n++
	l.bytes += t.size(s)
}

// splitAndInsert splits a full leaf and inserts s at the position at. It returns
// the new right sibling and its lower bound.
func (t *indexTree) splitAndInsert(l *leaf, at int, s slot, last bool) (*leaf, string) {
	var right *leaf
	if last && at == leafSlots {
		// Keys that arrive in order leave full leaves behind.
		right = &leaf{}
		t.insertAt(right, 0, s)
	} else {
		const half = leafSlots / 2
		if right = t.splitLeaf(l, half); at <= half {
			t.insertAt(l, at, s)
		} else {
			t.insertAt(right, at-half, s)
		}
	}
	return right, between(t.entries.key(l.slots[l.n-1]), t.entries.key(right.slots[0]))
}

// splitLeaf leaves the first slots in l, and moves the rest to a new leaf.
func (t *indexTree) splitLeaf(l *leaf, first int) *leaf {
	right := &leaf{}
	right.n = uint32(copy(right.slots[:], l.slots[first:l.n]))
	for _, s := range right.slots[:right.n] {
		right.bytes += t.size(s)
	}
	l.n -= right.n
	l.bytes -= right.bytes
	return right
}

// between returns a short string greater than left and at most right. It is a copy, so that it
// keeps no record alive.
func between(left, right string) string {
	n := 0
	for n < len(left) && left[n] == right[n] {
		n++
	}
	return strings.Clone(right[:n+1])
}

func (b *branch) split(last bool) (right *branch, low string) {
	half := len(b.low) / 2
	if last {
		half = len(b.low) - 1
	}
	right = &branch{low: slices.Clone(b.low[half:])}
	b.low = slices.Delete(b.low, half, len(b.low))
	if b.branches != nil {
		right.branches = slices.Clone(b.branches[half:])
		b.branches = slices.Delete(b.branches, half, len(b.branches))
	} else {
		right.leaves = slices.Clone(b.leaves[half:])
		b.leaves = slices.Delete(b.leaves, half, len(b.leaves))
	}
	right.count()
	b.keys -= right.keys
	b.bytes -= right.bytes
	return right, right.low[0]
}

// count recomputes the sums of b from its children.
func (b *branch) count() {
	b.keys, b.bytes = 0, 0
	for _, child := range b.branches {
		b.keys += child.keys
		b.bytes += child.bytes
	}
	for _, l := range b.leaves {
		b.keys += int(l.n)
		b.bytes += l.bytes
	}
}

// remove takes out a slot that is in the tree.
func (t *indexTree) remove(s slot) {
	t.removeUnder(t.root, t.entries.key(s), t.size(s))
	t.root = t.root.lowest()
}

// lowest returns the root after removing levels that have only one branch.
func (b *branch) lowest() *branch {
	for len(b.branches) == 1 {
		b = b.branches[0]
	}
	if len(b.low) == 0 {
		return &branch{} // an empty root can take either kind of child
	}
	return b
}

func (t *indexTree) removeUnder(b *branch, key string, size uint64) {
	b.keys--
	b.bytes -= size
	i := b.child(key)
	if b.branches != nil {
		t.removeUnder(b.branches[i], key, size)
	} else {
		l := b.leaves[i]
		at := t.search(l, key)
		copy(l.slots[at:], l.slots[at+1:l.n])
		l.n--
		l.bytes -= size
	}
	switch {
	case b.size(i) == 0:
		b.drop(i)
	case i > 0 && t.fits(b, i-1):
		b.merge(i - 1)
	case i+1 < len(b.low) && t.fits(b, i):
		b.merge(i)
	}
}

// resize updates the sums after the record of a key in the tree has changed length.
func (t *indexTree) resize(key string, from, to int) {
	change := uint64(to) - uint64(from) // wraps around if negative, which still gives the right sum
	b := t.root
	for ; b.branches != nil; b = b.branches[b.child(key)] {
		b.bytes += change
	}
	b.bytes += change
	b.leaves[b.child(key)].bytes += change
}

func (b *branch) size(i int) int {
	if b.branches != nil {
		return len(b.branches[i].low)
	}
	return int(b.leaves[i].n)
}

// fits reports whether children i and i+1 of b are small enough to merge, with room to grow.
func (t *indexTree) fits(b *branch, i int) bool {
	limit := leafSlots
	if b.branches != nil {
		limit = t.fanout
	}
	return b.size(i)+b.size(i+1) <= limit*3/4
}

// merge moves all of child i+1 into child i.
func (b *branch) merge(i int) {
	if b.branches != nil {
		left, right := b.branches[i], b.branches[i+1]
		right.low[0] = b.low[i+1]
		left.keys += right.keys
		left.bytes += right.bytes
		left.low = append(left.low, right.low...)
		left.branches = append(left.branches, right.branches...)
		left.leaves = append(left.leaves, right.leaves...)
	} else {
		left, right := b.leaves[i], b.leaves[i+1]
		left.n += uint32(copy(left.slots[left.n:], right.slots[:right.n]))
		left.bytes += right.bytes
	}
	b.drop(i + 1)
}

func (b *branch) drop(i int) {
	b.low = slices.Delete(b.low, i, i+1)
	if b.branches != nil {
		b.branches = slices.Delete(b.branches, i, i+1)
	} else {
		b.leaves = slices.Delete(b.leaves, i, i+1)
	}
}

// below returns the number of keys in the first i children of b.
func (b *branch) below(i int) (keys int) {
	if b.branches != nil {
		for _, child := range b.branches[:i] {
			keys += child.keys
		}
		return keys
	}
	for _, l := range b.leaves[:i] {
		keys += int(l.n)
	}
	return keys
}

// below returns the number of keys less than key.
func (t *indexTree) below(key string) (keys int) {
	b := t.root
	if len(b.low) == 0 {
		return 0
	}
	for ; b.branches != nil; b = b.branches[b.child(key)] {
		keys += b.below(b.child(key))
	}
	i := b.child(key)
	return keys + b.below(i) + t.search(b.leaves[i], key)
}

// count returns the number of keys in a range.
func (t *indexTree) count(r Range) int {
	end := t.root.keys
	if r.To != "" {
		end = t.below(r.To)
	}
	return max(0, end-t.below(r.From))
}

// overlaps reports whether a range lies neither before nor after all keys. That needs no search.
func (t *indexTree) overlaps(r Range) bool {
	return t.root.keys > 0 && (r.To == "" || t.entries.key(t.root.first()) < r.To) && t.entries.key(t.root.last()) >= r.From
}

// usageBelow returns the usage of the keys less than key.
func (t *indexTree) usageBelow(key string) (u Usage) {
	b := t.root
	if len(b.low) == 0 {
		return u
	}
	for ; b.branches != nil; b = b.branches[b.child(key)] {
		for _, child := range b.branches[:b.child(key)] {
			u = u.plus(usageOfRecords(child.keys, child.bytes))
		}
	}
	i := b.child(key)
	for _, l := range b.leaves[:i] {
		u = u.plus(usageOfRecords(int(l.n), l.bytes))
	}
	l := b.leaves[i]
	for _, s := range l.slots[:t.search(l, key)] {
		u = u.plus(usageOfRecords(1, t.size(s)))
	}
	return u
}

// usage returns the usage of a range that is not reversed.
func (t *indexTree) usage(r Range) Usage {
	end := usageOfRecords(t.root.keys, t.root.bytes)
	if r.To != "" {
		end = t.usageBelow(r.To)
	}
	return end.minus(t.usageBelow(r.From))
}

// atByte returns the slot that covers an offset into the usage of all keys, which must exceed it.
func (t *indexTree) atByte(offset int64) slot {
	skips := func(keys int, bytes uint64) bool {
		size := usageOfRecords(keys, bytes).Bytes
		if offset < size {
			return false
		}
		offset -= size
		return true
	}
	b := t.root
	for b.branches != nil {
		b = b.branches[slices.IndexFunc(b.branches, func(c *branch) bool { return !skips(c.keys, c.bytes) })]
	}
	l := b.leaves[slices.IndexFunc(b.leaves, func(l *leaf) bool { return !skips(int(l.n), l.bytes) })]
	return l.slots[slices.IndexFunc(l.slots[:l.n], func(s slot) bool { return !skips(1, t.size(s)) })]
}

// find returns the slot of key, if it is in the tree.
func (t *indexTree) find(key string) (s slot, found bool) {
	b := t.root
	if len(b.low) == 0 {
		return 0, false
	}
	for ; b.branches != nil; b = b.branches[b.child(key)] {
	}
	l := b.leaves[b.child(key)]
	at := t.search(l, key)
	if at == int(l.n) || t.entries.key(l.slots[at]) != key {
		return 0, false
	}
	return l.slots[at], true
}

// nth returns the slot at the zero-based position n.
func (t *indexTree) nth(n int) slot {
	b := t.root
	for b.branches != nil {
		i := 0
		for ; n >= b.branches[i].keys; i++ {
			n -= b.branches[i].keys
		}
		b = b.branches[i]
	}
	i := 0
	for ; n >= int(b.leaves[i].n); i++ {
		n -= int(b.leaves[i].n)
	}
	return b.leaves[i].slots[n]
}

// take returns up to n slots in key order, starting at from, and the key that follows them.
func (t *indexTree) take(from string, n int) (taken []slot, next string) {
	return t.takeIn(Range{From: from}, n)
}

// takeIn is like take, but ends with a range.
func (t *indexTree) takeIn(r Range, n int) (taken []slot, next string) {
	t.ascend(r.From, func(s slot) bool {
		if r.To != "" && t.entries.key(s) >= r.To {
			return false
		}
		if len(taken) == n {
			next = t.entries.key(s)
			return false
		}
		taken = append(taken, s)
		return true
	})
	return taken, next
}

// ascend calls visit with the slots whose keys are not below from, in order,
// until it returns false.
func (t *indexTree) ascend(from string, visit func(slot) bool) {
	if len(t.root.low) > 0 {
		t.ascendUnder(t.root, from, true, visit)
	}
}

// ascendUnder is ascend for the subtree b. within means that from may lie under b.
func (t *indexTree) ascendUnder(b *branch, from string, within bool, visit func(slot) bool) bool {
	i := 0
	if within {
		i = b.child(from)
	}
	for ; i < len(b.low); i, within = i+1, false {
		if b.branches != nil {
			if !t.ascendUnder(b.branches[i], from, within, visit) {
				return false
			}
			continue
		}
		l, at := b.leaves[i], 0
		if within {
			at = t.search(l, from)
		}
		for _, s := range l.slots[at:l.n] {
			if !visit(s) {
				return false
			}
		}
	}
	return true
}

// cut removes a range from the tree and returns it as a new tree. Its cost depends on the height of
// the tree, not on the number of keys.
func (t *indexTree) cut(r Range) *indexTree {
	middle, rest := t.split(t.root, r.From), &branch{}
	if r.To != "" {
		rest = t.split(middle, max(r.From, r.To))
	}
	t.root = t.join(t.root, rest).lowest()
	return &indexTree{entries: t.entries, fanout: t.fanout, root: middle.lowest()}
}

// split leaves the keys less than key under b, and returns the rest as a tree of the same height.
func (t *indexTree) split(b *branch, key string) (right *branch) {
	if len(b.low) == 0 {
		return &branch{}
	}
	i := b.child(key)
	right = &branch{low: slices.Clone(b.low[i:])}
	if b.branches != nil {
		right.branches = slices.Clone(b.branches[i:])
		right.branches[0] = t.split(b.branches[i], key)
		b.branches = slices.Delete(b.branches, i+1, len(b.branches))
	} else {
		right.leaves = slices.Clone(b.leaves[i:])
		right.leaves[0] = t.splitLeaf(b.leaves[i], t.search(b.leaves[i], key))
		b.leaves = slices.Delete(b.leaves, i+1, len(b.leaves))
	}
	b.low = slices.Delete(b.low, i+1, len(b.low))
	if b.size(i) == 0 {
		b.drop(i)
	}
	if right.size(0) == 0 {
		right.drop(0)
	}
	b.count()
	right.count()
	return right
}

// join concatenates two trees of the same height. The keys of right must follow those of left.
func (t *indexTree) join(left, right *branch) *branch {
	if len(left.low) == 0 {
		return right
	} else if len(right.low) == 0 {
		return left
	}
	low := between(t.entries.key(left.last()), t.entries.key(right.first()))
	if len(left.low)+len(right.low) > t.fanout {
		return newRoot(left, low, right)
	}
	right.low[0] = low
	left.low = append(left.low, right.low...)
	left.branches = append(left.branches, right.branches...)
	left.leaves = append(left.leaves, right.leaves...)
	left.count()
	return left
}

func (b *branch) first() slot {
	for b.branches != nil {
		b = b.branches[0]
	}
	return b.leaves[0].slots[0]
}

func (b *branch) last() slot {
	for b.branches != nil {
		b = b.branches[len(b.branches)-1]
	}
	l := b.leaves[len(b.leaves)-1]
	return l.slots[l.n-1]
}

// shift removes and returns the slots of the first leaf, or nil if the tree is empty.
func (t *indexTree) shift() []slot {
	if t.root.keys == 0 {
		return nil
	}
	l := t.root.shift()
	t.root = t.root.lowest()
	return l.slots[:l.n]
}

func (b *branch) shift() (l *leaf) {
	if b.branches != nil {
		l = b.branches[0].shift()
	} else {
		l = b.leaves[0]
	}
	if b.branches == nil || b.size(0) == 0 {
		b.drop(0)
	}
	b.keys -= int(l.n)
	b.bytes -= l.bytes
	return l
}

// forest is a set of trees with disjoint slots, read as one list in key order.
type forest []*indexTree

// overlapping returns the trees that may have keys in a range.
func (f forest) overlapping(r Range) (some forest) {
	for _, o := range f {
		if o.overlaps(r) {
			some = append(some, o)
		}
	}
	return some
}

// count returns the number of keys in a range.
func (f forest) count(r Range) (keys int) {
	for _, o := range f {
		if o.overlaps(r) {
			keys += o.count(r)
		}
	}
	return keys
}

// usage returns the usage of a range that is not reversed.
func (f forest) usage(r Range) (u Usage) {
	for _, o := range f {
		if o.overlaps(r) {
			u = u.plus(o.usage(r))
		}
	}
	return u
}

// below returns the number of keys less than key.
func (f forest) below(key string) (keys int) {
	for _, o := range f {
		keys += o.below(key)
	}
	return keys
}

// find returns the first slot of key, if there is one.
func (f forest) find(key string) (s slot, found bool) {
	for _, o := range f {
		if s, found = o.find(key); found {
			break
		}
	}
	return s, found
}

// nth returns the key at the zero-based position n. The keys must be unique.
func (f forest) nth(n int) string {
	for _, o := range f {
		key := func(i int) string { return o.entries.key(o.nth(i)) }
		if i := sort.Search(o.root.keys, func(i int) bool { return f.below(key(i)) >= n }); i < o.root.keys && f.below(key(i)) == n {
			return key(i)
		}
	}
	return ""
}

// cut removes the keys of a range, as [indexTree.cut] does.
func (f forest) cut(r Range) (middle forest) {
	for _, o := range f {
		if o.overlaps(r) && o.count(r) > 0 {
			middle = append(middle, o.cut(r))
		}
	}
	return middle
}

// take returns up to n slots starting at from, and the key to continue at, which is empty at the
// end. A key that was deleted several times has a slot for each deletion; these are always returned
// together.
func (f forest) take(from string, n int) (found []slot, next string) {
	return f.takeIn(Range{From: from}, n)
}

// takeIn is like take, but ends with a range.
func (f forest) takeIn(keys Range, n int) (found []slot, next string) {
	if len(f) > 1 {
		f = f.overlapping(keys)
	}
	if len(f) == 1 {
		return f[0].takeIn(keys, n)
	}
	m := merge{}
	for _, o := range f {
		if r := (run{tree: o, next: keys.From, to: keys.To, size: mergeFirst}); r.read() {
			m = append(m, new(r))
		}
	}
	heap.Init(&m)
	for last := ""; len(m) > 0; {
		r := m[0]
		key := r.key()
		if len(found) >= n && (n == 0 || key != last) {
			return found, key
		}
		last, found = key, append(found, r.slots[0])
		if r.slots = r.slots[1:]; len(r.slots) > 0 || r.next != "" && r.read() {
			heap.Fix(&m, 0)
		} else {
			heap.Pop(&m)
		}
	}
	return found, ""
}

// mergeFirst is how many slots are first read from each tree. It is small because there may be many
// trees.
const mergeFirst = 8

// run reads the slots of one tree in batches of growing size.
type run struct {
	tree     *indexTree
	slots    []slot
	next, to string // the range that is left
	size     int
}

func (r *run) read() bool {
	r.slots, r.next = r.tree.takeIn(Range{r.next, r.to}, r.size)
	r.size *= 2
	return len(r.slots) > 0
}

func (r *run) key() string { return r.tree.entries.key(r.slots[0]) }

// merge is a heap of runs, by their next key.
type merge []*run

func (m merge) Len() int           { return len(m) }
func (m merge) Less(i, j int) bool { return m[i].key() < m[j].key() }
func (m merge) Swap(i, j int)      { m[i], m[j] = m[j], m[i] }
func (m *merge) Push(r any)        { *m = append(*m, r.(*run)) }

func (m *merge) Pop() any {
	last := len(*m) - 1
	r := (*m)[last]
	*m = (*m)[:last]
	return r
}
