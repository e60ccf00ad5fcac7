package inflight

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// fakeNode follows "leader" in term 5.
type fakeNode struct {
	hears, electing, cutOff, stuck bool
}

func (n fakeNode) TermOf(id string) uint64   { return map[string]uint64{"leader": 5}[id] }
func (n fakeNode) SeesElection(uint64) bool  { return n.electing }
func (n fakeNode) CutOff(time.Duration) bool { return n.cutOff }
func (n fakeNode) Stuck() bool               { return n.stuck }

func (n fakeNode) HeardLeader(_ uint64, after time.Time) bool {
	return n.hears && !time.Now().Before(after)
}

func newTracker() *Tracker { return New(Config{}, fakeNode{}) }

// apply applies an entry whose second command has a tag, and the entry's index as its revision.
func apply(t *Tracker, index, term uint64, tag Tag, rejection error) {
	c := command.Noop()
	tag.Mark(c)
	e := fsm.Entry{Index: index, Term: term, Version: command.Version, Commands: []*pb.Command{command.Noop(), c}}
	t.Applied(e, []fsm.Result{{}, {Revision: index, Err: rejection}})
}

func TestOutcomeOfForwardedWrite(t *testing.T) {
	for name, c := range map[string]struct {
		before func(t *Tracker, tag Tag) // the next term's first entry
		want   Outcome
	}{
		"applied":                {func(t *Tracker, tag Tag) { apply(t, 7, 5, tag, nil) }, Applied},
		"never proposed":         {func(*Tracker, Tag) {}, Lost},
		"rejected":               {func(t *Tracker, tag Tag) { apply(t, 7, 5, tag, fsm.ErrFull) }, Lost},
		"rejected, then applied": {func(t *Tracker, tag Tag) { apply(t, 6, 5, tag, fsm.ErrFull); apply(t, 7, 5, tag, nil) }, Applied},
		"another run's write":    {func(t *Tracker, _ Tag) { apply(t, 7, 5, newTracker().Forward("leader").tag, nil) }, Lost},
		"another write":          {func(t *Tracker, _ Tag) { apply(t, 7, 5, t.Forward("leader").tag, nil) }, Lost},
		"snapshot of its term":   {func(t *Tracker, _ Tag) { t.Skipped(5) }, Unknown},
		"later snapshot":         {func(t *Tracker, _ Tag) { t.Skipped(6) }, Unknown},
		"earlier snapshot":       {func(t *Tracker, _ Tag) { t.Skipped(4) }, Lost},
		"applied, then snapshot": {func(t *Tracker, tag Tag) { apply(t, 7, 5, tag, nil); t.Skipped(6) }, Applied},
	} {
		t.Run(name, func(t *testing.T) {
			tracker := newTracker()
			a := tracker.Forward("leader")
			defer a.End()
			c.before(tracker, a.tag)
			apply(tracker, 9, 6, Tag{}, nil)
			if r, got := a.Await(t.Context()); got != c.want || got == Applied && r.Revision != 7 {
				t.Errorf("got outcome %d at revision %d, want outcome %d", got, r.Revision, c.want)
			}
		})
	}
}

// A follower that is behind waits for as long as its caller does, although it hears the leader.
func TestAwaitApplied(t *testing.T) {
	for name, c := range map[string]struct {
		node fakeNode
		then func(t *Tracker, tag Tag)
		want bool
	}{
		"applied": {fakeNode{hears: true}, func(t *Tracker, tag Tag) { apply(t, 7, 5, tag, nil) }, true},
		"skipped": {fakeNode{}, func(t *Tracker, _ Tag) { t.Skipped(5) }, false},
		"never":   {fakeNode{}, func(*Tracker, Tag) {}, false},
		"stuck":   {fakeNode{stuck: true}, func(t *Tracker, tag Tag) { apply(t, 7, 5, tag, nil) }, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			tracker := New(Config{}, c.node)
			a := tracker.Forward("leader")
			defer time.AfterFunc(2*maxWait, func() { c.then(tracker, a.tag) }).Stop()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if r, got := a.AwaitApplied(ctx); got != c.want || got && r.Revision != 7 {
				t.Errorf("%s: got %t at revision %d, want %t", name, got, r.Revision, c.want)
			}
		})
	}
}

func TestOutcomeOfOwnEntry(t *testing.T) {
	for name, c := range map[string]struct {
		then func(t *Tracker)
		want Outcome
	}{
		"committed":     {func(t *Tracker) { apply(t, 7, 5, Tag{}, nil) }, Applied},
		"overwritten":   {func(t *Tracker) { apply(t, 7, 6, Tag{}, nil) }, Lost},
		"a shorter log": {func(t *Tracker) { apply(t, 6, 6, Tag{}, nil) }, Lost},
		"a snapshot":    {func(t *Tracker) { t.Skipped(5); apply(t, 9, 6, Tag{}, nil) }, Unknown},
	} {
		t.Run(name, func(t *testing.T) {
			tracker, e := newTracker(), new(Entry)
			tracker.Appended(e, 7, 5)
			if apply(tracker, 5, 5, Tag{}, nil); !tracker.KeepsResults() {
				t.Fatal("an earlier entry has ended the attempt")
			}
			c.then(tracker)
			if r, got := e.Await(t.Context()); got != c.want || got == Applied && r[1].Revision != 7 {
				t.Errorf("got outcome %d with %v, want outcome %d", got, r, c.want)
			}
			if tracker.KeepsResults() {
				t.Error("the entry is still tracked")
			}
		})
	}
}

func TestWaitsOnlyForAnElection(t *testing.T) {
	for name, c := range map[string]struct {
		node          fakeNode
		timeout, want time.Duration
	}{
		"no quorum":           {fakeNode{cutOff: true}, time.Hour, time.Second / 5},
		"no sign":             {fakeNode{}, time.Hour, time.Second},
		"the leader stays":    {fakeNode{electing: true, hears: true}, time.Hour, time.Second},
		"a hung disk":         {fakeNode{electing: true, stuck: true}, time.Hour, 0},
		"the call times out":  {fakeNode{electing: true}, 3 * time.Second, 3 * time.Second},
		"an endless election": {fakeNode{electing: true, cutOff: true}, time.Hour, maxWait},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				began := time.Now()
				_, got := New(Config{MinWait: time.Second / 5, FollowerWait: time.Second}, c.node).Forward("leader").Await(ctx)
				if took := time.Since(began); got != Unknown || took != c.want {
					t.Errorf("got outcome %d after %v, want an unknown one after %v", got, took, c.want)
				}
			})
		})
	}
}

// Attempts are reused, but the pool may drop one, so this takes several rounds.
func TestAttemptForgetsEarlierOutcome(t *testing.T) {
	tracker := newTracker()
	for index := range uint64(20) {
		a := tracker.Forward("leader")
		if _, got := a.Await(t.Context()); got != Unknown {
			t.Fatalf("got outcome %d before any entry, want an unknown one", got)
		}
		apply(tracker, index+1, 5, a.tag, nil)
		a.End()
	}
}

// No entry would match such a tag, so the write would count as lost although it may be applied.
func TestNoTagWithoutCurrentTerm(t *testing.T) {
	tracker := newTracker()
	if tracker.Forward("unknown") != nil {
		t.Error("got a tag for a leader whose term is unknown")
	}
	if apply(tracker, 9, 6, Tag{}, nil); tracker.Forward("leader") != nil {
		t.Error("got a tag for a term that is over")
	}
}

func TestStuckNodeExpectsNoElection(t *testing.T) {
	for _, stuck := range []bool{false, true} {
		if got := New(Config{}, fakeNode{electing: true, stuck: stuck}).Electing(); got == stuck {
			t.Errorf("stuck: %t; got Electing() = %t", stuck, got)
		}
	}
}

// briefElection shows an election only until a time.
type briefElection struct {
	fakeNode
	until time.Time
}

func (n briefElection) SeesElection(uint64) bool { return time.Now().Before(n.until) }

func TestWaitOutlastsSignOfElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := New(Config{}, briefElection{fakeNode{}, time.Now().Add(time.Second)})
		time.AfterFunc(2*time.Second, func() { apply(tracker, 9, 6, Tag{}, nil) })
		if _, got := tracker.Forward("leader").Await(t.Context()); got != Lost {
			t.Errorf("got outcome %d, want a lost write", got)
		}
	})
}

func TestTagsNeedTheirVersion(t *testing.T) {
	for version, want := range map[uint32]Outcome{10: Unknown, 11: Lost} {
		tracker := newTracker()
		a := tracker.Forward("leader")
		tracker.Applied(fsm.Entry{Index: 7, Term: 5, Version: version}, nil)
		apply(tracker, 9, 6, Tag{}, nil)
		if _, got := a.Await(t.Context()); got != want {
			t.Errorf("after an entry of version %d: got outcome %d, want %d", version, got, want)
		}
	}
}

func TestTagInFields(t *testing.T) {
	a := newTracker().Forward("leader")
	for _, others := range [][]byte{nil, []byte("\nIf-Match: *")} {
		if tag, rest := Cut(a.Prepend(others)); tag != a.tag || string(rest) != string(others) {
			t.Errorf("got %v and %q, want %v and %q", tag, rest, a.tag, others)
		}
	}
	whole := string(a.Prepend(nil))
	for _, bad := range []string{whole + "0", whole[:fieldBytes-1], whole[:fieldBytes-1] + "x", string(Tag{Origin: 1}.appendField(nil))} {
		if tag, rest := Cut([]byte(bad)); tag != (Tag{}) || string(rest) != bad {
			t.Errorf("%q: got %v and %q, want no tag and all fields", bad, tag, rest)
		}
	}
}

// BenchmarkTracker measures what tracking adds to a forwarded write, and to an entry of the leader.
func BenchmarkTracker(b *testing.B) {
	t, results := newTracker(), make([]fsm.Result, 1)
	e := fsm.Entry{Index: 7, Term: 5, Version: command.Version, Commands: []*pb.Command{command.Noop()}}
	b.Run("forwarded", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			a := t.Forward("leader")
			tag, _ := Cut(a.Prepend(nil))
			tag.Mark(e.Commands[0])
			t.Applied(e, results)
			a.End()
		}
	})
	b.Run("entry", func(b *testing.B) {
		b.ReportAllocs()
		own := new(Entry)
		for b.Loop() {
			t.Appended(own, e.Index, e.Term)
			t.Applied(e, results)
		}
	})
}
