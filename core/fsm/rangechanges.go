package fsm

import "slices"

// The changes of a range can be found in two ways: by scanning those of all keys, without the lock, or
// by following each of its keys' own changes back, with the lock. Readers take the cheaper one.
const (
	// minChangesByKey is the number of changes below which a scan is always cheap.
	minChangesByKey = 128
	// maxStepsByKey bounds the keys and changes that a reader visits while it holds the lock.
	maxStepsByKey = 16 << 10
	// scanPerStep is about how many changes a scan passes in the time of such a visit.
	scanPerStep = 4
	// pageChanges is about how many changes of its range a scan reads before it returns.
	pageChanges = 512
)

// changesIn returns the ascending numbers of a range's changes, from the change from on, which must
// not be below the history's floor. found is false if a scan would be cheaper.
func (s *State) changesIn(r Range, from uint64) (numbers []uint64, found bool) {
	h := &s.history
	all := int(h.next - from)
	if all == 0 || all < minChangesByKey && !s.alwaysByKey {
		return nil, false
	}
	revision := h.change(from).revision - 1
	trees := s.listedThen(r, revision).overlapping(r)
	keys := trees.count(r)
	cheaper := func() bool {
		steps, pages := keys+len(numbers), 1+len(numbers)/pageChanges
		return steps <= min(maxStepsByKey, all/pages/scanPerStep) || s.alwaysByKey
	}
	if !cheaper() {
		return nil, false
	}
	for _, t := range trees {
		slots, _ := t.takeIn(r, keys)
		for _, at := range slots {
			for n, back := s.space.entry(at).last, uint32(1); n >= from && back > 0; n -= uint64(back) {
				if numbers, back = append(numbers, n), h.change(n).back; !cheaper() {
					return nil, false
				}
			}
		}
	}
	for _, b := range h.bulksAfter(revision) {
		if b.number >= from && b.trees.count(r) > 0 {
			numbers = append(numbers, b.number)
		}
	}
	slices.Sort(numbers)
	return numbers, true
}

// preceding returns how many changes of its revision precede the change n. A bulk counts once for
// each key, as in a [Position].
func (h *history) preceding(n uint64) int {
	before := h.change(n).revision - 1
	count := int(n - h.after(before))
	for _, b := range h.bulksAfter(before) {
		if b.number >= n {
			break
		}
		count += b.keys - 1
	}
	return count
}
