package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// chronicle compares two replicas with a record of everything that ever happened. They may forget,
// but must then say so, and must never be wrong. One deletes in bulk and is restored now and then.
type chronicle struct {
	quiet, busy *State
	index       uint64
	now         time.Time             // the latest time of an entry
	states      []map[string]KeyValue // by revision
	stamps      []Change              // by revision
	changes     []Change
	lossless    bool // the journal has room for everything, and nothing was purged
}

func TestJournalAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := &chronicle{quiet: New(), busy: inBulk(t, New()), now: epoch, states: []map[string]KeyValue{{}}, stamps: []Change{{Time: epoch}}}
		budget := rapid.SampledFrom([]uint64{0, 600, 3000, 1 << 20, 1 << 20}).Draw(t, "budget")
		c.lossless = budget == 1<<20
		c.apply(t, epoch, command.Configure(&pb.Settings{JournalBytes: &budget, HistoryRevisions: new(rapid.Uint64Range(1, 8).Draw(t, "history"))}))
		c.apply(t, epoch, command.GrantLease(time.Second))
		t.Repeat(map[string]func(*rapid.T){
			"":        c.check,
			"write":   c.write,
			"write 2": c.write,
			"write 3": c.write,
			"revert":  c.revert,
			"purge":   c.purge,
			"restore": c.restore,
			"sweep":   func(t *rapid.T) { c.busy.sweep(rapid.IntRange(1, 20).Draw(t, "budget")) },
		})
	})
}

func (c *chronicle) apply(t *rapid.T, at time.Time, cmd *pb.Command) Result {
	c.index++
	if at.After(c.now) {
		c.now = at
	}
	before := uint64(len(c.states) - 1)
	e := Entry{Index: c.index, Term: 1, Version: version8, Time: at, Commands: []*pb.Command{cmd}}
	r := c.quiet.ApplyEntry(e, nil)[0]
	if err := sameResult(c.busy.ApplyEntry(e, nil)[0], r); err != nil {
		t.Fatalf("%v, on the other replica: %v", cmd, err)
	}
	if r.Revision == before {
		return r
	}
	events, _, err := c.quiet.Events(Range{}, Position{Revision: before}, 0)
	if err != nil {
		t.Fatal(err)
	}
	state, stamp := maps.Clone(c.states[before]), Change{Revision: r.Revision, Time: c.now, Message: cmd.GetMessage()}
	for _, e := range events {
		change := stamp
		change.Key, change.Before = e.Key, e.old.optional()
		if delete(state, e.Key); !e.Deleted {
			state[e.Key], change.After = e.KeyValue, &e.KeyValue
		}
		c.changes = append(c.changes, change)
	}
	c.states, c.stamps = append(c.states, state), append(c.stamps, stamp)
	return r
}

func (c *chronicle) write(t *rapid.T) {
	step := rapid.SampledFrom([]time.Duration{0, time.Millisecond, 25 * time.Second, -time.Hour, 15 * time.Hour}).Draw(t, "step")
	message := rapid.SampledFrom([]string{"", "", "why"}).Draw(t, "message")
	c.apply(t, c.now.Add(step), command.WithMessage(command.Write(rapid.SliceOfN(mutations, 1, 3).Draw(t, "mutations")...), message))
}

func (c *chronicle) anyRevision(t *rapid.T) uint64 {
	return rapid.Uint64Range(0, uint64(len(c.states)-1)).Draw(t, "revision")
}

func (c *chronicle) revert(t *rapid.T) {
	in, then := ranges.Draw(t, "range"), c.anyRevision(t)
	was, want := c.states[len(c.states)-1], c.states[then]
	cmd := command.Revert(&pb.Revert{From: []byte(in.From), To: []byte(in.To), Revision: then, Partial: rapid.Bool().Draw(t, "partial")})
	dry := c.busy.DryRun(cmd)
	r := c.apply(t, c.now, cmd)
	if dry.Revision = r.Revision; sameResult(dry, r) != nil {
		t.Fatalf("the dry run is %+v, the revert %+v", dry, r)
	}
	if _, incomplete := errors.AsType[*IncompleteError](r.Err); r.Err != nil && !incomplete {
		t.Fatal(r.Err)
	}
	for _, key := range alphabet {
		got := c.states[len(c.states)-1][key]
		kept, reverted := reflect.DeepEqual(got, was[key]), got.Key == want[key].Key && bytes.Equal(got.Value, want[key].Value)
		switch {
		case r.Err != nil || !in.Contains(key) || was[key].Lease != 0:
			reverted = false
		case want[key].Lease != 0: // a key that had a lease may be forgotten
			reverted = got.Key == ""
		case !cmd.GetRevert().GetPartial():
			kept = false
		}
		if !kept && !reverted {
			t.Fatalf("after %v with result %+v, %q is %+v; it was %+v, and at the target %+v", cmd, r, key, got, was[key], want[key])
		}
	}
}

func (c *chronicle) purge(t *rapid.T) {
	if rapid.IntRange(0, 5).Draw(t, "odds") > 0 {
		t.Skip()
	}
	in := ranges.Draw(t, "range")
	c.apply(t, c.now, command.Purge([]byte(in.From), []byte(in.To)))
	c.lossless = false
	for _, change := range allChanges(restored(t, c.busy), in, 0) {
		if change.Before != nil {
			t.Fatalf("after a purge of %q, a snapshot has %+v", in, *change.Before)
		}
	}
}

func (c *chronicle) restore(t *rapid.T) { c.busy = inBulk(t, restored(t, c.busy)) }

func (c *chronicle) check(t *rapid.T) {
	if got, complete := c.busy.SummaryNow(); complete && got != c.quiet.Summary() {
		t.Fatalf("the replicas are at %+v and %+v", got, c.quiet.Summary())
	}
	if a, b := &c.busy.clock, &c.quiet.clock; a.now != b.now || a.dayAgo != b.dayAgo || !slices.Equal(a.marks, b.marks) {
		t.Fatalf("the replicas have the clocks %+v and %+v", a, b)
	}
	if got, budget := c.busy.JournalSize(), c.busy.Settings().GetJournalBytes(); got > budget {
		t.Fatalf("the journal has %d bytes, want at most %d", got, budget)
	}
	c.checkTime(t)
	c.checkDiff(t)
	c.checkChanges(t)
}

func (c *chronicle) checkTime(t *rapid.T) {
	at := c.stamps[c.anyRevision(t)].Time.Add(rapid.SampledFrom([]time.Duration{0, time.Second, time.Hour}).Draw(t, "later"))
	latest := func(at time.Time) (revision uint64) {
		for _, st := range c.stamps {
			if !st.Time.After(at) {
				revision = st.Revision
			}
		}
		return revision
	}
	upper, lower := latest(at), latest(at.Truncate(time.Minute).Add(-time.Millisecond))
	if upper >= c.busy.Oldest() {
		lower = upper
	}
	if got, err := c.busy.RevisionAt(at); err != nil || got < lower || got > upper {
		t.Fatalf("RevisionAt(%v) is %d, %v, want %d to %d", at, got, err, lower, upper)
	}
}

func (c *chronicle) checkDiff(t *rapid.T) {
	in, then := ranges.Draw(t, "range"), c.anyRevision(t)
	q, listed, incomplete := DiffQuery{Range: in, Then: then, Past: true, Limit: rapid.IntRange(1, 3).Draw(t, "limit")}, map[string]Difference{}, false
	for more := true; more; {
		page, err := c.busy.Diff(q)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range page.Items {
			listed[d.Key] = d
		}
		incomplete = incomplete || page.Incomplete
		q.From, more = page.Next, page.Next != ""
	}
	for _, key := range alphabet {
		want, existed := c.states[then][key]
		switch d, found := listed[key]; {
		case d.Unknown && then < c.busy.Oldest() && (!c.lossless || c.hadLease()):
		case found && existed && in.Contains(key) && reflect.DeepEqual(*d.Then, want):
		case !found && (!existed || !in.Contains(key)):
		case !found && then < c.busy.Oldest() && (want.Lease != 0 || incomplete && !c.lossless):
		default:
			t.Fatalf("at revision %d, %q in %q is %+v (%+v), want %+v", then, key, in, d, d.Then, want)
		}
	}
}

func (c *chronicle) hadLease() bool {
	return slices.ContainsFunc(c.changes, func(c Change) bool { return c.After != nil && c.After.Lease != 0 })
}

func (c *chronicle) checkChanges(t *rapid.T) {
	in := ranges.Draw(t, "range")
	got := allChanges(c.busy, in, rapid.IntRange(1, 4).Draw(t, "limit"))
	if !slices.IsSortedFunc(got, func(a, b Change) int { return int(b.Revision) - int(a.Revision) }) {
		t.Fatalf("the changes are not newest first: %+v", got)
	}
	left := map[string]int{}
	for _, change := range got {
		if !change.Approximate {
			left[describe(change)]++
		}
	}
	for _, change := range c.changes {
		permanent := change.Before != nil && change.Before.Lease == 0 || change.After != nil && change.After.Lease == 0
		if text := describe(change); left[text] > 0 && in.Contains(change.Key) {
			left[text]--
		} else if in.Contains(change.Key) && (change.Revision > c.busy.Oldest() || c.lossless && permanent) {
			t.Fatalf("the changes of %q lack %s", in, text)
		}
	}
	for text, n := range left {
		if n > 0 {
			t.Fatalf("the changes of %q have %s, which did not happen", in, text)
		}
	}
}

func describe(c Change) string {
	return fmt.Sprintf("%s at %d, %d, %q: %v to %v", strconv.Quote(c.Key), c.Revision, c.Time.UnixMilli(), c.Message, c.Before, c.After)
}
