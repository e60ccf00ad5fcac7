package fsm

import (
	"slices"
	"sort"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/internal/invariants"
)

// change is a key's transition from one version to the next, or stands for a bulk deletion.
type change struct {
	rec record // what was written, or a tombstone; empty for a bulk
	old record // what it superseded; empty if the key did not exist
	// Running totals up to and including this change. Subtracting those of two changes gives the
	// total between them.
	bytes uint64 // that the log keeps alive, as settings count them
	sum   uint64 // for the state's checksum

	revision uint64
	at       slot
	back     uint32 // how far back the key's previous change is; 0 if it is gone
	skip     uint32 // how far back the key's change is that lies 2^(rank+1)-1 changes earlier; see link
	rank     uint8
	deleted  bool
}

const (
	blockChanges = 32
	// changeBytes is the overhead counted for a change, in addition to the version it superseded.
	changeBytes = 64
)

// history makes the state multi-version (MVCC): it is the ordered log of recent changes. Superseded
// versions live only here, and a reader at an older revision finds them by walking back from a
// key's newest change.
//
// Changes are numbered from 1 and are immutable. oldest is the oldest readable revision, and the
// changes after it are those in [floor, next). The changes in [first, floor) are only waiting to be
// dropped, a few with each entry.
type history struct {
	blocks             []*[blockChanges]change // blocks[0] holds the change first
	first, floor, next uint64
	oldest             uint64
	resumed            uint64 // revision of the newest restore or recovery; see earliest
	lossless           uint32 // newest compaction that had nothing to discard
	// compacted is the highest revision to which a client has compacted, even if the limits had come
	// first. It is 0 before version 10. After a compaction by etcd's API it is one above oldest, because
	// the changes at that revision can still be watched.
	compacted uint64
	// asEtcd is the revision of the last compaction by etcd's API that this replica has applied. It is
	// not part of the replicated state.
	asEtcd uint64
	// rewrite has the changes of the revision oldest, if [State.forgetUnencrypted] has discarded that. They
	// can still be watched. The result of no command depends on them.
	rewrite []record
	// Sums before floor.
	bytesBefore, sumBefore uint64

	bulks []*bulk // the bulks among the changes from first on
	scans []*Scan // open scans, which may not have seen every change yet
}

func newHistory() history { return history{first: 1, floor: 1, next: 1} }

// earliest returns the oldest revision that clients can read or watch from. Before a restore, the history
// has the changes of the backup, which only questions about the past may use: a watcher or a listing
// must not continue across the gap.
func (h *history) earliest() uint64 { return max(h.oldest, h.resumed) }

// watchable returns the oldest revision after which clients can watch.
func (h *history) watchable() uint64 {
	if h.rewrite != nil && h.compacted == h.earliest() {
		return h.oldest - 1
	}
	return h.earliest()
}

func (h *history) change(n uint64) *change {
	invariants.Step()
	return &h.blocks[n/blockChanges-h.first/blockChanges][n%blockChanges]
}

// add appends a change and fills in its running totals. held is the number of bytes it keeps alive.
func (h *history) add(c change, bytes, sum uint64) {
	c.bytes, c.sum = h.bytesBefore, h.sumBefore
	if h.next > h.floor {
		last := h.change(h.next - 1)
		c.bytes, c.sum = last.bytes, last.sum
	}
	c.bytes += bytes
	c.sum += sum
	if int(h.next/blockChanges-h.first/blockChanges) == len(h.blocks) {
		h.blocks = append(h.blocks, new([blockChanges]change))
	}
	h.next++
	*h.change(h.next - 1) = c
}

// link connects c, the next change, to its key's previous change. The skip pointers form a
// skew-binary list (Myers, An applicative random-access stack, 1983): two adjacent skips of equal
// rank are spanned by one of the next rank. A skip of 0 leads to a change that is gone.
func (h *history) link(c *change, previous uint64) {
	if previous < h.first {
		return
	}
	c.back = uint32(h.next - previous)
	c.skip = c.back
	p := h.change(previous)
	middle := previous - uint64(p.skip)
	if p.skip == 0 || middle < h.first {
		return
	}
	if m := h.change(middle); m.rank == p.rank {
		c.rank, c.skip = p.rank+1, 0
		if target := middle - uint64(m.skip); m.skip != 0 && target >= h.first {
			c.skip = uint32(h.next - target)
		}
	}
}

// undo returns an entry's version without its changes that are numbered from floor on and made
// after revision. It also returns the number of steps, which is logarithmic in those changes.
func (h *history) undo(e *entry, floor, revision uint64) (rec record, steps int) {
	undone := func(n uint64) bool { return n >= floor && h.change(n).revision > revision }
	if !undone(e.last) {
		return e.rec, 0
	}
	for n := e.last; ; steps++ {
		switch c := h.change(n); {
		case c.skip != 0 && undone(n-uint64(c.skip)):
			n -= uint64(c.skip)
		case c.back != 0 && undone(n-uint64(c.back)):
			n -= uint64(c.back)
		default:
			return c.old, steps
		}
	}
}

// bytes returns the bytes that the changes since oldest keep alive.
func (h *history) bytes() uint64 {
	if h.next == h.floor {
		return 0
	}
	return h.change(h.next-1).bytes - h.bytesBefore
}

// count returns the number of changes since oldest. A bulk counts once for each key.
func (h *history) count() int {
	count := int(h.next - h.floor)
	for _, b := range h.bulksAfter(h.oldest) {
		count += b.keys - 1
	}
	return count
}

// sum returns the checksum of the changes since oldest. All bulks must be settled.
func (h *history) sum() (sum uint64) {
	if h.next == h.floor {
		return 0
	}
	for _, b := range h.bulksAfter(h.oldest) {
		sum += b.changes
	}
	return sum + h.change(h.next-1).sum - h.sumBefore
}

// forget discards the revisions before oldest, which must be readable.
func (h *history) forget(oldest uint64) {
	if oldest <= h.oldest {
		return
	}
	h.oldest, h.rewrite = oldest, nil
	if n := h.search(func(c *change) bool { return c.revision > oldest }); n > h.floor {
		last := h.change(n - 1)
		h.floor, h.bytesBefore, h.sumBefore = n, last.bytes, last.sum
	}
}

// search returns the first change since oldest for which the monotonic predicate holds is true, or
// next. It is an exponential search from the oldest change.
func (h *history) search(match func(*change) bool) uint64 {
	low, step := h.floor, uint64(1)
	for low+step <= h.next && !match(h.change(low+step-1)) {
		low += step
		step *= 2
	}
	return low + uint64(sort.Search(int(min(step, h.next-low)), func(i int) bool { return match(h.change(low + uint64(i))) }))
}

// drop removes the first change, which is no longer needed.
func (h *history) drop() {
	if h.first++; h.first%blockChanges == 0 {
		for _, scan := range h.scans {
			scan.keep(h.first, h.blocks[0])
		}
		h.blocks[0] = nil // or the backing array would keep it alive
		h.blocks = h.blocks[1:]
	}
}

// after returns the number of the first change after revision, which must not be below oldest.
func (h *history) after(revision uint64) uint64 {
	return h.floor + uint64(sort.Search(int(h.next-h.floor), func(i int) bool {
		return h.change(h.floor+uint64(i)).revision > revision
	}))
}

// from returns a copy with the changes from number n on, for reading without the lock.
func (h *history) from(n uint64) history { return h.slice(n, h.next) }

// slice is like from, but ends before the change end.
func (h *history) slice(n, end uint64) history {
	c, base := *h, h.first/blockChanges
	c.first, c.floor, c.next = n, n, end
	c.blocks = slices.Clone(h.blocks[n/blockChanges-base : min(end/blockChanges-base+1, uint64(len(h.blocks)))])
	return c
}

// A log entry sweeps twice as much as it adds to the history, within roughly these bounds, because
// other requests wait for it.
const (
	sweepAtLeast = 64
	sweepAtMost  = 4096
)

// compactTo discards the history before a revision, which itself stays readable until a later
// compaction. It rejects a revision that is already compacted, so that two compacting clients
// notice each other. That rejection still renews the hold: otherwise a client whose revisions the
// default limits always discard first would never get one.
func (s *State) compactTo(c *pb.Compact) error {
	if c.GetRevision() > s.revision {
		return ErrFutureRevision
	}
	s.renewHold()
	before := s.history.compacted
	err := s.compactHistory(c)
	if s.history.compacted > before && s.since(version13) {
		s.dropUnencrypted()
	}
	return err
}

func (s *State) compactHistory(c *pb.Compact) error {
	reached := s.compactedTo(c)
	if revision := c.GetRevision(); revision > 0 && s.since(version10) {
		if c.GetLossless() > 0 {
			revision = min(revision+1, s.revision)
		}
		s.history.compacted = max(s.history.compacted, revision)
	}
	switch h, revision := &s.history, c.GetRevision(); {
	case reached:
		return &CompactedError{Oldest: h.earliest()}
	case revision == 0:
		h.lossless = c.GetLossless()
		return nil
	default:
		if h.forget(revision); c.GetLossless() > 0 {
			h.asEtcd = revision
		}
		return nil
	}
}

// compactedTo reports whether the history is compacted as far as c requests.
func (s *State) compactedTo(c *pb.Compact) bool {
	switch h := &s.history; {
	case c.GetRevision() == 0:
		return h.earliest() > 0 || h.lossless >= c.GetLossless()
	case c.GetLossless() > 0 && c.GetRevision() == h.compacted && s.since(version13):
		// This client of etcd's API asks for one revision more than the last, whatever forgetUnencrypted has added.
		return h.earliest() > c.GetRevision()
	default:
		return h.earliest() >= c.GetRevision()
	}
}

// compact forgets the revisions beyond the limits in effect.
func (s *State) compact() { s.limit(&s.history, s.historyLimits()) }

// limit makes h, which is the state's history or a copy, forget the revisions beyond keep.
func (s *State) limit(h *history, keep HistoryLimits) {
	if s.revision > orUnlimited(keep.Revisions) {
		h.forget(s.clock.countBack(s.revision, keep.Revisions, h.oldest))
	}
	if s.revision > h.oldest+1 && h.bytes() > keep.Bytes {
		all := h.change(h.next - 1).bytes
		fits := h.search(func(c *change) bool { return all-c.bytes <= keep.Bytes })
		h.forget(min(h.change(fits).revision, s.revision-1))
	}
}
