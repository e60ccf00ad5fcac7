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

	// When there are maxMarks, every other one of the oldest thinnedMarks is dropped. The rest cover
	// a year of continuous writes to the minute.
	maxMarks     = 366*24*60 + thinnedMarks
	thinnedMarks = 1 << 17
	// maxMarks8 is the limit of version 8, which thins half of its marks.
	maxMarks8 = 1 << 16
)

// clock records when each revision was made, and by which user. Its times come from the log, in
// Unix milliseconds, and include the offset of their era, so that they never go back.
type clock struct {
	now int64 // the latest time of any entry

	// stamps covers the revisions in the history. A stamp stands for all revisions up to the next
	// one, so an entry needs only one unless its authors or messages differ.
	stamps queue[stamp]
	// marks holds the revision at which the clock started, and the last revision of each minute
	// since. Its elements are never modified.
	marks    []mark
	thinned  uint64       // the marks up to this revision may be further apart
	eras     []era        // empty until the clock starts; its elements are never modified
	restores []restoreGap // likewise never modified
	// sum covers the stamps. It leaves out now, the marks and the eras, so that an entry that changes
	// nothing, such as a new leader's first, keeps the state's checksum.
	sum uint64

	dayAgo uint64 // the newest revision that is a day old, or that precedes the clock
}

// mark is a revision and its time.
type mark struct {
	revision uint64
	time     int64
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
	return mix(mix(st.revision, uint64(st.time)), st.note.bytes())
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

// setTime gives the clock the time of an entry.
func (s *State) setTime(wall int64) {
	switch {
	case s.since(version9):
		s.clock.follow(wall, s.revision)
	case s.since(version8):
		s.clock.advance(wall, s.revision, maxMarks8)
	}
}

// advance sets the clock to a time, unless that would turn it back. revision is the newest.
func (c *clock) advance(to int64, revision uint64, limit int) {
	before := c.now
	c.now = max(c.now, to)
	switch {
	case len(c.marks) == 0:
		c.marks, c.eras = []mark{{revision, c.now}}, []era{{revision: revision, start: c.now}}
	case c.now/minute == before/minute:
		return
	case c.stamps.len > 0:
		c.markMinute(revision, limit)
	}
	c.findDayAgo()
}

// markMinute marks the end of a minute, if it has a revision.
func (c *clock) markMinute(revision uint64, limit int) {
	if revision > c.marks[len(c.marks)-1].revision {
		c.marks = append(c.marks, mark{revision, c.stamps.at(c.stamps.len - 1).time})
	}
	if len(c.marks) < limit {
		return
	}
	all, old := c.marks, min(limit/2, thinnedMarks)
	c.marks, c.thinned = make([]mark, 0, limit), max(c.thinned, all[old].revision)
	for i, m := range all {
		if i >= old || i%2 == 0 {
			c.marks = append(c.marks, m)
		}
	}
}

// completeVersion8 derives what a snapshot of version 8 lacks.
func (c *clock) completeVersion8() {
	if len(c.marks) > 0 {
		c.eras = []era{{revision: c.marks[0].revision, start: c.marks[0].time}}
	}
	if len(c.marks) >= maxMarks8/4*3 { // they were thinned, or soon will be
		c.thinned = c.marks[maxMarks8/4].revision
	}
}

// findDayAgo derives dayAgo from the marks. It changes only with the minute, so a restored state
// finds the same.
func (c *clock) findDayAgo() {
	if len(c.marks) > 0 {
		c.dayAgo = c.marks[c.markAfter(c.now-c.now%minute-day)-1].revision
	}
}

// markAfter returns the position of the first mark after a time, but at least 1.
func (c *clock) markAfter(t int64) int {
	return max(1, sort.Search(len(c.marks), func(i int) bool { return c.marks[i].time > t }))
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
	v.stamps, v.marks, v.eras, v.restores = c.stamps.view(), slices.Clip(c.marks), slices.Clip(c.eras), slices.Clip(c.restores)
	return v
}

// checksum covers the stamps and the restores.
func (c *clock) checksum() uint64 {
	sum := c.sum
	for i := range c.restores {
		sum += mix(c.restores[i].hash(), c.restores[i].backup.revision)
		for _, p := range c.restores[i].discarded { // since version 10
			sum += p.hash()
		}
		if m := c.restores[i].access; m != nil { // since version 11
			sum += mix(m.revision, c.restores[i].revision)
		}
	}
	return sum
}

// tooEarly returns the error for a moment before the clock started.
func (c *clock) tooEarly() error {
	if len(c.marks) == 0 {
		return &BeforeHistoryError{}
	}
	return &BeforeHistoryError{Revision: c.eras[0].revision, Time: time.UnixMilli(c.eras[0].start)}
}

// timeOf converts Unix milliseconds, of which 0 means none.
func timeOf(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}

// Time returns when a leader proposed the newest applied entry. It is zero before version 8, and never
// goes back in that version. Later it goes back with the leader's clock, unless by less than
// [ClockTolerance].
func (s *State) Time() time.Time {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.clock.timeOf(s.clock.now)
}
