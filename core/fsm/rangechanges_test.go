package fsm

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
)

// Both ways to find changes give the same page from each position, also inside a revision that mixes
// bulk deletions with other changes.
func TestEventsByKeyMatchScan(t *testing.T) {
	s := New()
	s.bulkFrom = 2
	for _, key := range []string{"a1", "a2", "a3", "b1", "b2", "c1", "c2"} {
		applyNewest(s, sized(key, 100))
	}
	applyNewest(s, command.Write(
		command.DeleteRange([]byte("a"), []byte("b")), command.Put([]byte("a2"), nil), command.DeleteRange([]byte("b"), []byte("c")),
		command.Delete([]byte("c1")), command.Put([]byte("b1"), nil),
	))
	all, _, err := s.Events(Range{}, Position{}, 0)
	if len(all) != 15 {
		t.Fatalf("got %d events, %v, want 15", len(all), err)
	}
	for _, after := range all {
		for _, r := range []Range{{}, Prefix("a"), Prefix("b"), Single("c1"), {"a3", "b2"}} {
			for limit := range 4 {
				page := func(byKey bool) []any {
					s.alwaysByKey = byKey
					events, next, err := s.Events(r, after.Position, limit)
					return []any{events, next, err, allChanges(s, r, limit)}
				}
				if got, want := page(true), page(false); !reflect.DeepEqual(got, want) {
					t.Fatalf("%d of %q after %v: got %+v, want %+v", limit, r, after.Position, got, want)
				}
			}
		}
	}
}

// Reading by key holds the lock, so a range with many keys or changes is scanned.
func TestOnlySmallRangesAreReadByKey(t *testing.T) {
	l := newLimited(t, 0)
	for i := range minChangesByKey {
		l.must(sized(fmt.Sprint("wide/", i), 100))
		l.must(sized("busy/key", 100))
	}
	l.must(sized("small/key", 100))
	for prefix, want := range map[string]bool{"small/": true, "wide/": false, "busy/": false} {
		if _, got := l.changesIn(Prefix(prefix), l.history.floor); got != want {
			t.Errorf("%s is read by key: got %t, want %t", prefix, got, want)
		}
	}
	if r := l.Usage(UsageQuery{Prefix: "small/", Now: l.now}); r.Total.Writes != 1/r.Window.Seconds() {
		t.Errorf("got %v writes per second, want one in %v", r.Total.Writes, r.Window)
	}
}

func TestRangeOfSingleKey(t *testing.T) {
	for to, want := range map[string]bool{"a\x00": true, "a\x01": false, "b\x00": false, "a\x00\x00": false, "": false} {
		if got := (Range{"a", to}).IsSingle(); got != want {
			t.Errorf("from a to %q: got %t, want %t", to, got, want)
		}
	}
}

func TestMergedTreesEndWithTheRange(t *testing.T) {
	s := New()
	s.bulkFrom = 2
	applyNewest(s, command.GrantLeaseWithID(1, time.Hour))
	for i := range uint64(100) {
		applyNewest(s, command.Write(command.PutLeased(fmt.Appendf(nil, "%02d", i), nil, i%2)))
	}
	if page, err := s.List(Query{Range: Range{"10", "90"}}); len(page.Items) != 80 || page.Next != "" {
		t.Errorf("got %d keys and then %q, %v, want 80 and the end", len(page.Items), page.Next, err)
	}
}
