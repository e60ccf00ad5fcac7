package fsm

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// chronicle compares the changes that two replicas list with all that ever happened. One deletes in
// bulk and is restored now and then.
type chronicle struct {
	quiet, busy *State
	index       uint64
	now         time.Time // the latest time of an entry
	changes     []Change
	lossless    bool // the journal has room for everything, and nothing was purged
}

func TestJournalAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := &chronicle{quiet: New(), busy: inBulk(t, New()), now: epoch}
		budget := rapid.SampledFrom([]uint64{0, 600, 3000, 1 << 20, 1 << 20}).Draw(t, "budget")
		c.lossless = budget == 1<<20
		c.apply(t, epoch, command.Configure(&pb.Settings{JournalBytes: &budget, HistoryRevisions: new(rapid.Uint64Range(1, 8).Draw(t, "history"))}))
		c.apply(t, epoch, command.GrantLease(time.Second))
		t.Repeat(map[string]func(*rapid.T){
			"":        c.check,
			"write":   c.write,
			"write 2": c.write,
			"write 3": c.write,
			"purge":   c.purge,
			"restore": c.restore,
			"sweep":   func(t *rapid.T) { c.busy.sweep(rapid.IntRange(1, 20).Draw(t, "budget")) },
		})
	})
}

func (c *chronicle) apply(t *rapid.T, at time.Time, cmd *pb.Command) {
	c.index++
	if at.After(c.now) {
		c.now = at
	}
	before := c.quiet.Revision()
	e := Entry{Index: c.index, Term: 1, Version: newest, Time: at, Commands: []*pb.Command{cmd}}
	r := c.quiet.ApplyEntry(e, nil)[0]
	if err := sameResult(c.busy.ApplyEntry(e, nil)[0], r); err != nil {
		t.Fatalf("%v, on the other replica: %v", cmd, err)
	}
	if r.Revision == before {
		return
	}
	events, _, err := c.quiet.Events(Range{}, Position{Revision: before}, 0)
	if err != nil {
		t.Fatal(err)
	}
	stamp := Change{Revision: r.Revision, Time: c.now, Message: cmd.GetMessage()}
	for _, e := range events {
		change := stamp
		change.Key, change.Before = e.Key, e.old.optional()
		if !e.Deleted {
			change.After = &e.KeyValue
		}
		c.changes = append(c.changes, change)
	}
}

func (c *chronicle) write(t *rapid.T) {
	step := rapid.SampledFrom([]time.Duration{0, time.Millisecond, 25 * time.Second, -ClockTolerance, 15 * time.Hour}).Draw(t, "step")
	message := rapid.SampledFrom([]string{"", "", "why"}).Draw(t, "message")
	all := rapid.SliceOfN(mutations, 1, 3).Draw(t, "mutations")
	for i, m := range all {
		if m.GetPut() != nil && rapid.Bool().Draw(t, "large") {
			all[i] = command.PutLeased(m.GetKey(), fmt.Appendf(nil, "%*d", minSharedBytes+i, c.index), m.GetLease())
		}
	}
	c.apply(t, c.now.Add(step), command.WithMessage(command.Write(all...), message))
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
	c.checkChanges(t)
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
