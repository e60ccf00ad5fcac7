//nolint:forbidigo // the history shows wall-clock times, which the clock keeps from going back
package fsm

import (
	"math/bits"
	"slices"
	"sort"
	"time"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

const (
	// MaxMessage is the maximum length of a command's message, in bytes.
	MaxMessage = 512

	minute = int64(time.Minute / time.Millisecond)
	day    = 24 * 60 * minute

	// maxMarks bounds the marks. At least half of them are a minute apart, which is 22 days of
	// continuous writes.
	maxMarks = 1 << 16
)

// clock records when each revision was made, and by which user. Its times come from the log, in
// Unix milliseconds.
type clock struct {
	now int64 // the latest time of any entry

	// stamps covers the revisions in the history. A stamp stands for all revisions up to the next
	// one, so an entry needs only one unless its authors or messages differ.
	stamps queue[stamp]
	// marks holds the revision at which the clock started, and the last revision of each minute
	// since. Its elements are never modified.
	marks []stamp
	// sum covers the stamps. It leaves out now and the marks, so that an entry that changes nothing,
	// such as a new leader's first, keeps the state's checksum.
	sum uint64

	dayAgo uint64 // the newest revision that is a day old, or that precedes the clock
}

// stamp is the origin of a revision.
type stamp struct {
	revision uint64
	time     int64
	note     *note // nil for none
}

// note is the author and the message of a command. The author is a name, because the user may be
// deleted later.
type note struct{ author, message string }

func (n *note) value() note {
	if n == nil {
		return note{}
	}
	return *n
}

func (n *note) bytes() uint64 { return uint64(len(n.value().author) + len(n.value().message)) }

// hash covers only the length of the note, so that it is cheap enough for every write.
func (st *stamp) hash() uint64 {
	return mix(mix(st.revision, uint64(st.time)), st.note.bytes()) //nolint:gosec // only hashed
}

// mix combines two numbers into a hash.
func mix(a, b uint64) uint64 {
	high, low := bits.Mul64(a^0x9e3779b97f4a7c15, b^0xc2b2ae3d27d4eb4f)
	return high ^ low
}

// noteOf returns the note of a command. Consecutive commands of a user share one.
func (s *State) noteOf(c *pb.Command) *note {
	n := note{message: c.GetMessage()}
	if c.GetUser() != 0 {
		if u, found := s.Access().UserByID(c.GetUser()); found {
			n.author = u.Name()
		}
	}
	switch n {
	case note{}:
		return nil
	case s.note.value():
		return s.note
	}
	return new(n)
}

// advance sets the clock to an entry's time, unless that would turn it back. revision is the newest.
func (c *clock) advance(to int64, revision uint64) {
	before := c.now
	c.now = max(c.now, to)
	switch {
	case len(c.marks) == 0:
		c.marks = append(c.marks, stamp{revision: revision, time: c.now})
	case c.now/minute == before/minute:
		return
	case c.stamps.len > 0:
		c.markMinute(revision)
	}
	c.findDayAgo()
}

// markMinute marks the end of a minute, if it has a revision.
func (c *clock) markMinute(revision uint64) {
	if revision > c.marks[len(c.marks)-1].revision {
		c.marks = append(c.marks, stamp{revision: revision, time: c.stamps.at(c.stamps.len - 1).time})
	}
	if len(c.marks) < maxMarks {
		return
	}
	all := c.marks
	c.marks = make([]stamp, 0, maxMarks)
	for i, m := range all { // drop every other mark of the older half
		if i >= maxMarks/2 || i%2 == 0 {
			c.marks = append(c.marks, m)
		}
	}
}

// findDayAgo derives dayAgo from the marks. It changes only with the minute, so a restored state
// finds the same.
func (c *clock) findDayAgo() {
	if len(c.marks) > 0 {
		c.dayAgo = c.markAt(c.now - c.now%minute - day).revision
	}
}

// markAt returns the last mark up to a time, or else the first.
func (c *clock) markAt(t int64) stamp {
	return c.marks[max(1, sort.Search(len(c.marks), func(i int) bool { return c.marks[i].time > t }))-1]
}

// markedTime returns the time of the mark that ends a revision's minute, or 0 if there is none yet.
func (c *clock) markedTime(revision uint64) int64 {
	i := sort.Search(len(c.marks), func(i int) bool { return c.marks[i].revision >= revision })
	if i == len(c.marks) {
		return 0
	}
	return c.marks[i].time
}

// stamp records the origin of a new revision.
func (c *clock) stamp(revision uint64, n *note) {
	if c.stamps.len > 0 {
		if last := c.stamps.at(c.stamps.len - 1); last.time == c.now && (last.note == n || last.note.value() == n.value()) {
			return
		}
	}
	c.addStamp(stamp{revision, c.now, n})
}

func (c *clock) addStamp(st stamp) {
	c.stamps.push(st)
	c.sum += st.hash()
}

// forget drops the stamps that end before a revision.
func (c *clock) forget(oldest uint64) {
	for c.stamps.len > 1 && c.stamps.at(1).revision <= oldest {
		c.sum -= c.stamps.at(0).hash()
		c.stamps.pop()
	}
}

// stampOf returns the origin of a revision. Beyond the history, it has only the end of the
// revision's minute. A revision that precedes the clock has no time.
func (c *clock) stampOf(revision uint64) (st stamp, exact bool) {
	if i := c.stamps.search(func(st *stamp) bool { return st.revision > revision }); i > 0 {
		st, exact = *c.stamps.at(i - 1), true
	} else if len(c.marks) > 0 && revision > c.marks[0].revision {
		if st.time = c.markedTime(revision); c.stamps.len > 0 && (st.time == 0 || st.time > c.stamps.at(0).time) {
			st.time = c.stamps.at(0).time
		}
	}
	st.revision = revision
	return st, exact
}

// view returns a copy for reading without the lock.
func (c *clock) view() clock {
	v := *c
	v.stamps, v.marks = c.stamps.view(), slices.Clip(c.marks)
	return v
}

// tooEarly returns the error for a moment before the clock started.
func (c *clock) tooEarly() error {
	if len(c.marks) == 0 {
		return &BeforeHistoryError{}
	}
	return &BeforeHistoryError{Revision: c.marks[0].revision, Time: time.UnixMilli(c.marks[0].time)}
}

// timeOf converts the clock's milliseconds, of which 0 means none.
func timeOf(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}

// Time returns the latest time at which a leader proposed one of the applied entries. It never goes
// back, and is zero before version 8.
func (s *State) Time() time.Time {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return timeOf(s.clock.now)
}

// RevisionAt returns the revision that was the newest at a time; 0 is the state before the first
// write. Beyond the history, it can miss changes of the same minute that the journal lacks. The
// error is a *[BeforeHistoryError].
func (s *State) RevisionAt(t time.Time) (uint64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	c, ms := &s.clock, t.UnixMilli()
	if len(c.marks) == 0 || ms < c.marks[0].time {
		return 0, c.tooEarly()
	}
	switch next := c.stamps.search(func(st *stamp) bool { return st.time > ms }); {
	case next == c.stamps.len:
		return s.revision, nil
	case next > 0:
		return c.stamps.at(next).revision - 1, nil
	}
	return max(c.markAt(ms).revision, s.journal.revisionAt(ms)), nil
}
