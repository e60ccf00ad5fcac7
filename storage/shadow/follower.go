package shadow

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/internal/stable"
)

// isMiss reports whether err means "not found", using the same test as Raft.
func isMiss(err error) bool {
	return err == raft.ErrLogNotFound || stable.IsNotFound(err) //nolint:errorlint // Raft compares the same way
}

// follower replays the primary's calls on the candidate. It tracks what the candidate
// should hold: the primary's entries from floor on, as of the current position in the
// queue.
type follower struct {
	shadow     *Shadow
	candidate  logstore.Store
	contiguous bool // the candidate does not allow gaps

	floor               uint64
	oldest, newest      uint64 // bounds of the primary's log; both 0 if it is empty
	candFirst, candLast uint64 // bounds of the entries the candidate should hold; both 0 if none
	keys                map[string]bool
}

// errNotReplayable disables a candidate that is not itself at fault.
var errNotReplayable = errors.New("the primary received a write that Raft never makes and that a store without gaps cannot replay")

func (s stored) do(f *follower) error {
	if len(s.logs) == 0 {
		return nil
	}
	t := span(s.logs)
	if f.contiguous && f.candLast != 0 && t.low != f.candLast+1 {
		if err := f.prepareAppend(t); err != nil {
			return err
		}
	}
	if err := f.call(appends, func() error { return f.candidate.StoreLogs(s.logs) }); err != nil {
		return fmt.Errorf("StoreLogs of %d to %d: %w", t.low, t.high, err)
	}
	f.candFirst, f.candLast = extend(f.candFirst, f.candLast, t)
	f.oldest, f.newest = extend(f.oldest, f.newest, t)
	return nil
}

func extend(low, high uint64, t access) (uint64, uint64) {
	if high == 0 {
		return t.low, t.high
	}
	return min(low, t.low), max(high, t.high)
}

// prepareAppend prepares a monotonic candidate for entries that do not follow its last one.
// After a gap it empties the log, as Raft does with such a store; before an overwrite it
// truncates the tail.
func (f *follower) prepareAppend(t access) error {
	from := t.low
	switch {
	case t.low > f.candLast+1:
		from, f.floor = f.candFirst, t.low
	case t.high < f.candLast || t.low < f.candFirst:
		return errNotReplayable
	}
	return f.cut(from, f.candLast)
}

func (d deleted) do(f *follower) error {
	if d.low > d.high {
		return nil
	}
	if err := f.cut(d.low, d.high); err != nil {
		return err
	}
	head, tail := d.low <= f.oldest, d.high >= f.newest
	switch {
	case f.newest == 0:
	case head && tail:
		f.oldest, f.newest, f.floor = 0, 0, 0 // the candidate has seen every entry from here on
	case head:
		f.oldest = max(f.oldest, d.high+1)
	case tail:
		f.newest = min(f.newest, d.low-1)
		f.floor = min(f.floor, d.low)
	}
	return nil
}

// cut deletes entries of the candidate, if it has any of them.
func (f *follower) cut(low, high uint64) error {
	if f.candLast == 0 || low > f.candLast || high < f.candFirst {
		return nil
	}
	head, tail := low <= f.candFirst, high >= f.candLast
	if f.contiguous && !head && !tail {
		return errNotReplayable
	}
	if err := f.call(truncations, func() error { return f.candidate.DeleteRange(low, high) }); err != nil {
		return fmt.Errorf("DeleteRange from %d to %d: %w", low, high, err)
	}
	switch {
	case head && tail:
		f.candFirst, f.candLast = 0, 0
	case head:
		f.candFirst = high + 1
	case tail:
		f.candLast = min(f.candLast, low-1)
	}
	return nil
}

func (w wrote[V]) do(f *follower) error {
	err := f.call(votes, func() error {
		switch v := any(w.value).(type) {
		case string:
			return f.candidate.Set([]byte(w.key), []byte(v))
		case uint64:
			return f.candidate.SetUint64([]byte(w.key), v)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("setting %q: %w", w.key, err)
	}
	f.keys[keyOf[V](w.key)] = true
	return nil
}

// keyOf keeps values and numbers apart, because stores differ in whether they share a key
// space.
func keyOf[V string | uint64](key string) string {
	var v V
	return fmt.Sprintf("%T %s", v, key)
}

func (s sawEntry) do(f *follower) error {
	if !s.missing && s.index < f.floor {
		f.shadow.countSkipped()
		return nil
	}
	var got raft.Log
	err := f.call(reads, func() error { return f.candidate.GetLog(s.index, &got) })
	if err != nil && !isMiss(err) {
		return fmt.Errorf("GetLog of %d: %w", s.index, err)
	}
	difference := ""
	switch {
	case err != nil && !s.missing:
		difference = "it is missing"
	case err == nil && s.missing:
		difference = "it is present but should not be"
	case err == nil:
		difference = s.entry.differs(digestOf(&got))
	}
	f.shadow.compared(fmt.Sprintf("entry %d", s.index), difference)
	return nil
}

func (s sawBound) do(f *follower) error {
	if s.index != 0 && s.index < f.floor {
		f.shadow.countSkipped()
		return nil
	}
	name, read := "LastIndex", f.candidate.LastIndex
	if s.first {
		name, read = "FirstIndex", f.candidate.FirstIndex
	}
	var got uint64
	err := f.call(reads, func() (err error) {
		got, err = read()
		return err
	})
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	difference := ""
	if got != s.index {
		difference = fmt.Sprintf("%d, want %d", got, s.index)
	}
	f.shadow.compared(name, difference)
	return nil
}

// do compares a value. A store may report a missing key with an error or with the zero
// value, and Raft treats both alike.
func (s saw[V]) do(f *follower) error {
	var zero V
	missing := s.missing || s.value == zero
	value, number := f.keys[keyOf[string](s.key)], f.keys[keyOf[uint64](s.key)]
	given := f.keys[keyOf[V](s.key)]
	if !given && (!missing || value || number) {
		f.shadow.countSkipped()
		return nil
	}
	var got V
	err := f.call(reads, func() (err error) {
		switch v := any(&got).(type) {
		case *string:
			var b []byte
			b, err = f.candidate.Get([]byte(s.key))
			*v = string(b)
		case *uint64:
			*v, err = f.candidate.GetUint64([]byte(s.key))
		}
		return err
	})
	if err != nil && !isMiss(err) {
		return fmt.Errorf("reading %q: %w", s.key, err)
	}
	difference := ""
	switch {
	case missing && (err != nil || got == zero):
	case err != nil:
		difference = "it is missing"
	case s.missing:
		difference = "it is present but should not be"
	case got != s.value:
		difference = formatValue(got) + ", want " + formatValue(s.value)
	}
	f.shadow.compared(fmt.Sprintf("key %q", s.key), difference)
	return nil
}

// formatValue formats a value for display.
func formatValue(v any) string {
	if s, ok := v.(string); ok {
		return fmt.Sprintf("%.64q", s)
	}
	return fmt.Sprint(v)
}
