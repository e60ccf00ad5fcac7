package fsm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// replicas is the machine under test: two states that apply the same entries. One of them has readers,
// deletes in bulk, and is sometimes replaced by its own snapshot.
type replicas struct {
	model *model
	quiet *State
	busy  *State
	pins  []pinnedModel

	version uint32          // of future entries
	kept    map[uint64]bool // revisions that can be listed
}

type pinnedModel struct {
	*Snapshot
	model *model
}

func TestStateAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := &replicas{model: newModel(), quiet: New(), busy: inBulk(t, New()), kept: map[uint64]bool{}}
		r.applyAll(t, []*pb.Command{
			command.GrantLease(time.Second), command.OpenSession(), command.GrantLease(time.Second), command.OpenSession(),
		})
		t.Repeat(map[string]func(*rapid.T){
			"":        r.check,
			"apply":   r.apply,
			"upgrade": r.upgrade,
			"advance": r.advance,
			"pin":     r.pin,
			"write":   r.write,
			"drain":   r.drain,
			"release": r.release,
			"restore": r.restore,
			"sweep":   r.sweep,
			"crowd":   r.crowd,
			"keep":    r.keep,
			"let go":  r.letGo,
		})
	})
}

func (r *replicas) apply(t *rapid.T) {
	r.applyAll(t, rapid.SliceOfN(commands, 0, 4).Draw(t, "entry"))
}

func (r *replicas) upgrade(t *rapid.T) {
	r.version = rapid.SampledFrom([]uint32{version1, version2, version2, version6, newest, newest}).Draw(t, "version")
}

func (r *replicas) applyAll(t *rapid.T, entry []*pb.Command) {
	r.model.index++
	r.model.upgrade(r.version)
	e := Entry{Index: r.model.index, Term: r.model.term, Version: r.version, Commands: entry}
	results, others := r.busy.ApplyEntry(e, nil), r.quiet.ApplyEntry(e, nil)
	if len(results) != len(entry) || len(others) != len(entry) {
		t.Fatalf("%d and %d results for %d commands", len(results), len(others), len(entry))
	}
	for i, c := range entry {
		var want Result
		if c.GetSessionId() == 0 && len(c.GetIdempotencyKey()) == 0 {
			want = r.model.apply(c)
		} else {
			want = r.model.applyOnce(c)
		}
		if err := sameResult(results[i], want); err != nil {
			t.Fatalf("%v: %v", c, err)
		}
		if err := sameResult(others[i], results[i]); err != nil {
			t.Fatalf("%v, on the other replica: %v", c, err)
		}
	}
	r.model.compact()
}

func sameResult(got, want Result) error {
	sameError := errors.Is(got.Err, want.Err) || got.Err != nil && (want.Err == errRefused || got.Err.Error() == want.Err.Error()) //nolint:errorlint // it is never wrapped
	without := func(r Result) string { r.Err = nil; return fmt.Sprint(r) }
	if !sameError || without(got) != without(want) {
		return fmt.Errorf("got %+v, want %+v", got, want)
	}
	return nil
}

func (r *replicas) advance(*rapid.T) {
	r.model.index++
	r.model.term++
	r.busy.Advance(r.model.index, r.model.term)
	r.quiet.Advance(r.model.index, r.model.term)
}

func (r *replicas) pin(*rapid.T) {
	r.pins = append(r.pins, pinnedModel{r.busy.Snapshot(), r.model.clone()})
}

func (r *replicas) anyPin(t *rapid.T) int {
	if len(r.pins) == 0 {
		t.Skip("nothing is pinned")
	}
	return rapid.IntRange(0, len(r.pins)-1).Draw(t, "pin")
}

// write checks that a pin, however old, still has the state from when it was taken.
func (r *replicas) write(t *rapid.T) {
	p := r.pins[r.anyPin(t)]
	restored := writeAndRestore(t, p.Snapshot)
	if err := p.model.differs(restored); err != nil {
		t.Fatalf("restored from a pin: %v", err)
	}
	if got, want := restored.Summary(), p.Summary(); got != want {
		t.Fatalf("restored %+v, pinned %+v", got, want)
	}
	checkInside(t, restored)
}

// drain applies entries while a pin is drained, and restores it beside the state that results.
func (r *replicas) drain(t *rapid.T) {
	i := r.anyPin(t)
	p := r.pins[i]
	r.pins = append(r.pins[:i:i], r.pins[i+1:]...)
	var b bytes.Buffer
	if _, err := p.Drain(writerFunc(func(block []byte) (int, error) {
		r.apply(t)
		return b.Write(block)
	})); err != nil {
		t.Fatal(err)
	}
	restored, err := RestoreBeside(bytes.NewReader(b.Bytes()), r.busy)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.model.differs(restored); err != nil {
		t.Fatalf("restored from a drained pin: %v", err)
	}
	checkDigests(t, b.Bytes(), restored)
}

func (r *replicas) release(t *rapid.T) {
	i := r.anyPin(t)
	r.pins[i].Release()
	r.pins[i].Release()
	if _, err := r.pins[i].WriteTo(nil); !errors.Is(err, ErrReleased) {
		t.Fatalf("WriteTo after Release: %v", err)
	}
	r.pins = append(r.pins[:i:i], r.pins[i+1:]...)
}

// restore continues with a state from a snapshot. Pins of the old one stay.
func (r *replicas) restore(t *rapid.T) {
	sn := r.busy.Snapshot()
	defer sn.Release()
	var b bytes.Buffer
	if _, err := sn.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	var err error
	if r.busy, err = restore(&b, r.busy, rapid.IntRange(1, 3).Draw(t, "bulk from")); err != nil {
		t.Fatal(err)
	}
	inBulk(t, r.busy)
	clear(r.kept)
}

// keep keeps a revision for listings, or reads it once more.
func (r *replicas) keep(t *rapid.T) {
	revision := rapid.Uint64Range(0, r.model.revision+1).Draw(t, "revision")
	_, want, err := r.model.at(revision)
	if revision != 0 && r.kept[revision] {
		want, err = revision, nil
	}
	got, gotErr := r.busy.Keep(revision)
	if fmt.Sprint(gotErr) != fmt.Sprint(err) || got != want {
		t.Fatalf("Keep(%d) is %d, %v, want %d, %v", revision, got, gotErr, want, err)
	}
	if err == nil {
		r.kept[want] = true
	}
}

func (r *replicas) letGo(t *rapid.T) {
	revision := rapid.Uint64Range(0, r.model.revision).Draw(t, "revision")
	r.busy.Release(revision)
	delete(r.kept, revision)
}

// inBulk makes s delete even a few keys in bulk, and leave the cleanup to Sweep.
func inBulk(t *rapid.T, s *State) *State {
	s.bulkFrom, s.sweeps = rapid.IntRange(1, 3).Draw(t, "bulk from"), 0
	s.alwaysByKey = rapid.Bool().Draw(t, "by key")
	return s
}

// crowd writes several keys with one lease, and may end it, or delete some of them.
func (r *replicas) crowd(t *rapid.T) {
	if len(r.model.leases) == 0 {
		r.applyAll(t, []*pb.Command{command.GrantLease(time.Second)})
		return
	}
	id := rapid.SampledFrom(slices.Sorted(maps.Keys(r.model.leases))).Draw(t, "lease")
	var puts []*pb.Mutation
	for _, key := range rapid.SliceOfNDistinct(keys, 1, 6, func(key []byte) string { return string(key) }).Draw(t, "keys") {
		puts = append(puts, command.PutLeased(key, []byte("leased"), id))
	}
	entry := []*pb.Command{command.Write(puts...)}
	in := ranges.Draw(t, "range")
	for range rapid.IntRange(0, 2).Draw(t, "ends") {
		entry = append(entry, rapid.SampledFrom([]*pb.Command{
			command.RevokeLease(id, 0), command.Write(command.DeleteRange([]byte(in.From), []byte(in.To))),
		}).Draw(t, "end"))
	}
	r.applyAll(t, entry)
}

// sweep does some of the cleanup after deletions, which must not be observable.
func (r *replicas) sweep(t *rapid.T) {
	r.busy.sweep(rapid.IntRange(1, 5).Draw(t, "budget"))
}

func (r *replicas) check(t *rapid.T) {
	if err := r.model.differs(r.busy); err != nil {
		t.Fatal(err)
	}
	r.list(t)
	r.watch(t)
	want := r.quiet.Summary()
	got, complete := r.busy.SummaryNow()
	if !complete {
		got.Checksum = want.Checksum
	}
	if got != want {
		t.Fatalf("the replicas are at %+v and %+v", got, want)
	}
	checkInside(t, r.busy)
	checkInside(t, r.quiet)
}

// newest compares the newest keys of a range with the model's.
func (r *replicas) newest(t *rapid.T, q Query, then map[string]KeyValue, keys []string) {
	before := rapid.Uint64Range(1, r.model.revision+1).Draw(t, "before")
	want := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return then[key].CreateRevision >= before })
	slices.SortStableFunc(want, func(a, b string) int { return cmp.Compare(then[b].CreateRevision, then[a].CreateRevision) })
	want = want[:min(len(want), q.Limit)]
	page, err := r.busy.Newest(q, before)
	got := []string{}
	for _, kv := range page.Items {
		got = append(got, kv.Key)
		if kv.Value.Len() != 0 || kv.ModRevision != then[kv.Key].ModRevision || kv.Lease != then[kv.Key].Lease {
			t.Fatalf("Newest(%+v, %d) has %+v, want %+v without its value", q, before, kv, then[kv.Key])
		}
	}
	if err != nil || !slices.Equal(got, want) || page.Next != "" {
		t.Fatalf("Newest(%+v, %d) is %q, %v, want %q", q, before, got, err, want)
	}
}

// list goes through a range page by page, at some revision.
func (r *replicas) list(t *rapid.T) {
	in, limit := ranges.Draw(t, "range"), rapid.IntRange(1, 4).Draw(t, "limit")
	revision := rapid.Uint64Range(0, r.model.revision+1).Draw(t, "revision")
	then, thenRevision, err := r.model.at(revision)
	n, at, gotErr := r.busy.Count(in, revision)
	if fmt.Sprint(gotErr) != fmt.Sprint(err) {
		t.Fatalf("Count at %d: %v, want %v", revision, gotErr, err)
	}
	if err != nil && !r.kept[revision] {
		if _, got := r.busy.List(Query{Range: in, Revision: revision}); fmt.Sprint(got) != fmt.Sprint(err) {
			t.Fatalf("List at %d: %v, want %v", revision, got, err)
		}
		return
	}
	if err != nil {
		r.pages(t, Query{Range: in, Limit: limit, Revision: revision}, r.model.past[revision], revision)
		return
	}
	want := keysIn(then, in)
	if n != uint64(len(want)) || at != thenRevision {
		t.Fatalf("Count(%+v) is %d at %d, want %d at %d", in, n, at, len(want), thenRevision)
	}
	r.newest(t, Query{Range: in, Limit: limit, Revision: revision}, then, want)
	r.pages(t, Query{Range: in, Limit: limit, Revision: revision}, then, thenRevision)
}

// pages reads a listing to its end.
func (r *replicas) pages(t *rapid.T, q Query, then map[string]KeyValue, revision uint64) {
	want, limit := keysIn(then, q.Range), q.Limit
	_, _, lost := r.model.at(revision)
	for {
		page, err := r.busy.List(q)
		if err != nil || page.Revision != revision || len(page.Items) > min(limit, len(want)) || len(want) > 0 && page.Next == "" && len(page.Items) != len(want) {
			t.Fatalf("List(%+v) is %+v, %v, want %q", q, page, err, want)
		}
		for i, kv := range page.Items {
			if fmt.Sprint(kv) != fmt.Sprint(then[want[i]]) {
				t.Fatalf("List(%+v)[%d] is %+v, want %q", q, i, kv, want[i])
			}
			got, found, err := r.busy.GetAt([]byte(kv.Key), revision)
			if lost == nil && (!found || err != nil || fmt.Sprint(got) != fmt.Sprint(kv)) {
				t.Fatalf("GetAt(%q, %d) is %+v, %v, %v, want %+v", kv.Key, revision, got, found, err, kv)
			}
		}
		if want = want[len(page.Items):]; page.Next == "" {
			return
		}
		q.From, q.Revision = page.Next, page.Revision
	}
}

// watch follows a range from some position to the newest revision.
func (r *replicas) watch(t *rapid.T) {
	in, limit := ranges.Draw(t, "range"), rapid.IntRange(1, 4).Draw(t, "limit")
	at := Position{rapid.Uint64Range(0, r.model.revision+1).Draw(t, "revision"), rapid.IntRange(0, 3).Draw(t, "n")}
	want, wantErr := r.model.events(in, at)
	for {
		events, next, err := r.busy.Events(in, at, limit)
		if fmt.Sprint(err) != fmt.Sprint(wantErr) {
			t.Fatalf("Events after %+v: %v, want %v", at, err, wantErr)
		}
		if err != nil {
			return
		}
		if len(events) != min(limit, len(want)) {
			t.Fatalf("Events of %+v after %+v are %+v, want %+v", in, at, events, want)
		}
		for i, e := range events {
			if w := want[i]; fmt.Sprint(e.KeyValue, e.Deleted, e.Position) != fmt.Sprint(w.KeyValue, w.Deleted, w.Position) || !e.old.equal(w.old) {
				t.Fatalf("event %d of %+v after %+v is %+v, want %+v", i, in, at, e, want[i])
			}
		}
		if want = want[len(events):]; len(events) < limit {
			if next != (Position{Revision: r.model.revision}) {
				t.Fatalf("behind all events is %+v, want revision %d", next, r.model.revision)
			}
			return
		}
		at = next
	}
}

// restored returns a state that was restored from a snapshot of s.
func restored(t rapid.TB, s *State) *State {
	t.Helper()
	sn := s.Snapshot()
	defer sn.Release()
	return writeAndRestore(t, sn)
}

func writeAndRestore(t rapid.TB, sn *Snapshot) *State {
	t.Helper()
	var b bytes.Buffer
	n, err := sn.WriteTo(&b)
	if err != nil || n != int64(b.Len()) {
		t.Fatalf("WriteTo: %d of %d bytes, %v", n, b.Len(), err)
	}
	if sn.version >= version8 && sn.version < newest { // many tests apply later commands to a state of version 1
		checkSnapshotFields(t, b.Bytes(), sn.version)
	}
	s, err := Restore(&b)
	if err != nil {
		t.Fatalf("Restore: %v", err)
	}
	return s
}
