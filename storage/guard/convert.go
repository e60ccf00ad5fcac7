package guard

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/internal/optional"
)

// Raft never overwrites an entry, so a store need not be able to. The checksums are
// removed with the operations that Raft does use:
//
//  1. The entries from the first one with a checksum on are copied to the tail copy,
//     without their checksums.
//  2. The mark records that the tail copy replaces them. This is the commit point: until
//     then the log is untouched, and from then on every open repeats steps 3 to 5.
//  3. The log is truncated, and the tail copy's entries are appended.
//  4. The mark records that the log is complete.
//  5. The tail copy is deleted.
//
// The mark keeps the last index throughout, so a release that knows no tail copy refuses to
// open the truncated log.

const (
	// truncateEntries bounds one deletion, because a store may hold it in memory.
	truncateEntries = 1 << 16

	// maxProbes is the length of the longest gap that is searched for entries.
	maxProbes = 1 << 20
)

// ErrInterrupted is returned by a read-only open of a log whose conversion with [Off] has not
// finished. Nothing is lost: the next open for writing finishes it.
var ErrInterrupted = errors.New("the conversion of the log was interrupted")

func (o *opening) tailCopy() tailCopy { return tailCopy{o.Disk, o.dir} }

// remainingSums returns the part of sums that still holds in a halfConverted store. A
// program without the guard may have replaced the end of its log.
func remainingSums(s logstore.Store, sums spans) (spans, error) {
	first, last, err := bounds(s)
	if err != nil || last == 0 {
		return nil, err
	}
	for _, r := range sums {
		for index := max(first, r.from); index <= min(last, r.to); index++ {
			var e raft.Log
			err := s.GetLog(index, &e)
			if errors.Is(err, raft.ErrLogNotFound) || err == nil && errors.Is(unseal(&e), errNoTrailer) {
				return sums.below(index), nil
			}
		}
	}
	return sums.below(last + 1), nil
}

// removeChecksums rewrites the log without the checksums in its entries' Extensions.
func (o *opening) removeChecksums(l *checkedLog, state guardState) error {
	rec := o.found.rec
	hasNone := state == converted || state == neverGuarded && o.found.version == 0
	if rec.detached || hasNone && len(rec.sums) == 0 {
		return nil
	}
	if o.found.version == 0 { // a tail copy without a mark would look like a lost commit point
		if err := o.writeMark(rec); err != nil {
			return err
		}
	}
	last, err := o.copyTail(l)
	for damaged := (*damageError)(nil); errors.As(err, &damaged) && damaged.index <= o.Snapshot; {
		if err := o.dropThrough(l.Store, damaged); err != nil {
			return errors.Join(err, o.remove(tailCopyName))
		}
		rec = o.found.rec
		last, err = o.copyTail(l)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("remove the checksums from the log in %s, which is unchanged: %w", o.dir, err), o.remove(tailCopyName))
	}
	if last == nil {
		return nil
	}
	o.logger.Info("rewriting the log without the guard's checksums", "last_index", last.Index)
	rec.clean, rec.sums, rec.damaged, rec.high, rec.highTerm = false, nil, 0, last.Index, last.Term
	l.sums.Store(&spans{})
	return o.rewrite(l.Store, rec)
}

// dropThrough compacts the log up to a damaged entry that a snapshot covers. Without its
// checksum, that entry could reach a follower.
func (o *opening) dropThrough(s logstore.Store, damaged *damageError) error {
	first, last, err := bounds(s)
	if err != nil {
		return err
	}
	if damaged.index < first || damaged.index >= last { // the mark needs the last entry
		return damaged
	}
	o.logger.Warn("compacting the log up to a damaged entry, which a snapshot covers", "index", damaged.index)
	rec := o.found.rec
	rec.low = damaged.index + 1
	if err := o.writeMark(rec); err != nil {
		return err
	}
	return s.DeleteRange(first, damaged.index)
}

// copyTail verifies the log and does step 1. It returns the last entry, or nil if no
// entry has a checksum.
func (o *opening) copyTail(l *checkedLog) (last *raft.Log, err error) {
	w := tailCopyWriter{tailCopy: o.tailCopy()}
	sums := o.found.rec.sums
	err = l.scan(func(index uint64, e *raft.Log) error {
		err := unseal(e)
		switch {
		case e.Index != index:
			return &damageError{index, o.dir, fmt.Errorf("it has index %d", e.Index)}
		case err != nil && sums.has(index):
			return &damageError{index, o.dir, err}
		case err != nil && last == nil:
			return nil
		}
		last = e
		return w.add(e)
	})
	if err != nil || last == nil {
		return nil, err
	}
	return last, w.flush(true)
}

// scan calls each with the stored entries, in order.
func (l *checkedLog) scan(each func(index uint64, e *raft.Log) error) error {
	first, last, err := bounds(l.Store)
	if err != nil || last == 0 {
		return err
	}
	gapEnd := uint64(0)
	for index := first; index <= last; index++ {
		e := new(raft.Log)
		err := l.Store.GetLog(index, e)
		switch {
		case err == nil:
			err = each(index, e)
		case !errors.Is(err, raft.ErrLogNotFound):
			err = fmt.Errorf("read log entry %d: %w", index, err)
		case index == last || l.sums.Load().has(index) || optional.IsMonotonic(l.Store):
			err = &damageError{index, l.dir, errors.New("it is missing")}
		case index < gapEnd:
			err = nil
		default:
			// A store cannot list its entries, and the gap below an installed snapshot can
			// be billions long. Any entries in the middle of a long gap are skipped, and so
			// not rewritten. The snapshot covers them.
			if gapEnd, err = l.runAbove(index, last); err == nil && gapEnd-index > maxProbes {
				index = gapEnd - 1
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// runAbove returns the first index of the next known run of entries above a missing one.
func (l *checkedLog) runAbove(missing, last uint64) (uint64, error) {
	start := last
	for _, s := range *l.sums.Load() {
		if s.from > missing {
			start = min(start, s.from)
		}
	}
	for ; start > missing+1; start-- {
		if err := l.Store.GetLog(start-1, new(raft.Log)); errors.Is(err, raft.ErrLogNotFound) {
			break
		} else if err != nil {
			return 0, fmt.Errorf("read log entry %d: %w", start-1, err)
		}
	}
	return start, nil
}

// resumeRewrite finishes a rewrite that was interrupted after its commit point.
func (o *opening) resumeRewrite(s logstore.Store) error {
	if o.found.version == 0 {
		if b, _ := o.Disk.ReadFile(o.tailCopy().path(0)); len(b) > 0 {
			return fmt.Errorf("%s is missing, and the log in %s was being converted: restore it, "+
				"or remove %s* to continue without checking for lost entries", o.path, o.dir, filepath.Join(o.dir, tailCopyName))
		}
	}
	if !o.found.rec.rewriting {
		return nil
	}
	if o.readOnly {
		return fmt.Errorf("%s: %w: start its node, with the guard on or off, to finish it", o.dir, ErrInterrupted)
	}
	o.logger.Info("resuming the rewrite of the log without the guard's checksums")
	return o.rewrite(s, o.found.rec)
}

// rewrite does steps 2 to 5, and leaves rec in the mark.
func (o *opening) rewrite(s logstore.Store, rec record) error {
	from := uint64(0)
	err := o.tailCopy().read(func(batch []*raft.Log) error { // all of it, before anything is deleted
		if from == 0 {
			from = batch[0].Index
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("read the copy of the log in %s: %w: if the error persists, %s", o.dir, err, remedy)
	}
	err = o.setRewriting(rec, true)
	if err == nil {
		err = truncateFrom(s, from)
	}
	if err == nil {
		err = o.tailCopy().read(s.StoreLogs)
	}
	if err == nil {
		err = o.setRewriting(rec, false)
	}
	if err != nil {
		return fmt.Errorf("rewrite the log in %s: %w: fix the cause and open it with the guard again, on or off, to finish", o.dir, err)
	}
	return o.remove(tailCopyName)
}

// setRewriting writes both of the mark's records, so that damage to the newer one cannot
// undo the change.
func (o *opening) setRewriting(rec record, rewriting bool) error {
	rec.rewriting = rewriting
	if err := o.writeMark(rec); err != nil {
		return err
	}
	return o.writeMark(rec)
}

// truncateFrom deletes the entries from index on, last first.
func truncateFrom(s logstore.Store, index uint64) error {
	for {
		last, err := s.LastIndex()
		if err != nil || last < index {
			return err
		}
		low := last - min(last-index, truncateEntries-1)
		if err := s.DeleteRange(low, last); err != nil || low == index {
			return err
		}
	}
}
