package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/setting"
)

// forgetful returns a state whose recent history has one revision.
func forgetful(t testing.TB, journalBytes uint64) *timed {
	return newTimed(t, &pb.Settings{HistoryRevisions: new(uint64(1)), JournalBytes: &journalBytes})
}

// restore restores a backup, and returns the revision of that.
func (s *timed) restore(backup []byte) uint64 {
	s.t.Helper()
	id, _ := s.Index()
	s.must(command.StageBackup(id, 0, backup))
	return s.must(command.RestoreBackup(id, uint64(len(backup)), false)).Revision
}

func TestTimesResolveToTheMinuteForAYear(t *testing.T) {
	const minutes = maxMarks + 100
	s := forgetful(t, 0)
	s.set("k", "")
	for revision := uint64(2); revision <= 2*minutes; revision++ { // two a minute, without the cost of entries
		s.clock.follow(epoch.UnixMilli()+int64(revision/2)*minute, revision-1)
		s.clock.stamp(revision, nil)
		s.clock.forget(revision)
		s.revision = revision
	}
	if len(s.clock.marks) >= maxMarks {
		t.Errorf("the clock has %d marks", len(s.clock.marks))
	}
	for _, m := range []uint64{10, 11, 12, 13, minutes - 366*24*60, minutes - 2} {
		got, want := s.spanAt(epoch.Add(time.Duration(m)*time.Minute+time.Second)), 2*m+1
		if got.First > want || got.Last < want || m > 13 && got.Last-got.First > 2 {
			t.Errorf("in minute %d: got %+v, want revision %d", m, got, want)
		}
	}
}

// Version 8 thins its marks after 45 days. The revisions between two of them can then be of any
// minute between.
func TestThinnedMarksOfVersion8(t *testing.T) {
	s := &timed{State: New(), t: t}
	s.Apply(1, 1, []*pb.Command{command.Configure(&pb.Settings{HistoryRevisions: new(uint64(1))})})
	for m := range uint64(maxMarks8 + 10) {
		e := Entry{Index: m + 2, Version: version8, Time: epoch.Add(time.Duration(m)*time.Minute + 30*time.Second)}
		e.Commands = []*pb.Command{command.Write(command.Put([]byte("k"), nil))}
		s.ApplyEntry(e, nil)
	}
	s.State, s.now = restored(t, s.State), s.Time()
	s.must(command.Configure(&pb.Settings{JournalBytes: new(uint64(0))}))
	s.State = restored(t, s.State)
	for _, m := range []uint64{10, 11, maxMarks8/2 - 2, maxMarks8/2 - 1, maxMarks8 / 2} {
		if got := s.spanAt(epoch.Add(time.Duration(m)*time.Minute + 40*time.Second)); got.First > m+1 || got.Last < m+1 {
			t.Errorf("in minute %d: got %+v, want revision %d", m, got, m+1)
		}
	}
}

// The minute that follows the correction of a clock is no part of its jump, even if only the journal
// has its changes.
func TestTimeJustAfterAClockWasCorrected(t *testing.T) {
	s := forgetful(t, 1<<20)
	at := func(d time.Duration, key string) uint64 {
		s.now = epoch.Add(d)
		return s.set(key, "")
	}
	at(0, "a")
	at(-72*time.Hour, "misdated")
	want := at(10*time.Second, "b")
	at(20*time.Second, "c")
	at(-time.Hour, "misdated too")
	at(30*time.Second, "d")
	at(40*time.Second, "e")
	if got := s.spanAt(epoch.Add(15 * time.Second)); got.First > want || got.Last < want {
		t.Errorf("got %+v, want it to include revision %d", got, want)
	}
}

func TestClockThatWasYearsAhead(t *testing.T) {
	s := newTimed(t, &pb.Settings{})
	s.set("k", "first")
	s.now = epoch.Add(5 * year)
	s.set("k", "misdated")
	s.now = epoch.Add(time.Minute)
	good := s.set("k", "good")
	s.now = s.now.Add(5 * time.Second)
	s.set("k", "bad")
	s.State = restored(t, s.State)
	for at, want := range map[time.Duration]Span{30 * time.Second: {1, 2}, 62 * time.Second: {good, good}, time.Hour: {4, 4}} {
		if got := s.spanAt(epoch.Add(at)); got != want {
			t.Errorf("after %v: got %+v, want %+v", at, got, want)
		}
	}
	if got := allChanges(s.State, Range{}, 0); !s.Time().Equal(s.now) || !got[0].Time.Equal(s.now) || !got[2].Time.Equal(epoch.Add(5*year)) {
		t.Errorf("the state is at %v with the changes %+v, want the times of the leaders' clocks", s.Time(), got)
	}
}

func TestErasAndRestoresAreBounded(t *testing.T) {
	s := forgetful(t, 0)
	for range maxEras + 10 {
		s.now = s.now.Add(-time.Minute)
		s.set("k", "")
	}
	first := s.revision
	for range maxRestores + 10 {
		s.continueAt(s.revision+2, s.now.UnixMilli(), nil, nil)
	}
	if len(s.clock.eras) != maxEras || len(s.clock.restores) != maxRestores || s.clock.check(Span{first + 1, first + 1}) == nil {
		t.Errorf("got %d eras and %d restores, want the limits and the first gap", len(s.clock.eras), len(s.clock.restores))
	}
}

func TestRestoreIntoANewCluster(t *testing.T) {
	found := func(id string, at time.Time) *timed {
		s := newTimed(t, &pb.Settings{})
		s.now = at
		s.must(command.InitCluster(id))
		return s
	}
	lost := found("lost", epoch)
	lost.set("k", "1")
	backup := snapshotOf(t, lost.State)
	if before := lost.set("k", "2"); lost.restore(backup) != before+1 {
		t.Errorf("in the same cluster, revision %d follows %d", lost.Revision(), before)
	}
	first, second := found("first", epoch.Add(time.Hour)).restore(backup), found("second", epoch.Add(time.Hour+time.Second)).restore(backup)
	if first < 3600e6 || second < first+1e6 {
		t.Errorf("the rebuilt clusters start at %d and %d, want a million more for each second", first, second)
	}
	rebuilt := found("third", epoch.Add(2*time.Hour))
	rebuilt.restore(backup)
	again := snapshotOf(t, rebuilt.State)
	first, second = found("fourth", rebuilt.now.Add(time.Minute)).restore(again), found("fifth", rebuilt.now.Add(2*time.Minute)).restore(again)
	if second < first+60e6 {
		t.Errorf("clusters from the backup of a rebuilt one start at %d and %d, want a million more for each second", first, second)
	}
	for _, wrong := range []time.Time{time.UnixMilli(1000), epoch.AddDate(5000, 0, 0)} {
		if got := found("wrong clock", wrong).restore(backup); got < 1e9 || got > 1<<52 {
			t.Errorf("at %v, the cluster starts at revision %d", wrong, got)
		}
	}
}

// A restore and a recovery bring back a key's old revision, which does not prove that it is unchanged.
func TestWatchOfOneKeyIsToldOfRollback(t *testing.T) {
	for name, rollBack := range map[string]func(s *timed, backup []byte){
		"restore": func(s *timed, backup []byte) { s.restore(backup) },
		"recovery": func(s *timed, backup []byte) {
			var err error
			if s.State, err = Restore(bytes.NewReader(backup)); err != nil {
				t.Fatal(err)
			}
			s.ForceNewCluster(1000, 2, s.now.Add(time.Hour), "new", "node0")
		},
	} {
		s := newTimed(t, &pb.Settings{})
		s.set("k", "1")
		backup := snapshotOf(t, s.State)
		seen := s.set("k", "2")
		rollBack(s, backup)
		for _, state := range []*State{s.State, restored(t, s.State)} {
			if _, _, err := state.Events(Single("k"), Position{Revision: seen}, 0); !errors.As(err, new(*CompactedError)) {
				t.Errorf("%s: got %v, want a CompactedError", name, err)
			}
			if _, err := state.Diff(DiffQuery{Range: Single("k"), Then: seen}); !errors.As(err, new(*RestoredError)) {
				t.Errorf("%s: a read of the lost revision: got %v, want a RestoredError", name, err)
			}
		}
	}
}

// A client of the lost cluster must not renew or revoke the lease of another client.
func TestNewClusterRepeatsNoID(t *testing.T) {
	lost, rebuilt := newTimed(t, &pb.Settings{}), newTimed(t, &pb.Settings{})
	lost.must(command.InitCluster("lost"))
	rebuilt.must(command.InitCluster("rebuilt"))
	backup := snapshotOf(t, lost.State)
	old := lost.must(command.GrantLease(time.Minute)).ID
	rebuilt.restore(backup)
	if got := rebuilt.must(command.GrantLease(time.Minute)).ID; got <= old {
		t.Errorf("the rebuilt cluster granted lease %d, and the lost one %d", got, old)
	}
}

// A cluster is rebuilt from a backup, recovered from one member, and rebuilt from that backup again.
func TestCountersGrowThroughRecoveryAndRebuild(t *testing.T) {
	for _, pause := range []time.Duration{2 * time.Second, time.Hour, 24 * time.Hour} {
		s := newTimed(t, &pb.Settings{})
		s.must(command.InitCluster("lost"))
		backup := snapshotOf(t, s.State)
		var revision, lease uint64
		for i, step := range []string{"rebuild", "recover", "recover", "rebuild"} {
			now, id := s.now.Add(pause), fmt.Sprint(i)
			if step == "recover" {
				s.now = now
				index, term := s.Index()
				s.ForceNewCluster(index, term, now, id, "node0")
			} else {
				s = newTimed(t, &pb.Settings{})
				s.now = now
				s.must(command.InitCluster(id))
				s.restore(backup)
			}
			const unseen = 100_000 // by the survivor or the backup
			r, l := s.set("k", "v"), s.must(command.GrantLease(time.Minute)).ID
			if r <= revision+unseen || l <= lease+unseen {
				t.Errorf("%v apart, step %d: got revision %d and lease %d after %d and %d", pause, i, r, l, revision, lease)
			}
			revision, lease = r, l
		}
	}
}

// A survivor may know nothing of an earlier recovery or restore, after which the counters jumped.
func TestCountersPassJumpThatSurvivorMissed(t *testing.T) {
	other := newTimed(t, &pb.Settings{})
	other.must(command.InitCluster("other"))
	recoverAs := func(s *timed, id string) {
		index, term := s.Index()
		s.ForceNewCluster(index, term, s.now, id, "node0")
	}
	for name, jump := range map[string]func(*timed){
		"recovery": func(s *timed) { recoverAs(s, "first") },
		"restore":  func(s *timed) { s.restore(snapshotOf(t, other.State)) },
	} {
		s := newTimed(t, &pb.Settings{})
		s.must(command.InitCluster("lost"))
		survivor := restored(t, s.State)
		jump(s)
		revision, lease := s.set("k", "v"), s.must(command.GrantLease(time.Minute)).ID
		s.State, s.now = survivor, s.now.Add(time.Minute)
		recoverAs(s, "second")
		if r, l := s.set("k", "v"), s.must(command.GrantLease(time.Minute)).ID; r <= revision || l <= lease {
			t.Errorf("missed %s: got revision %d and lease %d after %d and %d", name, r, l, revision, lease)
		}
	}
}

func TestRecoveryIgnoresImplausibleClock(t *testing.T) {
	known := uint64(epoch.UnixMicro())
	for _, now := range []time.Time{{}, time.Unix(5, 0), epoch.Add(-time.Hour), epoch.AddDate(500, 0, 0)} {
		if got, want := counterAfterRecovery(known, now.UnixMilli()), known+refoundedGap; got != want {
			t.Errorf("at %v: got %d, want %d", now, got, want)
		}
	}
}

// Hundreds of locks come and go. Each is remembered, and the keys beside their directory stay known.
func TestLeaseEndsStayInTheirDirectory(t *testing.T) {
	s := forgetful(t, 1<<20)
	then := s.set("app/config", "1")
	crowd := s.must(command.GrantLease(time.Minute)).ID
	for i := range bulkKeys {
		s.must(command.Write(command.PutLeased(fmt.Appendf(nil, "app/jobs/%d", i), nil, crowd)))
	}
	s.must(command.RevokeLease(crowd, 0))
	held := map[string]uint64{"app/jobs/999": s.Revision() - 1}
	for i := range 4 * maxLeaseEnds {
		key, lease := fmt.Sprintf("app/locks/%x%s", i*7919%1024, strings.Repeat("\xff", i%3*100)), s.must(command.GrantLease(time.Minute)).ID
		held[key] = s.must(command.Write(command.PutLeased([]byte(key), nil, lease))).Revision
		s.must(command.RevokeLease(lease, 0))
	}
	s.set("app/limit", "new")
	s.set("app/name", "new")
	s.State = restored(t, s.State)
	for key, revision := range held {
		if page, err := s.Diff(DiffQuery{Range: Single(key), Then: revision, Past: true}); err != nil || !page.Incomplete {
			t.Fatalf("%q at revision %d: got %+v, %v, want it to be unknown", key, revision, page, err)
		}
	}
	if r := s.must(revertOf(Prefix("app/"), then, 0)); r.Deleted != 2 || len(s.journal.leaseEnds) > maxLeaseEnds {
		t.Errorf("got %+v with %d ranges, want 2 deletions", r, len(s.journal.leaseEnds))
	}
}

// The dry run skips a key with a lease. The key then loses its lease and is deleted.
func TestExpectedRevisionCoversSkippedKeys(t *testing.T) {
	s, k := forgetful(t, 1<<20), []byte("k")
	then := s.set("k", "old")
	seen := s.must(command.Write(command.PutLeased(k, nil, s.must(command.GrantLease(time.Minute)).ID))).Revision
	s.do(put("k", "permanent"), command.Write(command.Delete(k)))
	if r := s.do(revertOf(Range{}, then, seen))[0]; !errors.As(r.Err, new(*ChangedError)) {
		t.Errorf("got %+v, want an error about the changed key", r)
	}
}

// churn writes and deletes random keys, n in all.
func (s *timed) churn(r *rand.Rand, keys, n int) {
	for range n / 100 {
		var commands []*pb.Command
		for range 100 {
			key := fmt.Appendf(nil, "k/%07d", r.IntN(keys))
			commands = append(commands, command.Write([]*pb.Mutation{command.Put(key, nil), command.Put(key, nil), command.Delete(key)}[r.IntN(3)]))
		}
		s.now = s.now.Add(time.Hour)
		s.do(commands...)
	}
}

// Listings read the journal through its index, and must find what a scan finds while it is evicted.
func TestIndexOfTheJournal(t *testing.T) {
	s, r := forgetful(t, 1<<20), rand.New(rand.NewPCG(1, 1))
	for round := range 12 {
		if s.churn(r, 2000, 1500); round == 8 {
			s.must(command.Purge([]byte("k/0000100"), []byte("k/0000200")))
		}
		then := s.Revision() - r.Uint64N(min(s.Revision(), 6000))
		var found [2][]pair
		for i := range found {
			c := comparison{state: s.State, lock: locked{}, Range: Range{"k/0000050", "k/0001900"}, then: Span{then, then}, now: s.Revision(), paged: i == 0}
			if err := c.each(func(p pair) bool { found[i] = append(found[i], p); return true }); err != nil {
				t.Fatal(err)
			}
		}
		if !reflect.DeepEqual(found[0], found[1]) {
			t.Fatalf("round %d: the index finds %d keys and a scan %d, or others", round, len(found[0]), len(found[1]))
		}
	}
}

// Concurrent listings share the index while keys move from the state to the journal.
func TestListingsWhileKeysAreDeleted(t *testing.T) {
	const keys = 300
	s := forgetful(t, 1<<20)
	s.chunkKeys = 10
	for i := range keys {
		s.set(fmt.Sprint(i), "")
	}
	then, state := s.Revision(), s.State
	var readers sync.WaitGroup
	for range 3 {
		readers.Go(func() {
			for range 20 {
				if page, err := state.Diff(DiffQuery{Then: then, Past: true}); err != nil || len(page.Items) != keys || page.Incomplete {
					t.Errorf("got %d keys, incomplete: %v, %v, want all %d", len(page.Items), page.Incomplete, err, keys)
				}
			}
		})
	}
	for i := range keys {
		s.must(command.Write(command.Delete(fmt.Append(nil, i))))
	}
	readers.Wait()
}

// After the first page, a page sorts only the edits that are new.
func TestPagesShareTheIndex(t *testing.T) {
	s, r := forgetful(t, 32<<20), rand.New(rand.NewPCG(1, 1))
	s.churn(r, 5000, 30_000)
	sorted := map[*[]uint32]bool{}
	page := func() (edits int) {
		if _, err := s.Diff(DiffQuery{Range: Prefix("k/"), Then: 1000, Past: true, Limit: 10}); err != nil {
			t.Fatal(err)
		}
		for _, q := range s.journal.classes {
			if q.index == nil {
				continue
			}
			for _, p := range q.index.parts {
				if order := p.order.Load(); order != nil && !sorted[order] {
					sorted[order], edits = true, edits+len(*order)
				}
			}
		}
		return edits
	}
	first := page()
	s.churn(r, 5000, 100)
	if second := page(); first < 20_000 || second > first/10 {
		t.Errorf("the first page sorted %d edits and the second %d, want all and few", first, second)
	}
}

// Searches sort the parts of the journal that they read often, and still find what a scan finds.
func TestJournalSearchMatchesScan(t *testing.T) {
	s, r := forgetful(t, 1<<20), rand.New(rand.NewPCG(1, 1))
	skipped := 0
	for range 200 {
		s.churn(r, 500, 100)
		for _, q := range s.journal.classes {
			if q.len == 0 {
				continue
			}
			key, from, to := q.at(r.IntN(q.len)).key(), r.IntN(q.len)/2, q.len-r.IntN(q.len)/2
			keys := []Range{Single(key), Prefix(key[:len(key)-1]), {From: key}, {To: key}}[r.IntN(4)]
			outside := func(i int) bool { return !keys.Contains(q.at(i).key()) }
			got, want := slices.Collect(q.index.search(&q, keys, from, to, true)), slices.Collect(descending(from, to))
			skipped += len(want) - len(got)
			if got, want = slices.DeleteFunc(got, outside), slices.DeleteFunc(want, outside); !slices.Equal(got, want) {
				t.Fatalf("%q: got %v, want %v", keys, got, want)
			}
		}
	}
	if skipped == 0 {
		t.Error("no search used the index")
	}
}

// BenchmarkPageOfThePast lists a page of keys beyond the history, with journals of several sizes.
func BenchmarkPageOfThePast(b *testing.B) {
	for _, edits := range []int{200_000, 2_000_000} {
		b.Run(fmt.Sprint("edits=", edits), func(b *testing.B) {
			s, r := forgetful(b, setting.Named("journal_bytes").Max), rand.New(rand.NewPCG(1, 1))
			s.churn(r, edits/4, edits)
			q := DiffQuery{Range: Prefix("k/"), Then: s.Revision() / 2, Past: true}
			next := func() {
				page, err := s.Diff(q)
				if err != nil {
					b.Fatal(err)
				}
				q.From = page.Next
			}
			began := time.Now()
			next()
			first := time.Since(began)
			for b.Loop() {
				next()
			}
			b.ReportMetric(float64(first.Milliseconds()), "ms/first-page")
		})
	}
}
