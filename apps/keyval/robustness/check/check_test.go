package check

import (
	"bytes"
	"strings"
	"testing"
	"time"
)

const patience = time.Minute

// story is a valid history that exercises every rule.
func story() *History {
	h := &History{}
	at := time.Duration(0)
	did := func(o Op) {
		o.Client, o.Outcome = "a", Done
		o.Call, o.Return = at+1, at+9
		at += 10
		h.AddOp(o)
	}
	put := func(key, value string) []Item { return []Item{{Key: key, Value: value}} }
	gone := func(key string) []Item { return []Item{{Key: key, Deleted: true}} }
	did(Op{Revision: 1, Writes: put("k", "v1")})
	did(Op{Revision: 1, Reads: put("k", "v1"), Current: true})
	did(Op{Revision: 2, Writes: put("k", "v2"), Expect: put("k", "v1")})
	did(Op{Revision: 2, Writes: put("k", "v3"), Expect: put("k", "v1"), Failed: true})
	did(Op{Revision: 3, Writes: gone("k")})
	did(Op{Revision: 3, Reads: gone("k"), Current: true})
	did(Op{Revision: 4, Writes: []Item{{Key: "bank/a", Value: "5#1"}, {Key: "bank/b", Value: "5#2"}}})
	did(Op{Revision: 5, Writes: []Item{{Key: "bank/a", Value: "3#3"}, {Key: "bank/b", Value: "7#4"}}})
	did(Op{Revision: 5, Prefix: "bank/", Reads: []Item{{Key: "bank/a", Value: "3#3"}, {Key: "bank/b", Value: "7#4"}}, Current: true})
	did(Op{Revision: 7, Writes: put("guarded", "6#1")})
	did(Op{Revision: 8, Writes: []Item{{Key: "leased", Value: "here", Leased: true}}})
	did(Op{Revision: 8, Writes: put("guarded", "6#2"), Failed: true}) // the lock was lost
	h.AddLease(Lease{ID: "l", Key: "leased", Until: 220})
	h.Sum("bank/", 10)
	h.Lock(Lock{Prefix: "lock/", Guarded: "guarded"})
	h.AddState(State{"n0", 10, "aa"})
	h.AddState(State{"n1", 10, "aa"})
	h.AddState(State{"n1", 11, "bb"})

	change := func(id string, revision uint64, item Item, when time.Duration) Change {
		return Change{Item: item, ID: id, Revision: revision, At: when}
	}
	h.AddWatch(Watch{Name: "all", Changes: []Change{
		change("1", 1, Item{Key: "k", Value: "v1"}, 0),
		change("2", 2, Item{Key: "k", Value: "v2"}, 0),
		change("3", 3, Item{Key: "k", Deleted: true}, 0),
		change("4.1", 4, Item{Key: "bank/a", Value: "5#1"}, 0),
		change("4", 4, Item{Key: "bank/b", Value: "5#2"}, 0),
		change("5.1", 5, Item{Key: "bank/a", Value: "3#3"}, 0),
		change("5", 5, Item{Key: "bank/b", Value: "7#4"}, 0),
		change("6", 6, Item{Key: "lock/a", Value: "me"}, 0),
		change("7", 7, Item{Key: "guarded", Value: "6#1"}, 0),
		change("8", 8, Item{Key: "leased", Value: "here", Leased: true}, 0),
		change("9", 9, Item{Key: "leased", Deleted: true}, 221),
		change("10", 10, Item{Key: "lock/a", Deleted: true}, 222),
	}})
	h.AddWatch(Watch{Name: "bank", After: 4, Prefix: "bank/", Changes: []Change{
		change("5.1", 5, Item{Key: "bank/a", Value: "3#3"}, 0),
		change("5", 5, Item{Key: "bank/b", Value: "7#4"}, 0),
	}})
	return h
}

func TestGoodHistory(t *testing.T) {
	if v := story().Check(patience); len(v.Violations)+len(v.Undecided) > 0 {
		t.Errorf("a good history:\n%s", v.String())
	}
}

// Each history is the valid one with a single violation.
func TestBadHistories(t *testing.T) {
	extra := func(o Op) func(*History) {
		return func(h *History) {
			if o.Client == "" {
				o.Client = "b"
			}
			h.AddOp(o)
		}
	}
	all := func(h *History) *[]Change { return &h.Watches[0].Changes }
	for _, tt := range []struct {
		what string
		rule Rule
		do   func(*History)
	}{
		{"a read of what was overwritten", Linearizable, func(h *History) { h.Ops[1].Reads[0].Value = "v0" }},
		{"a condition that held, and was said not to", Linearizable, func(h *History) { h.Ops[3].Expect[0].Value = "v2" }},
		{"a write that was lost", Linearizable, func(h *History) { h.Ops[5].Reads = []Item{{Key: "k", Value: "v2"}} }},
		{"an old revision", RealTime, func(h *History) { h.Ops[5].Revision = 2 }},
		{"two writes of a revision", RealTime, func(h *History) { h.Ops[2].Revision = 1 }},
		{"a stale read that goes back", Session, extra(Op{
			Client: "a", Call: 200, Return: 201, Outcome: Done, Revision: 1, Reads: []Item{{Key: "k", Value: "v1"}},
		})},
		{"an event twice", WatchOrder, func(h *History) { *all(h) = append((*all(h))[:2:2], (*all(h))[1:]...) }},
		{"events of a revision out of order", WatchOrder, func(h *History) {
			c := *all(h)
			c[3], c[4] = c[4], c[3]
		}},
		{"an event that one watch lacks", WatchOrder, func(h *History) { h.Watches[1].Changes = h.Watches[1].Changes[1:] }},
		{"an event that no other watch has", WatchOrder, func(h *History) { *all(h) = append((*all(h))[:5:5], (*all(h))[6:]...) }},
		{"an acknowledged write that is not there", Lost, func(h *History) { *all(h) = append((*all(h))[:1:1], (*all(h))[2:]...) }},
		{"an acknowledged deletion that is not there", Lost, func(h *History) { *all(h) = append((*all(h))[:2:2], (*all(h))[3:]...) }},
		{"a deleted range that is not empty", Lost, extra(Op{
			Call: 200, Return: 201, Outcome: Done, Revision: 10, Prefix: "bank/", Writes: []Item{{Key: "bank/", Deleted: true}},
		})},
		{"a write that was applied twice", Once, func(h *History) {
			*all(h) = append(*all(h), Change{Key: "k", Value: "v1", ID: "11", Revision: 11})
		}},
		{"a write that was refused", Once, func(h *History) { h.Ops[0].Outcome = Refused }},
		{"a write whose condition failed", Once, func(h *History) { h.Ops[2].Failed = true }},
		{"a write that nobody made", Once, func(h *History) { (*all(h))[1].Value = "v9" }},
		{"a deletion that was applied twice", Once, func(h *History) {
			extra(Op{Call: 200, Return: 201, Outcome: Done, Revision: 11, Writes: []Item{{Key: "k", Value: "v5"}}})(h)
			*all(h) = append(*all(h), Change{Key: "k", Value: "v5", ID: "11", Revision: 11},
				Change{Key: "k", Deleted: true, ID: "12", Revision: 12})
		}},
		{"a stale read that was never true", TrueRead, extra(Op{
			Call: 200, Return: 201, Outcome: Done, Revision: 2, Reads: []Item{{Key: "k", Value: "v1"}},
		})},
		{"a listing that lacks a key", TrueRead, extra(Op{
			Call: 200, Return: 201, Outcome: Done, Revision: 5, Prefix: "bank/", Reads: []Item{{Key: "bank/a", Value: "3#3"}},
		})},
		{"half a transaction", Total, func(h *History) { (*all(h))[6].Value = "5#4" }},
		{"a lease that ended early", LeaseEarly, func(h *History) { h.Leases[0].Until = 222 }},
		{"a write without the lock", Exclusive, func(h *History) { (*all(h))[8].Value = "5#1" }},
		{"a write with an old token", Exclusive, func(h *History) {
			*all(h) = append(*all(h), Change{Key: "guarded", Value: "6#2", ID: "11", Revision: 11})
		}},
		{"two states of an index", SameState, func(h *History) { h.States[1].Checksum = "ab" }},
	} {
		t.Run(tt.what, func(t *testing.T) {
			h := story()
			tt.do(h)
			if v := h.Check(patience); !v.Violated(tt.rule) {
				t.Errorf("want a violation of %q, got:\n%s", tt.rule, v.String())
			}
		})
	}
}

// A write of unknown outcome may take effect at any later time, once, or never.
func TestUnknownOutcome(t *testing.T) {
	write := Op{Client: "a", Call: 1, Return: 2, Outcome: Unknown, Writes: []Item{{Key: "k", Value: "late"}}}
	read := func(call time.Duration, found string) Op {
		i := Item{Key: "k", Value: found, Deleted: found == ""}
		return Op{Client: "b", Call: call, Return: call + 1, Outcome: Done, Current: true, Reads: []Item{i}}
	}
	for _, tt := range []struct {
		reads []string
		fine  bool
	}{
		{[]string{"", "", ""}, true},
		{[]string{"", "late", "late"}, true},
		{[]string{"", "late", ""}, false},
	} {
		h := &History{}
		h.AddOp(write)
		for i, found := range tt.reads {
			h.AddOp(read(time.Duration(10+10*i), found))
		}
		if v := h.Check(patience); v.Violated(Linearizable) == tt.fine {
			t.Errorf("reads of %q: got %q", tt.reads, v.String())
		}
	}
}

func TestVisualize(t *testing.T) {
	h := story()
	h.Ops[1].Reads[0].Value = "v0"
	var page bytes.Buffer
	if err := h.Visualize(&page, "k", patience); err != nil || !strings.Contains(page.String(), "read v0") {
		t.Errorf("the page does not show the calls (%v)", err)
	}
}
