package archive

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
)

func TestRestoresRevisionsWithinEntry(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		start(t, c, s, Options{})
		c.commit(put("a", "1"), command.Noop(), put("b", "2"), put("c", "3"))
		time.Sleep(time.Minute)
		for revision := range uint64(4) {
			if got := must(s.open().Restore(t.Context(), Target{Revision: &revision})).State; got.Revision() != revision || got.Keys() != revision {
				t.Errorf("r%d: got %+v, want as many keys", revision, got.Summary())
			}
		}
		wantRefusal(t, s.open(), Target{Revision: new(uint64(4))}, "does not have r4.*r0 to r3")
	})
}

// The base is taken while the backup is being uploaded.
func TestReplaysRestore(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		var backup bytes.Buffer
		must(0, newCluster("OTHER").LogBase(t.Context(), &backup))
		c.commit(put("a", "1"), command.StageBackup(7, 0, backup.Bytes()))
		start(t, c, s, Options{})
		c.commit(command.RestoreBackup(7, uint64(backup.Len()), false), put("b", "2"))
		time.Sleep(time.Minute)
		wantAll(t, s.open(), c, 2)
		wantRefusal(t, s.open(), Target{Revision: new(uint64(5))}, "never existed")
	})
}

func TestRefusesGap(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		archiveWrites(t, c, s, Options{}, 3)
		c.write(3, time.Minute)
		c.first = 7
		archiveWrites(t, c, s, Options{}, 3)
		a := s.open()
		wantState(t, a, Target{Time: c.times[3]}, c, 4)
		wantRefusal(t, a, Target{Time: c.times[5]}, "does not have.*r0 to r3.*r6 to r9")
		wantRefusal(t, a, Target{Revision: new(uint64(5))}, "does not have r5")
		wantAll(t, a, c, 7)
		if got := c.reported(); !got.LastGap.Equal(c.times[6]) || !got.From.Equal(c.times[0]) {
			t.Errorf("got %+v, want a gap until %v", got, c.times[6])
		}
	})
}

func TestAsksAmongTimelines(t *testing.T) {
	for name, other := range map[string]func(*fakeCluster) *fakeCluster{
		"empty replacement": func(*fakeCluster) *fakeCluster { return newCluster("TWO") },
		"rolled back":       func(c *fakeCluster) *fakeCluster { return c.copyAt(2) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
				archiveWrites(t, c, s, Options{}, 4)
				next := other(c)
				next.write(1, time.Second)
				archiveWrites(t, next, s, Options{}, 6)
				a := s.open()
				wantRefusal(t, a, Target{}, "choose one of 2 timelines")
				wantRefusal(t, a, Target{Revision: new(uint64(3))}, "choose one of 2 timelines")
				wantRefusal(t, a, Target{Timeline: "typo"}, "no timeline or cluster")
				wantState(t, a, Target{Time: c.times[3]}, c, 4)
				wantState(t, a, Target{Timeline: a.Ranges()[0].Timeline}, c, len(c.log))
				wantState(t, a, Target{Timeline: a.Ranges()[1].Timeline}, next, len(next.log))
			})
		})
	}
}

func TestCopyAtSameIndexBeginsTimeline(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		archiveWrites(t, c, s, Options{}, 4)
		copied := c.copyAt(2)
		copied.write(3, time.Second)
		archiveWrites(t, copied, s, Options{}, 2)
		wantState(t, s.open(), Target{Timeline: s.open().Ranges()[1].Timeline}, copied, len(copied.log))
		wantState(t, s.open(), Target{Time: copied.times[5]}, copied, 6)
		wantRefusal(t, s.open(), Target{}, "choose one of 2 timelines")
	})
}

func TestTwoArchiversAreNotAmbiguous(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		stop := start(t, c, s, Options{})
		c.write(5, 3*time.Second)
		start(t, c, s, Options{Interval: 17 * time.Second})
		c.write(8, 3*time.Second)
		must(0, stop())
		c.write(2, 20*time.Second)
		if wantAll(t, s.open(), c, 1); len(s.open().Ranges()) != 2 {
			t.Errorf("got %v, want two timelines", s.open().Ranges())
		}
	})
}

func TestRefusesTimeShownTwice(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		start(t, c, s, Options{Interval: time.Minute})
		c.write(5, 5*time.Second)
		c.with(func() { c.skew = -12 * time.Second })
		c.write(4, 5*time.Second)
		time.Sleep(time.Minute)
		wantRefusal(t, s.open(), Target{Time: c.times[4]}, "clock went back.*give a revision")
		wantRefusal(t, s.open(), Target{Time: c.times[8]}, "clock went back") // it was idle the first time
		wantState(t, s.open(), Target{Revision: new(uint64(4))}, c, 5)
		wantState(t, s.open(), Target{Time: c.times[2]}, c, 3)
		wantAll(t, s.open(), c, 10)
	})
}

func TestDetectsWrongChecksum(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		archiveWrites(t, c, s, Options{}, 2)
		c.write(1, time.Second)
		c.sums[3].Checksum++
		archiveWrites(t, c, s, Options{}, 2)
		wantRefusal(t, s.open(), Target{}, "after entry 4 has the checksum.*r0 to r2")
	})
}

// purge makes the archiver take a base.
func (c *fakeCluster) purge() {
	c.commit(command.Purge([]byte("secret"), []byte("secret\x00")))
	time.Sleep(time.Millisecond)
	c.write(1, 15*time.Second)
}

// newBase is like purge, but causes exactly one base, because the archiver sees both entries at once.
func (c *fakeCluster) newBase() {
	c.with(func() {
		c.apply(entry(time.Now(), command.Purge([]byte("secret"), []byte("secret\x00"))))
		c.apply(entry(time.Now().Add(10*time.Millisecond), put("key0", "")))
	})
	time.Sleep(15 * time.Second)
}

// Whichever object is damaged, a restore is right or fails, and Verify notices.
func TestDamagedObjects(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, whole *memoryStore) {
		archiveWrites(t, c, whole, Options{}, 5)
		c.newBase()
		archiveWrites(t, c, whole, Options{}, 8)
		if r := must(whole.open().Verify(t.Context(), "", true)); r.Entries != len(c.log)-1 || r.Checksums == 0 {
			t.Fatalf("got %+v, want all %d entries", r, len(c.log)-1)
		}
		objects := filter(whole.open().timelines[0].objects, func(o *object) bool { return o.base || o.hasEntries() })
		for i, o := range objects {
			data := whole.objects[o.name()]
			flipped := slices.Clone(data)
			flipped[len(data)/2] ^= 1
			for kind, damaged := range map[string][]byte{"flipped": flipped, "truncated": data[:len(data)-1], "empty": {}, "swapped": whole.objects[objects[(i+1)%len(objects)].name()], "unlisted": nil} {
				s := whole.clone()
				if s.objects[o.name()] = damaged; damaged == nil {
					if o.base || i == len(objects)-1 { // the archive is only shorter
						continue
					}
					delete(s.objects, o.name())
				}
				if _, err := s.open().Verify(t.Context(), "", true); err == nil {
					t.Errorf("%s is %s, but was verified", o.name(), kind)
				}
				if o.base || o.last <= 8 { // the second base, or the entries before it, make up for it
					wantState(t, s.open(), Target{}, c, len(c.log))
				} else {
					wantRefusal(t, s.open(), Target{}, fmt.Sprintf("can be restored.*r0 to r%d", c.sums[o.after-1].Revision))
				}
			}
		}
	})
}

func TestUnlistedRunIsNotSkipped(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		for range 3 {
			archiveWrites(t, c, s, Options{}, 2)
		}
		middle := "ONE/" + s.open().timelines[0].folders[1].id
		for name := range s.objects {
			if strings.HasPrefix(name, middle) {
				delete(s.objects, name)
			}
		}
		wantRefusal(t, s.open(), Target{}, "is missing.*r0 to r2")
	})
}

// Later releases must read these names and bytes.
func TestFormat(t *testing.T) {
	const folder, file = "ONE/20270101T000000-AAAAAA.20261231T000000-BBBBBB.4", "000000000004_000000000005_3_10_20_30_eb5d5fa2f48e8727.purge"
	o := parseObject(parseFolder(folder), file)
	if o == nil || o.folder.fork != 4 || *o != (object{folder: o.folder, after: 4, last: 5, revision: 3, firstTime: 10, lastTime: 20, until: 30, hash: o.hash, purge: true}) {
		t.Fatalf("got %+v for %s", o, file)
	}
	if got, want := fmt.Sprint(parseSegment(o, []byte("keyvalLG\x01\x02\x00\x09\x01a"))), "[{{5 2 0 [97]} 9}] <nil>"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func FuzzParseSegment(f *testing.F) {
	want := record{Index: 1, Term: 2, Data: []byte("entry")}
	f.Add(want.appendTo([]byte(segmentMagic)))
	f.Fuzz(func(t *testing.T, data []byte) {
		if got, err := parseSegment(&object{last: 1, hash: entryHash(want.LogEntry)}, data); err == nil && !bytes.Equal(got[0].Data, want.Data) {
			t.Errorf("got %v, want an error", got)
		}
	})
}

// The new history is longer than the old one before the archiver sees it.
func TestRollbackBehindGapIsAmbiguous(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		archiveWrites(t, c, s, Options{}, 3)
		copied := c.copyAt(1)
		for range c.log {
			copied.commit(command.InitCluster("ONE"))
		}
		archiveWrites(t, copied, s, Options{}, 3)
		wantRefusal(t, s.open(), Target{Revision: new(uint64(2))}, "ambiguous")
		wantRefusal(t, s.open(), Target{}, "ambiguous")
	})
}

func TestVerifyCoversLastDay(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		c.poll = time.Minute
		start(t, c, s, Options{Interval: time.Hour})
		for range 3 { // each causes a base
			c.purge()
			c.write(1, time.Hour)
		}
		verify := func(all bool) (damaged, missing error) {
			s, name := s.clone(), s.names(".purge")[0]
			s.objects[name] = nil
			_, damaged = s.open().Verify(t.Context(), "", all)
			delete(s.objects, name)
			_, missing = s.open().Verify(t.Context(), "", all)
			return damaged, missing
		}
		damaged, missing := verify(false)
		wantError(t, damaged, "cannot use .*purge.* is intact from")
		wantError(t, missing, "are missing.* can be restored")

		twice := s.clone()
		for _, name := range s.names(".purge")[:2] {
			twice.objects[name] = nil
		}
		_, err := twice.open().Verify(t.Context(), "", false)
		wantError(t, err, "(of cluster ONE.*){3}")
		for _, name := range s.names(".base") {
			twice.objects[name] = nil
		}
		wantRefusal(t, twice.open(), Target{}, "nothing can be restored")

		c.write(26, time.Hour)
		if damaged, missing = verify(false); damaged != nil || missing == nil {
			t.Errorf("a day later: got %v and %v, want only the second error", damaged, missing)
		}
		if damaged, missing = verify(true); damaged == nil || missing == nil {
			t.Errorf("with all: got %v and %v, want two errors", damaged, missing)
		}
	})
}
