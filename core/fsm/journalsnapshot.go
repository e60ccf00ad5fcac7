package fsm

import (
	"errors"

	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

// journalWriter writes a clock and a journal in blocks.
type journalWriter struct {
	b       *blockWriter
	written writtenVersions
	m       snapshotpb.Journal
	size    uint64
	err     error
}

// minSharedBytes is the size from which the journal refers to a version that the keys or the changes
// hold, and does not repeat it. Smaller ones are not worth the memory for finding them.
const minSharedBytes = 256

// writtenVersions holds, for each large version of a journal, the last record of the same key and
// revision that a snapshot has written. One revision can change a key more than once.
type writtenVersions map[keyAt]record

type keyAt struct {
	key      string
	revision uint64
}

func largeVersions(j *journal) writtenVersions {
	w := writtenVersions{}
	for c := range classes {
		for i := range j.classes[c].len {
			e := j.classes[c].at(i)
			for _, rec := range [...]record{e.before, e.after} {
				if rec.size() >= minSharedBytes {
					w[keyAt{rec.key(), rec.mod()}] = record{}
				}
			}
		}
	}
	return w
}

func (w writtenVersions) note(rec record) {
	if len(w) == 0 {
		return
	}
	at := keyAt{rec.key(), rec.mod()}
	if _, wanted := w[at]; wanted {
		w[at] = rec
	}
}

// message returns either a version of the journal, or the revision that refers to it.
func (w writtenVersions) message(rec record) (*snapshotpb.Version, uint64) {
	if rec.size() >= minSharedBytes && w[keyAt{rec.key(), rec.mod()}].equal(rec) {
		return nil, rec.mod()
	}
	return rec.message(), 0
}

// stampBytes is roughly the size of an encoded stamp without a note.
const stampBytes = 24

func (w *journalWriter) write(c *clock, j *journal, version uint32) error {
	w.m.Lost = j.lost[:]
	for i := range c.marks {
		w.reserve(stampBytes)
		w.m.Marks = append(w.m.Marks, c.marks[i].message())
	}
	for i := range c.stamps.len {
		st := c.stamps.at(i)
		w.reserve(stampBytes + st.note.bytes())
		w.m.Stamps = append(w.m.Stamps, st.message())
	}
	for c := range classes {
		for i := range j.classes[c].len {
			e := j.classes[c].at(i)
			w.reserve(e.bytes())
			m := &snapshotpb.Change{Class: uint32(c), Stamp: e.message(), Key: bytesOf(e.key())}
			m.Before, m.BeforeRevision = w.written.message(e.before)
			m.After, m.AfterRevision = w.written.message(e.after)
			w.m.Changes = append(w.m.Changes, m)
		}
	}
	if version >= version9 {
		w.writeGaps(c, j)
	}
	w.flush()
	return w.err
}

// writeGaps writes what the state knows about the gaps in its history.
func (w *journalWriter) writeGaps(c *clock, j *journal) {
	w.m.Thinned = c.thinned
	for _, e := range c.eras {
		w.reserve(2 * stampBytes)
		w.m.Eras = append(w.m.Eras, &snapshotpb.Era{Revision: e.revision, StartMs: e.start, PreviousMs: e.previous, OffsetMs: e.offset})
	}
	for _, r := range c.restores {
		w.reserve(2*stampBytes*uint64(1+len(r.discarded)) + r.note.bytes())
		m := &snapshotpb.Restore{Backup: r.backup.message(), Stamp: r.message()}
		for _, p := range r.discarded {
			m.Discarded = append(m.Discarded, p.message())
		}
		if r.access != nil {
			w.reserve(stampBytes)
			m.Access = r.access.message()
		}
		w.m.Restores = append(w.m.Restores, m)
	}
	for _, e := range j.leaseEnds {
		w.reserve(stampBytes + uint64(len(e.From)+len(e.To)))
		w.m.LeaseEnds = append(w.m.LeaseEnds, &snapshotpb.LeaseEnd{From: bytesOf(e.From), To: bytesOf(e.To), Revision: e.revision})
	}
}

// reserve makes room in the block. An edit with two large values gets a block of its own.
func (w *journalWriter) reserve(size uint64) {
	if w.size > 0 && w.size+size > blockTarget {
		w.flush()
	}
	w.size += size
}

func (w *journalWriter) flush() {
	if w.err == nil {
		w.err = w.b.message(blockJournal, &w.m)
	}
	w.m.Reset()
	w.size = 0
}

func (m mark) message() *snapshotpb.Stamp {
	return &snapshotpb.Stamp{Revision: m.revision, TimeMs: m.time}
}

func markOf(m *snapshotpb.Stamp) mark { return mark{m.GetRevision(), m.GetTimeMs()} }

func (st *stamp) message() *snapshotpb.Stamp {
	n := st.note.value()
	return &snapshotpb.Stamp{Revision: st.revision, TimeMs: st.time, Author: n.author, Message: n.message}
}

var errJournal = errors.New("its journal is invalid")

// journalBlock restores a block of the clock and the journal.
func (rs *restorer) journalBlock(raw []byte) error {
	var m snapshotpb.Journal
	if err := unmarshalKnown(raw, &m); err != nil {
		return err
	}
	if n := len(m.GetLost()); !rs.since(version8) || n != 0 && n != keyGroups {
		return errJournal
	}
	copy(rs.journal.lost[:], m.GetLost())
	c := &rs.clock
	for _, next := range m.GetMarks() {
		if n := len(c.marks); n > 0 && !rs.follows(next, &stamp{revision: c.marks[n-1].revision, time: c.marks[n-1].time}) {
			return errJournal
		}
		c.marks = append(c.marks, markOf(next))
	}
	for _, st := range m.GetStamps() {
		if n := c.stamps.len; len(c.marks) == 0 || n > 0 && !rs.follows(st, c.stamps.at(n-1)) {
			return errJournal
		}
		c.addStamp(rs.stamp(st))
	}
	for _, change := range m.GetChanges() {
		if err := rs.edit(change); err != nil {
			return err
		}
	}
	return rs.gaps(&m)
}

// gaps restores what [journalWriter.writeGaps] wrote.
func (rs *restorer) gaps(m *snapshotpb.Journal) error {
	c, j := &rs.clock, &rs.journal
	if !rs.since(version9) && (m.GetThinned() > 0 || len(m.GetEras())+len(m.GetRestores())+len(m.GetLeaseEnds()) > 0) {
		return errJournal
	}
	c.thinned = max(c.thinned, m.GetThinned())
	for _, e := range m.GetEras() {
		if n := len(c.eras); e.GetRevision() > rs.revision || n > 0 && (e.GetRevision() < c.eras[n-1].revision || e.GetOffsetMs() <= c.eras[n-1].offset) {
			return errJournal
		}
		c.eras = append(c.eras, era{e.GetRevision(), e.GetStartMs(), e.GetPreviousMs(), e.GetOffsetMs()})
	}
	for _, r := range m.GetRestores() {
		if len(r.GetDiscarded()) > 0 && !rs.since(version10) {
			return errJournal
		}
		gap := restoreGap{backup: markOf(r.GetBackup()), stamp: rs.stamp(r.GetStamp())}
		for _, p := range r.GetDiscarded() {
			gap.discarded = append(gap.discarded, periodOf(p))
		}
		if r.GetAccess() != nil {
			gap.access = new(markOf(r.GetAccess()))
		}
		c.restores, rs.history.resumed = append(c.restores, gap), gap.revision
	}
	for _, e := range m.GetLeaseEnds() {
		r := Range{string(e.GetFrom()), string(e.GetTo())}
		if n := len(j.leaseEnds); !r.Contains(r.From) || n > 0 && (j.leaseEnds[n-1].To == "" || j.leaseEnds[n-1].To > r.From) {
			return errJournal
		}
		j.leaseEnds = append(j.leaseEnds, leaseEnd{r, e.GetRevision()})
	}
	return nil
}

// finishClock completes the clock after the last block. The header has the leader's time.
func (rs *restorer) finishClock() error {
	c := &rs.clock
	if !rs.since(version9) {
		c.completeVersion8()
	}
	if (len(c.eras) == 0) != (len(c.marks) == 0) {
		return errJournal
	}
	if len(c.eras) > 0 {
		c.now += c.eras[len(c.eras)-1].offset
	}
	c.findDayAgo()
	return nil
}

func (rs *restorer) edit(m *snapshotpb.Change) error {
	before, validBefore := rs.journalVersion(m.GetKey(), m.GetBefore(), m.GetBeforeRevision())
	after, validAfter := rs.journalVersion(m.GetKey(), m.GetAfter(), m.GetAfterRevision())
	e := edit{stamp: rs.stamp(m.GetStamp()), before: before, after: after}
	if !validBefore || !validAfter || m.GetClass() >= uint32(classes) || e.before.empty() && e.after.empty() || len(m.GetKey()) == 0 {
		return errJournal
	}
	c := class(m.GetClass())
	if q := &rs.journal.classes[c]; q.len > 0 && !rs.follows(m.GetStamp(), &q.at(q.len-1).stamp) {
		return errJournal
	}
	e.ends = !e.after.permanent()
	rs.journal.add(c, &e)
	return nil
}

// journalVersion is the inverse of [writtenVersions.message]. A version that it finds by its revision
// shares its memory, as it did in the original state.
func (rs *restorer) journalVersion(key []byte, m *snapshotpb.Version, revision uint64) (rec record, valid bool) {
	switch {
	case m != nil:
		return newRecord(key, keyValueOf(&snapshotpb.Key{Version: m}).fields()), revision == 0
	case revision == 0:
		return record{}, true
	}
	readable := max(revision, rs.history.oldest)
	at, found := rs.findAt(key, readable)
	if !found || !rs.since(version9) {
		return record{}, false
	}
	rec, live := rs.versionAt(at, readable)
	return rec, live && rec.mod() == revision
}

// follows reports whether m can come after last.
func (rs *restorer) follows(m *snapshotpb.Stamp, last *stamp) bool {
	return last.revision <= m.GetRevision() && m.GetRevision() <= rs.revision && last.time <= m.GetTimeMs()
}

// stamp converts a stamp. Equal notes share their memory.
func (rs *restorer) stamp(m *snapshotpb.Stamp) stamp {
	n := note{m.GetAuthor(), m.GetMessage()}
	if n != (note{}) && rs.notes[n] == nil {
		rs.notes[n] = new(n)
	}
	return stamp{m.GetRevision(), m.GetTimeMs(), rs.notes[n]}
}
