package watch

import (
	"cmp"
	"math/rand/v2"
	"sync/atomic"

	"github.com/forkbikash/keyval/core/fsm"
)

// topic is a range that is watched. It is also a node of an interval tree, so that finding the
// ranges that contain a key takes logarithmic time. The tree is a treap: ordered by range, and
// balanced as a heap of random priorities. Nil is the empty tree.
type topic struct {
	keys    fsm.Range
	watches atomic.Int64 // Chunks reads it without the lock of the hub
	quiet   *quietPeriod // the ongoing period, if a watch has asked for it

	left, right *topic
	priority    uint32
	end         string // the highest keys.To in this subtree; empty means no bound
}

func compareRanges(a, b fsm.Range) int {
	if c := cmp.Compare(a.From, b.From); c != 0 {
		return c
	}
	return cmp.Compare(a.To, b.To)
}

// join adds a watch of r. It returns the new root, and the topic of r.
func (t *topic) join(r fsm.Range) (root, joined *topic) {
	if t == nil {
		t = &topic{keys: r, priority: rand.Uint32(), end: r.To}
		t.watches.Store(1)
		return t, t
	}
	switch c := compareRanges(r, t.keys); {
	case c == 0:
		t.watches.Add(1)
		return t, t
	case c < 0:
		t.left, joined = t.left.join(r)
		if up := t.left; up.priority > t.priority {
			t.left = up.right
			up.right, t = t.update(), up
		}
	default:
		t.right, joined = t.right.join(r)
		if up := t.right; up.priority > t.priority {
			t.right = up.left
			up.left, t = t.update(), up
		}
	}
	return t.update(), joined
}

// leave removes a watch of r, and returns the new root.
func (t *topic) leave(r fsm.Range) (root *topic) {
	switch c := compareRanges(r, t.keys); {
	case c < 0:
		t.left = t.left.leave(r)
	case c > 0:
		t.right = t.right.leave(r)
	default:
		if t.watches.Add(-1) == 0 {
			root, t.left, t.right = merge(t.left, t.right), nil, nil
			return root
		}
	}
	return t.update()
}

// merge joins two trees. All ranges in a sort before those in b.
func merge(a, b *topic) *topic {
	switch {
	case a == nil || b == nil:
		return cmp.Or(a, b)
	case a.priority > b.priority:
		a.right = merge(a.right, b)
		return a.update()
	}
	b.left = merge(a, b.left)
	return b.update()
}

// update recomputes end after a child has changed, and returns t.
func (t *topic) update() *topic {
	t.end = t.keys.To
	for _, child := range [...]*topic{t.left, t.right} {
		if child != nil && t.end != "" && (child.end == "" || child.end > t.end) {
			t.end = child.end
		}
	}
	return t
}

// with calls f for each topic that contains key.
func (t *topic) with(key string, f func(*topic)) {
	for t != nil && (t.end == "" || key < t.end) {
		if key < t.keys.From {
			t = t.left
			continue
		}
		t.left.with(key, f)
		if t.keys.Contains(key) {
			f(t)
		}
		t = t.right
	}
}

// matching calls f for each topic whose range matches. If a range matches, so must any that contains
// it. No topic under t begins before from.
func (t *topic) matching(from string, matches func(fsm.Range) bool, f func(*topic)) {
	for ; t != nil && matches(fsm.Range{From: from, To: t.end}); from, t = t.keys.From, t.right {
		t.left.matching(from, matches, f)
		if matches(t.keys) {
			f(t)
		}
	}
}

// each calls f for every topic.
func (t *topic) each(f func(*topic)) {
	for ; t != nil; t = t.right {
		t.left.each(f)
		f(t)
	}
}
