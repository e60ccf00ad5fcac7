package fsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// Ranges are cut out of a tree of several levels, and some of their keys come back.
func TestOrderedCut(t *testing.T) {
	random := rand.New(rand.NewPCG(9, 10))
	key := func() string { return fmt.Sprintf("%05d", random.IntN(20_000)) }
	for round := range 2 {
		entries := &entries{}
		o, want := newIndexTree(entries), map[string]bool{}
		o.fanout = 4
		for cuts := range 60 {
			for range 12_000 >> (cuts % 8) {
				if k := key(); !want[k] {
					want[k] = true
					o.insert(entries.add(newRecord([]byte(k), fields{create: 1, mod: 1, version: 1, value: ValueOf(make([]byte, random.IntN(9)))})))
				}
			}
			r := Range{key(), key()}
			switch cuts % 10 {
			case 7:
				r.From = ""
			case 8:
				r.To = ""
			case 9:
				r = Range{}
			}
			var inside []string
			for k := range want {
				if r.Contains(k) {
					inside = append(inside, k)
					delete(want, k)
				}
			}
			slices.Sort(inside)
			counted := o.count(r)
			middle := o.cut(r)
			got := make([]string, 0, len(inside))
			middle.ascend("", func(at slot) bool { got = append(got, entries.key(at)); return true })
			if !slices.Equal(got, inside) || counted != len(inside) {
				t.Fatalf("round %d, cut %d: %+v has %d keys, counted as %d, want %d", round, cuts, r, len(got), counted, len(inside))
			}
			if cuts%3 == round {
				checkOrdered(t, middle)
			}
			if left := checkOrdered(t, o); len(left) != len(want) {
				t.Fatalf("round %d, cut %d: %d keys are left, want %d", round, cuts, len(left), len(want))
			}
			checkShift(t, middle, len(inside))
		}
	}
}

// checkShift takes a tree apart, checking that the remainder stays valid.
func checkShift(t *testing.T, o *indexTree, keys int) {
	t.Helper()
	for n := 0; ; n++ {
		slots := o.shift()
		if len(slots) == 0 {
			break
		}
		if keys -= len(slots); n%16 == 0 {
			checkOrdered(t, o)
		}
	}
	if keys != 0 {
		t.Fatalf("%d keys were not taken out", keys)
	}
}

// A queue whose messages are deleted by the thousand must not leave a fragmented tree.
func TestOrderedCutLeavesFullLeaves(t *testing.T) {
	entries := &entries{}
	o := newIndexTree(entries)
	insert := func(format string, n int) {
		for i := range n {
			o.insert(entries.add(newRecord(fmt.Appendf(nil, format, i), fields{create: 1, mod: 1, version: 1})))
		}
	}
	insert("a%05d", 1000)
	insert("c%05d", 1000)
	for range 1000 {
		insert("b%05d", 1500)
		o.cut(Prefix("b"))
	}
	if got := o.root.countLeaves(); got > 2*2000/leafSlots+4 {
		t.Errorf("2000 keys take %d leaves", got)
	}
}
