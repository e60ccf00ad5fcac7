package fsm

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// The table grows and shrinks at random ids. No page is so large that an insertion is expensive, and
// few are nearly empty.
func TestLeaseTableMatchesModel(t *testing.T) {
	const ids = 20 * pageLeases
	r, table, model := rand.New(rand.NewPCG(1, 2)), leaseTable{}, map[uint64]bool{}
	for _, percent := range []int{100, 50, 5, 90, 0, 30} {
		for _, i := range r.Perm(ids) {
			id, stays := uint64(i+1), r.IntN(100) < percent
			switch {
			case table.exists(id) != model[id]:
				t.Fatalf("lease %d exists: got %t", id, !model[id])
			case stays && !model[id]:
				table.insert(lease{id: id})
				model[id] = true
			case !stays && model[id]:
				table.remove(id)
				delete(model, id)
			}
		}
		var got []uint64
		for l := range table.from(ids / 3) {
			got = append(got, l.id)
		}
		want := slices.DeleteFunc(slices.Sorted(maps.Keys(model)), func(id uint64) bool { return id < ids/3 })
		if !slices.Equal(got, want) || table.count != len(model) {
			t.Fatalf("got %v of %d, want %v of %d", got, table.count, want, len(model))
		}
		if len(want) > 0 && table.highestID() != slices.Max(want) {
			t.Errorf("got the highest id %d, want %d", table.highestID(), slices.Max(want))
		}
		if len(table.pages) > 1+table.count/(pageLeases/4) || slices.ContainsFunc(table.pages, func(p []lease) bool { return cap(p) > pageLeases }) {
			t.Errorf("%d leases take %d pages, or one is too large", table.count, len(table.pages))
		}
	}
}

func TestKeysOfLeaseShrink(t *testing.T) {
	l := leases{keys: map[uint64][]slot{}}
	for at := range slot(100) {
		l.attach(at, 1)
	}
	for at := range slot(98) {
		l.detach(at+1, 1)
	}
	if got := l.keys[1]; !slices.Equal(got, []slot{0, 99}) || cap(got) > 16 {
		t.Errorf("got %v with a capacity of %d, want 0 and 99 with at most 16", got, cap(got))
	}
}
