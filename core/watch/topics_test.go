package watch

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/forkbikash/keyval/core/fsm"
)

// The tree finds the same ranges as a search through all of them.
func TestTopicsMatchModel(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	key := func() string { return strconv.Itoa(r.IntN(200)) }
	var root *topic
	var model []fsm.Range
	for range 3000 {
		if len(model) > 0 && r.IntN(5) < 2 {
			i := r.IntN(len(model))
			root, model = root.leave(model[i]), slices.Delete(model, i, i+1)
		} else {
			keys := []fsm.Range{fsm.Single(key()), fsm.Prefix(key()), {From: key(), To: key()}, {From: "9" + key()}, {To: "1" + key()}}[r.IntN(5)]
			root, _ = root.join(keys)
			model = append(model, keys)
		}
		changed, got, want := key(), map[fsm.Range]int{}, map[fsm.Range]int{}
		root.with(changed, func(t *topic) { got[t.keys] += int(t.watches.Load()) })
		for _, keys := range model {
			if keys.Contains(changed) {
				want[keys]++
			}
		}
		if !maps.Equal(got, want) {
			t.Fatalf("%s: got %v, want %v", changed, got, want)
		}
		clear(got)
		root.matching("", func(keys fsm.Range) bool { return keys.Contains(changed) }, func(t *topic) { got[t.keys] += int(t.watches.Load()) })
		if !maps.Equal(got, want) {
			t.Fatalf("matching %s: got %v, want %v", changed, got, want)
		}
	}
	watches := 0
	if root.each(func(t *topic) { watches += int(t.watches.Load()) }); watches != len(model) {
		t.Errorf("got %d watches, want %d", watches, len(model))
	}
}

func TestTopicsStayBalanced(t *testing.T) {
	var root *topic
	for i := range 10_000 {
		root, _ = root.join(fsm.Single(strconv.Itoa(100_000 + i)))
	}
	var depth func(*topic) int
	depth = func(t *topic) int {
		if t == nil {
			return 0
		}
		return 1 + max(depth(t.left), depth(t.right))
	}
	if got := depth(root); got > 100 {
		t.Errorf("the tree is %d deep", got)
	}
}
