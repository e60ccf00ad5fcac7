package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/setting"
)

var epoch = time.UnixMilli(1_800_000_000_000)

// timed applies entries at a time that the test sets.
type timed struct {
	*State
	t   testing.TB
	now time.Time
}

func newTimed(t testing.TB, settings *pb.Settings) *timed {
	s := &timed{State: New(), t: t, now: epoch}
	s.must(command.Configure(settings))
	return s
}

func (s *timed) do(commands ...*pb.Command) []Result {
	index, _ := s.Index()
	results := s.ApplyEntry(Entry{Index: index + 1, Term: 1, Version: newest, Time: s.now, Commands: commands}, nil)
	if next := s.Successor(); next != nil {
		s.State = next
	}
	return results
}

func (s *timed) must(c *pb.Command) Result {
	s.t.Helper()
	r := s.do(c)[0]
	if r.Err != nil {
		s.t.Fatalf("%v: %v", c, r.Err)
	}
	return r
}

func (s *timed) set(key, value string) uint64 {
	s.t.Helper()
	return s.must(command.Write(command.Put([]byte(key), []byte(value)))).Revision
}

func revertOf(r Range, revision, expected uint64) *pb.Command {
	return command.Revert(&pb.Revert{From: []byte(r.From), To: []byte(r.To), Revision: revision, ExpectedRevision: expected})
}

func (s *timed) spanAt(at time.Time) Span {
	s.t.Helper()
	span, err := s.SpanAt(at)
	if err != nil {
		s.t.Fatalf("at %v: %v", at, err)
	}
	return span
}

func (s *timed) revertTo(r Range, at time.Time) *pb.Command {
	s.t.Helper()
	span := s.spanAt(at)
	c := revertOf(r, span.First, 0)
	c.GetRevert().LastRevision = span.Last
	return c
}

func allChanges(s *State, r Range, limit int) (all []Change) {
	for q := (ChangeQuery{Range: r, Start: ChangeCursor{Revision: s.Revision()}, Limit: limit}); q.Start.Revision != 0; {
		page := s.Changes(q)
		all, q.Start = append(all, page.Changes...), page.Next
	}
	return all
}

// The largest change fits in a block of a snapshot.
func TestSnapshotOfTheLargestChange(t *testing.T) {
	most := func(name string) *uint64 { return new(setting.Named(name).Max) }
	limits := &pb.Settings{MaxKeyBytes: most("max_key_bytes"), MaxValueBytes: most("max_value_bytes"), JournalBytes: most("journal_bytes")}
	s := newTimed(t, limits)
	put := command.Put(bytes.Repeat([]byte("k"), int(limits.GetMaxKeyBytes())), make([]byte, limits.GetMaxValueBytes()))
	for range 2 {
		s.must(command.WithMessage(command.Write(put), strings.Repeat("m", MaxMessage)))
	}
	if size := s.JournalSize(); size < 3*limits.GetMaxValueBytes() {
		t.Fatalf("the journal has %d bytes, want both changes", size)
	}
	if err := Verify(bytes.NewReader(snapshotOf(t, s.State))); err != nil {
		t.Error(err)
	}
}

// A snapshot holds a large value once, although the journal has it too.
func TestSnapshotSharesVersions(t *testing.T) {
	for _, history := range []uint64{1, 100} {
		s := newTimed(t, &pb.Settings{HistoryRevisions: &history})
		value := strings.Repeat("v", minSharedBytes)
		s.set("key", value)
		s.set("other", "")
		s.set("other", "")
		if n := bytes.Count(uncompressed(t, s.State), []byte(value)); n != 1 {
			t.Errorf("with a history of %d, the snapshot has the value %d times, want once", history, n)
		}
		if got := allChanges(restored(t, s.State), Single("key"), 0); len(got) != 1 || got[0].After.Value.String() != value {
			t.Errorf("with a history of %d, the restored changes are %+v", history, got)
		}
	}
}

// A dry run only counts, so that many at once do not exhaust the memory.
func TestDryRunBuildsNoWrites(t *testing.T) {
	const keys = 5000
	s := newTimed(t, &pb.Settings{})
	for i := range keys {
		s.set(fmt.Sprint(i), "v")
	}
	var r Result
	if allocs := testing.AllocsPerRun(1, func() { r = s.DryRun(revertOf(Range{}, 0, 0)) }); allocs > keys/2 || r.Deleted != keys {
		t.Errorf("got %+v with %v allocations, want %d deletions without an allocation for each", r, allocs, keys)
	}
}

func TestChangesHaveAuthors(t *testing.T) {
	s := newTimed(t, &pb.Settings{HistoryRevisions: new(uint64(1))})
	alice, bob := s.must(command.AddUser(&pb.User{Name: "alice"})).ID, s.must(command.AddUser(&pb.User{Name: "bob"})).ID
	put := func(user uint64, message string) *pb.Command {
		return command.WithMessage(command.As(command.Write(command.Put([]byte("k"), nil)), user), message)
	}
	s.do(put(alice, ""), put(bob, "why"), put(0, ""), put(bob, ""))
	s.must(command.DeleteUser("alice"))
	before := s.Summary().Checksum
	s.now = s.now.Add(time.Hour)
	if s.must(command.Noop()); s.Summary().Checksum != before {
		t.Error("an entry without a change has changed the checksum")
	}
	var got []string
	for _, c := range allChanges(restored(t, s.State), Range{}, 0) {
		got = append(got, c.Author+":"+c.Message)
	}
	if want := []string{"bob:", ":", "bob:why", "alice:"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if err := s.do(put(0, strings.Repeat("x", MaxMessage+1)))[0].Err; !errors.Is(err, ErrMessage) {
		t.Errorf("a long message: got %v, want %v", err, ErrMessage)
	}
}

func TestHistoryBeginsAtTheUpgrade(t *testing.T) {
	s := &timed{State: New(), t: t, now: epoch}
	old := []*pb.Command{command.Configure(&pb.Settings{HistoryRevisions: new(uint64(1))}), command.Write(command.Put([]byte("k"), []byte("old")))}
	s.ApplyEntry(Entry{Index: 1, Term: 1, Version: version7, Time: epoch, Commands: old}, nil)
	if _, err := s.SpanAt(epoch); !s.Time().IsZero() || s.JournalSize() != 0 || err == nil {
		t.Fatalf("version 7 has the time %v, a journal of %d bytes, and the error %v", s.Time(), s.JournalSize(), err)
	}
	s.must(command.Noop())
	s.now = epoch.Add(time.Hour)
	s.set("k", "new")
	s.set("k", "newer")
	_, err := s.SpanAt(epoch.Add(-time.Second))
	if e, _ := errors.AsType[*BeforeHistoryError](err); e == nil || e.Revision != 1 || !e.Time.Equal(epoch) {
		t.Errorf("a moment before the upgrade: got %v, want revision 1 at %v", err, epoch)
	}
	if _, early := errors.AsType[*BeforeHistoryError](s.do(revertOf(Range{}, 0, 0))[0].Err); !early {
		t.Error("a revert to a revision before the upgrade was not rejected")
	}
	s.must(s.revertTo(Range{}, epoch.Add(time.Minute)))
	if kv, _, _ := s.Get([]byte("k")); kv.Value.String() != "old" {
		t.Errorf("after a revert to the upgrade, the value is %q, want old", kv.Value)
	}
}

// Statuses, a queue, leases and a bulk load each write far more than the journal holds.
func TestBusyKeysDoNotEvictASetting(t *testing.T) {
	const budget = 64 << 10
	s := newTimed(t, &pb.Settings{HistoryRevisions: new(uint64(10)), JournalBytes: new(uint64(budget))})
	lease := s.must(command.GrantLease(time.Minute)).ID
	for month := range 4 {
		s.set("config/pool", fmt.Sprint(month))
		for i := range 30 * 24 * 3 {
			s.now = s.now.Add(20 * time.Minute)
			item := fmt.Appendf(nil, "queue/%d-%d", month, i)
			s.do(command.Write(command.Put(fmt.Appendf(nil, "status/%d", i%10), item)), command.Write(command.Put(item, nil)),
				command.Write(command.Delete(item)), command.Write(command.PutLeased([]byte("config/lock"), item, lease)),
				command.Write(command.Put(fmt.Appendf(nil, "load/%d-%d", month, i), nil)))
		}
	}
	s.State = restored(t, s.State)
	if got := s.JournalSize(); got > budget {
		t.Errorf("the journal has %d bytes, want at most %d", got, budget)
	}
	for month := range 4 {
		s.must(s.revertTo(Prefix("config/"), epoch.Add(time.Duration(month*30+15)*24*time.Hour)))
		if kv, _, _ := s.Get([]byte("config/pool")); kv.Value.String() != fmt.Sprint(month) {
			t.Errorf("in month %d the setting was %q", month, kv.Value)
		}
	}
	if e, _ := errors.AsType[*IncompleteError](s.do(revertOf(Prefix("status/"), s.Revision()/2, 0))[0].Err); e == nil || e.Count != 10 {
		t.Errorf("a revert of the statuses: got %+v, want 10 keys with an incomplete history", e)
	}
}

func TestRevertOfManyKeys(t *testing.T) {
	const n = 100_000
	s := newTimed(t, &pb.Settings{})
	var puts []*pb.Mutation
	for i := range n {
		puts = append(puts, command.Put(fmt.Appendf(nil, "k/%06d", i), []byte("v")))
	}
	before := s.must(command.Write(puts...)).Revision
	seen := s.must(command.Write(command.DeleteRange([]byte("k/"), []byte("k0")))).Revision
	s.set("k/new", "")
	if e, _ := errors.AsType[*ChangedError](s.do(revertOf(Prefix("k/"), before, seen))[0].Err); e == nil || !slices.Equal(e.Keys, []string{"k/new"}) || s.Keys() != 1 {
		t.Fatalf("a revert after a change: got %+v and %d keys, want k/new and 1", e, s.Keys())
	}
	s.set("other", "")
	revert := command.WithKey(revertOf(Prefix("k/"), before, seen+1), []byte("once"), 1)
	for range 2 {
		if r := s.must(revert); r.Written != n || r.Deleted != 1 || r.Revision != seen+3 || s.Keys() != n+1 {
			t.Fatalf("got %+v and %d keys, want %d written and 1 deleted at revision %d", r, s.Keys(), n, seen+3)
		}
	}
	if got := len(allChanges(s.State, Prefix("k/"), 10_000)); got != 3*n+2 {
		t.Errorf("got %d changes, want %d", got, 3*n+2)
	}
}

func TestLargeDeletionLeavesAGap(t *testing.T) {
	s := newTimed(t, &pb.Settings{HistoryRevisions: new(uint64(1))})
	puts := []*pb.Mutation{command.Put([]byte("other/k"), nil)}
	for i := range maxJournaledDeletes + 1 {
		puts = append(puts, command.Put(fmt.Appendf(nil, "k/%d", i), nil))
	}
	before := s.must(command.Write(puts...)).Revision
	s.must(command.Write(command.DeleteRange([]byte("k/"), []byte("k0"))))
	s.set("other/k", "new")
	if e, _ := errors.AsType[*IncompleteError](s.do(revertOf(Prefix("k/"), before, 0))[0].Err); e == nil || !e.Deletions {
		t.Errorf("got %+v, want an error about deleted keys", e)
	}
	if r := s.must(revertOf(Prefix("other/"), before, 0)); r.Written != 1 {
		t.Errorf("in another directory: got %+v, want 1 key written", r)
	}
}

func TestPurgeLeavesNothingInSnapshots(t *testing.T) {
	const secret = "hunter2-hunter2"
	s := newTimed(t, &pb.Settings{})
	s.set("other", "1")
	s.set("other", "2")
	s.set("password", secret)
	read := func() *pb.Command { return command.Txn(nil, []*pb.Operation{command.Get([]byte("password"))}, nil) }
	keyed, numbered := command.WithKey(read(), []byte("k"), 1), command.InSession(read(), s.must(command.OpenSession()).ID, 1, 0)
	s.do(keyed, numbered, command.StageBackup(1, 0, []byte(secret)))
	s.set("password", "new")
	if !bytes.Contains(uncompressed(t, s.State), []byte(secret)) {
		t.Fatal("the test cannot find the secret before the purge")
	}
	if r := s.must(command.Purge([]byte("password"), []byte("password\x00"))); r.Deleted != 1 {
		t.Errorf("purged %d versions, want 1", r.Deleted)
	}
	if index, _ := s.Index(); restored(t, s.State).Purged() != index {
		t.Errorf("the purge is at index %d, want %d", s.Purged(), index)
	}
	if bytes.Contains(uncompressed(t, s.State), []byte(secret)) {
		t.Error("a snapshot holds the secret")
	}
	for _, r := range s.do(keyed, numbered) {
		if !errors.Is(r.Err, ErrAnswerGone) {
			t.Errorf("a retried read: got %v, want %v", r.Err, ErrAnswerGone)
		}
	}
	if got := len(allChanges(s.State, Single("other"), 0)); got != 2 {
		t.Errorf("another key has %d changes, want 2", got)
	}
	if got := allChanges(s.State, Single("password"), 0); len(got) != 1 || got[0].After.Value.String() != "new" {
		t.Errorf("the purged key has the changes %+v, want only its current version", got)
	}
}

// uncompressed returns the contents of all blocks of a snapshot.
func uncompressed(t testing.TB, s *State) (all []byte) {
	t.Helper()
	blocks := blocksOf(t, snapshotOf(t, s))
	for _, kind := range slices.Sorted(maps.Keys(blocks)) {
		all = append(all, blocks[kind]...)
	}
	return all
}

func TestBackupHasTheJournal(t *testing.T) {
	from := newTimed(t, &pb.Settings{})
	first := from.set("k", "1")
	from.set("k", "2")
	backup := snapshotOf(t, from.State)
	s := newTimed(t, &pb.Settings{})
	s.now = epoch.Add(time.Hour)
	s.must(command.StageBackup(1, 0, backup))
	s.must(command.RestoreBackup(1, uint64(len(backup)), false))
	s.State = restored(t, s.State)
	if got := allChanges(s.State, Range{}, 0); len(got) != 2 || !got[0].Time.Equal(epoch) || !s.Time().Equal(s.now) {
		t.Errorf("got the changes %+v at %v, want two at %v", got, s.Time(), epoch)
	}
	s.must(revertOf(Range{}, first, 0))
	if kv, _, _ := s.Get([]byte("k")); kv.Value.String() != "1" {
		t.Errorf("after a revert, the value is %q, want 1", kv.Value)
	}
}

// BenchmarkJournal applies updates with and without times and the journal.
func BenchmarkJournal(b *testing.B) {
	for _, keys := range []int{1000, 1_000_000} {
		for _, version := range []uint32{version7, newest} {
			b.Run(fmt.Sprintf("keys=%d/version=%d", keys, version), func(b *testing.B) {
				s, e, n := New(), Entry{Term: 1, Version: version, Time: epoch}, 0
				for range 32 {
					e.Commands = append(e.Commands, command.Write(command.Put(nil, make([]byte, 100))))
				}
				var results []Result
				apply := func() {
					for _, c := range e.Commands {
						m := c.GetWrite().GetMutations()[0]
						m.Key, n = fmt.Appendf(m.Key[:0], "key/%08d", n*7919%keys), n+1
					}
					e.Index, e.Time = e.Index+1, e.Time.Add(time.Millisecond)
					results = s.ApplyEntry(e, results)
				}
				for n < 2*keys {
					apply()
				}
				for b.Loop() {
					apply()
				}
				b.ReportMetric(float64(b.Elapsed())/float64(b.N*len(e.Commands)), "ns/write")
			})
		}
	}
}

// BenchmarkMemoryOfTimes fills a state with a million keys, each in an entry and a millisecond of
// its own, and reports the heap with and without the journal.
func BenchmarkMemoryOfTimes(b *testing.B) {
	const keys = 1_000_000
	for _, version := range []uint32{version7, newest} {
		b.Run(fmt.Sprintf("version=%d", version), func(b *testing.B) {
			for b.Loop() {
				before, s, value := liveHeap(), New(), make([]byte, 32)
				for i := range uint64(keys) {
					put := command.Write(command.Put(fmt.Appendf(nil, "key/%012d", i), value))
					s.ApplyEntry(Entry{Index: i + 1, Version: version, Time: epoch.Add(time.Duration(i) * time.Millisecond), Commands: []*pb.Command{put}}, nil)
				}
				b.ReportMetric((liveHeap()-before)/keys, "B/key")
				b.ReportMetric(float64(s.JournalSize())/keys, "journal-B/key")
			}
		})
	}
}
