package archive

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/forkbikash/keyval/client/api"
)

func TestOmittedOptionsWeakenNothing(t *testing.T) {
	for name, meanwhile := range map[string]func(c *fakeCluster, s *memoryStore) *fakeCluster{
		"forgotten":       func(c *fakeCluster, _ *memoryStore) *fakeCluster { c.report = api.Archive{}; return c },
		"rebuilt":         func(*fakeCluster, *memoryStore) *fakeCluster { return newCluster("TWO") },
		"earlier release": func(c *fakeCluster, s *memoryStore) *fakeCluster { s.flatten(); return c },
		"emptied":         func(c *fakeCluster, s *memoryStore) *fakeCluster { clear(s.objects); return c },
		"rebuilt and emptied": func(c *fakeCluster, s *memoryStore) *fakeCluster {
			clear(s.objects)
			rebuilt := newCluster("TWO")
			rebuilt.report = api.Archive{KeepSeconds: c.report.KeepSeconds, IntervalSeconds: c.report.IntervalSeconds}
			return rebuilt
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
				keys := []string{must(age.GenerateX25519Identity()).Recipient().String()}
				want := func(keep, interval uint32) {
					t.Helper()
					if got := c.reported(); got.KeepSeconds != keep || got.IntervalSeconds != interval {
						t.Fatalf("got %+v, want to keep %ds, and to upload every %ds", got, keep, interval)
					}
				}
				archiveWrites(t, c, s, Options{Recipients: keys, Keep: 1000 * time.Hour, Interval: time.Second}, 2)
				c = meanwhile(c, s)
				before := len(s.objects)
				if wantError(t, start(t, c, s, Options{})(), "encrypted.*-recipient none"); len(s.objects) != before {
					t.Fatal("the refused start has changed the archive")
				}
				archiveWrites(t, c, s, Options{Recipients: keys, ServerEncryption: new(false)}, 2)
				want(3600_000, 1)
				archiveWrites(t, c, s, Options{Plaintext: true, Keep: time.Hour, Interval: time.Minute}, 2)
				archiveWrites(t, c, s, Options{}, 2)
				want(3600, 60)
			})
		})
	}
}

func TestServerEncryptionEndsOnlyOnRequest(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		archiveWrites(t, c, s, Options{ServerEncryption: new(true)}, 1)
		wantError(t, start(t, c, s, Options{})(), "sse=none")
		for _, lost := range []string{`note$`, ``} {
			s.remove(matching(lost))
			wantError(t, start(t, c, s, Options{Plaintext: true})(), "sse=none")
		}
		archiveWrites(t, c, s, Options{Plaintext: true, ServerEncryption: new(false)}, 1)
		archiveWrites(t, c, s, Options{}, 1)
	})
}

func TestUnknownRetentionPrunesNothing(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		for range 4 {
			time.Sleep(5 * day)
			c.write(1, time.Second)
			archiveWrites(t, c, s, Options{Keep: 30 * day}, 1)
		}
		s.remove(matching(`note$`))
		c.report = api.Archive{}
		archiveWrites(t, c, s, Options{}, 1)
		wantAll(t, s.open(), c, 2)
	})
}

// Later releases must read these names.
func TestNoteFormat(t *testing.T) {
	for file, want := range map[string]note{
		"0-settings_3600000_1000_0_1.note": settings{time.Hour, time.Second, false, true}.note(),
		"0-stored_10.note":                 baseNote(&object{until: 10}),
		"0-held_10_20.note":                {noteHeld, [4]int64{10, 20}},
		"0-future_10.note":                 futureNote(10),
		"0-released_0_20.note":             {noteReleased, [4]int64{0, 20}},
	} {
		if got, ok := parseNote(file); !ok || got != want || parseObject(&folder{}, file) != nil {
			t.Errorf("%s: got %v, want %v and no object", file, got, want)
		}
	}
	for _, file := range []string{"0-held_1_2.note~3", "0-held_-1_2.note", "0-held_1_2_3_4_5.note", "0-held_9223372036854775807.note"} {
		if got, ok := parseNote(file); ok {
			t.Errorf("%s: got %v, want no note", file, got)
		}
	}
}

func encrypting() Options {
	return Options{Recipients: []string{must(age.GenerateX25519Identity()).Recipient().String()}, ServerEncryption: new(false)}
}

// A lateListing is a store that seems empty at first, as it does to two archivers that start at once.
type lateListing struct {
	*memoryStore
	listed atomic.Bool
}

func (s *lateListing) List(ctx context.Context, prefix string, visit func(string)) error {
	if !s.listed.Swap(true) {
		return nil
	}
	return s.memoryStore.List(ctx, prefix, visit)
}

func TestEncryptionDoesNotBeginBesidePlaintext(t *testing.T) {
	for name, tt := range map[string]struct {
		meanwhile func(t *testing.T, c *fakeCluster, s *memoryStore) *fakeCluster
		refused   bool
	}{
		"restarted":       {func(_ *testing.T, c *fakeCluster, _ *memoryStore) *fakeCluster { return c }, true},
		"rebuilt":         {func(*testing.T, *fakeCluster, *memoryStore) *fakeCluster { return newCluster("TWO") }, true},
		"earlier release": {func(_ *testing.T, c *fakeCluster, s *memoryStore) *fakeCluster { s.flatten(); return c }, true},
		"only segments": {func(_ *testing.T, c *fakeCluster, s *memoryStore) *fakeCluster {
			s.remove(matching(`base$`))
			return c
		}, true},
		"only notes": {func(_ *testing.T, c *fakeCluster, s *memoryStore) *fakeCluster {
			s.remove(matching(`(base|log)$`))
			return c
		}, false},
		"already encrypts": {func(t *testing.T, c *fakeCluster, s *memoryStore) *fakeCluster {
			archiveWrites(t, c, &lateListing{memoryStore: s}, encrypting(), 2)
			return c
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
				archiveWrites(t, c, s, Options{}, 2)
				if c = tt.meanwhile(t, c, s); !tt.refused {
					archiveWrites(t, c, s, encrypting(), 2)
					return
				}
				before := len(s.objects)
				if wantError(t, start(t, c, s, encrypting())(), "holds plain text.*new URL"); len(s.objects) != before {
					t.Error("the refused start has changed the archive")
				}
			})
		})
	}
}

func TestEncryptionOutlastsOverlappingArchiver(t *testing.T) {
	for _, headStart := range []time.Duration{100 * time.Millisecond, 2 * time.Second} {
		t.Run(headStart.String(), func(t *testing.T) {
			simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
				plain := make(chan func() error, 1)
				go func() { plain <- start(t, c, s, Options{}) }()
				time.Sleep(headStart)
				archiveWrites(t, c, &lateListing{memoryStore: s}, encrypting(), 3)
				c.write(3, time.Second)
				must(0, (<-plain)())
				wantError(t, start(t, c, s, Options{})(), "is encrypted")
			})
		})
	}
}
