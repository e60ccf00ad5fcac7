package guard

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/metrics"
	"github.com/hashicorp/raft-wal/verifier"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/memstore"
	"github.com/forkbikash/keyval/storage/stall"
)

type verified struct {
	*verifier.LogStore
	raft.StableStore
}

// Close leaves the store open, and a verifier without reports has nothing to stop.
func (verified) Close() error { return nil }

func verify(s logstore.Store) logstore.Store {
	isCheckpoint := func(l *raft.Log) (bool, error) { return string(l.Data) == "checkpoint", nil }
	return verified{verifier.NewLogStore(s, isCheckpoint, nil, &metrics.NoOpCollector{}), s}
}

// hidden wraps a store so that hasVerifier cannot find it.
type hidden struct {
	logstore.Store
	store func([]*raft.Log) error
}

func (h hidden) StoreLogs(logs []*raft.Log) error { return h.store(logs) }

func TestHasVerifier(t *testing.T) {
	plain := memstore.New()
	cached, err := raft.NewLogCache(8, verify(plain))
	must(t, err)
	timed, _ := stall.WrapWith(verify(plain), stall.Options{})
	cycle := &hidden{}
	cycle.Store = cycle
	for name, tc := range map[string]struct {
		store raft.LogStore
		want  bool
	}{
		"a plain store":       {plain, false},
		"a nil field":         {hidden{}, false},
		"a cycle":             {cycle, false},
		"embedded":            {verify(plain), true},
		"below a cache":       {cached, true},
		"below package stall": {timed, true},
	} {
		if got := hasVerifier(tc.store); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}

func checkpoint(index uint64) []*raft.Log {
	return []*raft.Log{{Index: index, Term: 1, Data: []byte("checkpoint")}}
}

func TestHiddenVerifierIsExplained(t *testing.T) {
	disk := memstore.New()
	g := mustOpen(t, hidden{disk, verify(disk).StoreLogs}, newFakeDisk(), On)
	if err := g.StoreLogs(checkpoint(1)); !contains(err, "wrap the verifier around the guard") {
		t.Errorf("got %v, want an error that says what to do", err)
	}
}

func TestVerifierSeesEntriesUnchanged(t *testing.T) {
	disk, d := used(t) // its entries have checksums, which the verifier must not see either
	g := mustOpen(t, verify(disk), d, On)
	added := append(varied(6, 9), checkpoint(10)...)
	must(t, g.StoreLogs(added))
	if len(added[4].Extensions) == 0 {
		t.Error("the checkpoint that Raft holds lacks the verifier's Extensions")
	}
	want := append(logs(1, 5, 1), added...)
	checkEntries(t, disk, want)
	checkEntries(t, g, want)
	must(t, g.Close(), mustOpen(t, verify(disk), d, Off).Close())
	checkEntries(t, disk, want)
	if len(d.files) != 1 {
		t.Errorf("got %d files, want only the mark", len(d.files))
	}
}

func TestDamageBelowVerifier(t *testing.T) {
	const first = sumSlots - 2 // the ring wraps within the batch
	disk, d := memstore.New(), newFakeDisk()
	g := mustOpen(t, verify(disk), d, On)
	must(t, g.StoreLogs(logs(first, first+4, 1)), g.Close())
	for _, index := range []uint64{first + 1, first + 2} {
		damage(t, disk, index)
		// The checksums stay in use if the verifier is removed.
		for _, s := range []logstore.Store{verify(disk), disk} {
			if _, err := open(s, d, On); !contains(err, fmt.Sprintf("log entry %d in dir is damaged", index)) {
				t.Errorf("got %v, want an error that names entry %d", err, index)
			}
		}
		damage(t, disk, index) // repairs it
	}
	delete(d.files, filepath.Join("dir", sumFileName))
	checkEntries(t, mustOpen(t, verify(disk), d, On), logs(first, first+4, 1))
}

// No crash leaves the checksum of an entry that was replaced.
func TestCrashWhileReplacingBelowVerifier(t *testing.T) {
	for _, last := range []string{"nothing", "all"} {
		for at, done := 0, false; !done; at++ {
			disk, d := memstore.New(), newFakeDisk()
			g := mustOpen(t, verify(disk), d, Strict)
			must(t, g.StoreLogs(logs(1, 5, 1)), g.DeleteRange(3, 5))
			d.left, d.last = at, last
			done = g.StoreLogs(logs(3, 4, 2)) == nil
			d.stopped = true
			_ = g.Close() // it is a crash
			g = mustOpen(t, verify(disk), d.restart(), On)
			_, err := contents(g)
			must(t, err, g.Close())
		}
	}
}

// clearedSums is a disk whose sum file reads as zeros that failed to sync.
type clearedSums struct{ *fakeDisk }

func (d clearedSums) ReadFile(path string) ([]byte, error) {
	b, err := d.fakeDisk.ReadFile(path)
	if filepath.Base(path) == sumFileName {
		clear(b)
	}
	return b, err
}

func TestRestartAfterFailedSyncOfSums(t *testing.T) {
	disk, d := memstore.New(), newFakeDisk()
	replace := func(g logstore.Store) {
		d.left, d.last = 0, "nothing"
		if err := g.StoreLogs(logs(1, 1, 2)); err == nil {
			t.Fatal("the sync did not fail")
		}
		must(t, g.Close())
		d = d.restart()
	}
	g := mustOpen(t, verify(disk), d, Strict)
	must(t, g.StoreLogs(logs(1, 1, 1)), g.DeleteRange(1, 1))
	replace(g) // fails to clear the old checksum

	same := func(string, logstore.Options) (logstore.Store, error) { return verify(disk), nil }
	g, err := Opener(same, Options{Mode: Strict, Disk: clearedSums{d}})("dir", logstore.Options{})
	must(t, err)
	replace(g) // stores the entry, and loses the new checksum
	checkEntries(t, mustOpen(t, verify(disk), d, On), logs(1, 1, 2))
}

// interrupted calls before once, just before it reads an entry.
type interrupted struct {
	logstore.Store
	before func()
}

func (s *interrupted) GetLog(index uint64, l *raft.Log) error {
	if before := s.before; before != nil {
		s.before = nil
		before()
	}
	return s.Store.GetLog(index, l)
}

func TestEntryReplacedDuringRead(t *testing.T) {
	slow := &interrupted{Store: memstore.New()}
	g := mustOpen(t, verify(slow), newFakeDisk(), Strict)
	must(t, g.StoreLogs(logs(1, 5, 1)))
	slow.before = func() { must(t, g.DeleteRange(5, 5), g.StoreLogs(logs(5, 5, 2))) }
	var l raft.Log
	if err := g.GetLog(5, &l); err != nil || l.Term != 2 {
		t.Errorf("got entry %+v, error %v; want that of term 2", l, err)
	}
}
