package fsm

import (
	"sort"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// change is a key's step from one version to the next, or stands for a deletion in
// bulk.
type change struct {
	rec record // what was written, or a tombstone; empty for a bulk
	old record // what it superseded; empty if the key did not exist
	// Sums over this change and all before it, so that the difference of two
	// changes' sums is what lies between them.
	held uint64 // bytes that the log keeps alive, as settings count them
	sum  uint64 // for the state's checksum

	revision uint64
	at       slot
	back     uint32 // how far back the key's previous change is; 0 if it is gone
	deleted  bool
}

const (
	blockChanges = 32
	// changeBytes is what a change counts beside the version that it superseded.
	changeBytes = 64
)

// history is what makes the state multi-version (MVCC): the log of the newest changes, in
// their order. Versions that were superseded are alive only here, and a reader at an older
// revision finds them by going back from a key's newest change.
//
// Changes are numbered from 1 and never altered. The state at the revision
// oldest is the oldest that can be read, and the changes since are those from
// the number floor to below next. Changes from first to below floor are only
// waiting to be dropped, a few with each entry.
type history struct {
	blocks             []*[blockChanges]change // blocks[0] has first
	first, floor, next uint64
	oldest             uint64
	lossless           uint32 // the newest compaction before any that forgot something
	// Sums before floor.
	heldBefore, sumBefore uint64

	bulks []*bulk // those among the changes from first on
	scans []*Scan // that may not have seen all yet
}

func newHistory() history { return history{first: 1, floor: 1, next: 1} }

func (h *history) change(n uint64) *change {
	return &h.blocks[n/blockChanges-h.first/blockChanges][n%blockChanges]
}

// add appends a change, and completes its sums: held is the bytes that it keeps alive.
func (h *history) add(c change, held, sum uint64) {
	c.held, c.sum = h.heldBefore, h.sumBefore
	if h.next > h.floor {
		last := h.change(h.next - 1)
		c.held, c.sum = last.held, last.sum
	}
	c.held += held
	c.sum += sum
	if int(h.next/blockChanges-h.first/blockChanges) == len(h.blocks) {
		h.blocks = append(h.blocks, new([blockChanges]change))
	}
	h.next++
	*h.change(h.next - 1) = c
}

// held is what the changes since oldest keep alive, in bytes.
func (h *history) held() uint64 {
	if h.next == h.floor {
		return 0
	}
	return h.change(h.next-1).held - h.heldBefore
}

// sum is the checksum of the changes since oldest, once all bulks are settled.
func (h *history) sum() (sum uint64) {
	if h.next == h.floor {
		return 0
	}
	for _, b := range h.bulksAfter(h.oldest) {
		sum += b.changes
	}
	return sum + h.change(h.next-1).sum - h.sumBefore
}

// forget gives up the revisions before one that can be read.
func (h *history) forget(oldest uint64) {
	if oldest <= h.oldest {
		return
	}
	h.oldest = oldest
	if n := h.search(func(c *change) bool { return c.revision > oldest }); n > h.floor {
		last := h.change(n - 1)
		h.floor, h.heldBefore, h.sumBefore = n, last.held, last.sum
	}
}

// search returns the first change since oldest of which something holds that holds for
// all behind it, or next. It looks near the oldest first.
func (h *history) search(holds func(*change) bool) uint64 {
	low, step := h.floor, uint64(1)
	for low+step <= h.next && !holds(h.change(low+step-1)) {
		low += step
		step *= 2
	}
	return low + uint64(sort.Search(int(min(step, h.next-low)), func(i int) bool { return holds(h.change(low + uint64(i))) }))
}

// drop removes the first change, which nobody needs.
func (h *history) drop() {
	if h.first++; h.first%blockChanges == 0 {
		for _, scan := range h.scans {
			scan.keep(h.first, h.blocks[0])
		}
		h.blocks[0] = nil // which the slice would keep
		h.blocks = h.blocks[1:]
	}
}

// after is the number of the first change of a later revision than this one,
// which must not be below oldest.
func (h *history) after(revision uint64) uint64 {
	return h.floor + uint64(sort.Search(int(h.next-h.floor), func(i int) bool {
		return h.change(h.floor+uint64(i)).revision > revision
	}))
}

// from is a copy that has the changes from number n on, for a reader who does
// not hold the lock.
func (h *history) from(n uint64) history {
	c := *h
	c.first, c.floor = n, n
	c.blocks = append([]*[blockChanges]change(nil), h.blocks[n/blockChanges-h.first/blockChanges:]...)
	return c
}

// An entry of the log sweeps twice what it adds to the history, but not less nor much more
// than this: others wait.
const (
	sweepAtLeast = 64
	sweepAtMost  = 4096
)

// compactTo gives up the history before a revision, which can be read as long as nobody asks for
// more. It refuses what was compacted before, so that two who do this notice each other.
func (s *State) compactTo(c *pb.Compact) error {
	switch h, revision := &s.history, c.GetRevision(); {
	case revision > s.revision:
		return ErrFutureRevision
	case revision == 0 && h.oldest == 0 && c.GetLossless() > h.lossless:
		h.lossless = c.GetLossless()
		return nil
	case revision <= h.oldest:
		return &CompactedError{Oldest: h.oldest}
	default:
		h.forget(revision)
		return nil
	}
}

// reached says whether the history was compacted as far as c asks for.
func (h *history) reached(c *pb.Compact) bool {
	if c.GetRevision() > 0 {
		return h.oldest >= c.GetRevision()
	}
	return h.oldest > 0 || h.lossless >= c.GetLossless()
}

// compact forgets the revisions beyond what the settings keep.
func (s *State) compact() {
	h, keep := &s.history, &s.cluster.limits
	if s.revision > keep.historyRevisions {
		h.forget(s.revision - keep.historyRevisions)
	}
	if s.revision > h.oldest+1 && h.held() > keep.historyBytes {
		all := h.change(h.next - 1).held
		fits := h.search(func(c *change) bool { return all-c.held <= keep.historyBytes })
		h.forget(min(h.change(fits).revision, s.revision-1))
	}
}
