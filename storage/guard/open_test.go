package guard

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/memstore"
)

func contains(err error, words ...string) bool {
	return err != nil && !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(err.Error(), w) })
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func mustOpen(t *testing.T, s logstore.Store, d *fakeDisk, mode Mode) logstore.Store {
	t.Helper()
	g, err := open(s, d, mode)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = g.Close() }) // a second Close, if the test closes it
	return g
}

// used returns a closed, guarded store with entries 1 to 5.
func used(t *testing.T) (*memstore.Store, *fakeDisk) {
	t.Helper()
	disk, d := memstore.New(), newFakeDisk()
	g := mustOpen(t, disk, d, On)
	if err := errors.Join(g.StoreLogs(logs(1, 5, 1)), g.SetUint64([]byte("LastVoteTerm"), 4), g.Set([]byte("LastVoteCand"), []byte("A")), g.Close()); err != nil {
		t.Fatal(err)
	}
	return disk, d
}

func TestSyncAfterAnUncleanStopOnly(t *testing.T) {
	disk, d := memstore.New(), newFakeDisk()
	opener := Opener(func(string, logstore.Options) (logstore.Store, error) { return diskStore{disk, d.machine}, nil },
		Options{Disk: d, AlsoSync: []string{"snapshots"}})
	again := func(want ...string) logstore.Store {
		t.Helper()
		d.synced = nil
		g, err := opener("dir", logstore.Options{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = g.Close() })
		if !slices.Equal(d.synced, want) {
			t.Errorf("got %q synced, want %q", d.synced, want)
		}
		return g
	}
	g := again("dir", "snapshots") // the earlier value is unknown
	if err := g.Close(); err != nil {
		t.Fatal(err)
	}
	again() // and is not closed
	g = again("dir", "snapshots")
	if err := g.Close(); err != nil {
		t.Fatal(err)
	}
	again()
}

// unclosable is a store whose Close fails.
type unclosable struct{ logstore.Store }

func (unclosable) Close() error { return errStopped }

func TestFailedCloseIsAnUncleanStop(t *testing.T) {
	d := newFakeDisk()
	opener := func(string, logstore.Options) (logstore.Store, error) { return unclosable{memstore.New()}, nil }
	g, err := Opener(opener, Options{Disk: d})("dir", logstore.Options{})
	must(t, err)
	if g.Close() == nil {
		t.Error("Close succeeded, want the store's error")
	}
	if found, err := decodeMark(d.files["dir/"+FileName]); err != nil || found.rec.clean {
		t.Errorf("got record %+v, error %v; want one that is not clean", found.rec, err)
	}
}

func TestMissingMarkIsDetected(t *testing.T) {
	disk, d := used(t)
	delete(d.files, "dir/"+FileName)
	if _, err := open(disk, d, On); !contains(err, FileName, "missing", "off") {
		t.Fatalf("got %v, want an error that names the mark and what to do", err)
	}
	if err := mustOpen(t, disk, d, Off).Close(); err != nil {
		t.Fatal(err)
	}
	g := mustOpen(t, disk, d, On)
	if got, err := contents(g); err != nil || got != "1:1/1 2:2/1 3:3/1 4:4/1 5:5/1 " {
		t.Errorf("got %q, error %v; want entries 1 to 5 without their old checksums", got, err)
	}
}

func TestDamagedMarkPreventsOpen(t *testing.T) {
	for name, tc := range map[string]struct {
		content []byte
		want    string
	}{
		"damaged":       {make([]byte, markSize), "is damaged"},
		"newer version": {headOf(9), "version 9"},
	} {
		for _, mode := range []Mode{On, Strict, Off} {
			disk, d := used(t)
			d.files["dir/"+FileName] = tc.content
			if _, err := open(disk, d, mode); !contains(err, "dir/"+FileName, tc.want) {
				t.Errorf("%s, %s: got %v, want an error that names the file and says %q", name, mode, err, tc.want)
			}
		}
	}
}

func TestGuardingPreviouslyUnguardedStore(t *testing.T) {
	disk, d := memstore.New(), newFakeDisk()
	if err := disk.StoreLogs(logs(1, 5, 1)); err != nil {
		t.Fatal(err)
	}
	g := mustOpen(t, disk, d, On)
	if err := errors.Join(g.StoreLogs(logs(6, 8, 1)), g.Close()); err != nil {
		t.Fatal(err)
	}
	damage(t, disk, 5) // has no checksum, so it is undetectable
	mustOpen(t, disk, d.restart(), On)
	damage(t, disk, 6)
	if _, err := open(disk, d.restart(), On); !contains(err, "log entry 6") {
		t.Errorf("got %v, want an error that names entry 6", err)
	}
}

func TestOffWritesTheVoteBack(t *testing.T) {
	disk, d := used(t)
	g := mustOpen(t, disk, d, Off)
	if term, err := disk.GetUint64([]byte("LastVoteTerm")); err != nil || term != 4 {
		t.Errorf("got term %d of the vote in the unguarded store, error %v; want 4", term, err)
	}
	if err := g.StoreLogs(logs(6, 7, 2)); err != nil {
		t.Fatal(err)
	}
	if got, err := contents(g); err != nil || got != "1:1/1 2:2/1 3:3/1 4:4/1 5:5/1 6:6/2 7:7/2 " {
		t.Errorf("got %q, error %v; want entries 1 to 7 without checksums", got, err)
	}
	var l raft.Log
	if err := disk.GetLog(7, &l); err != nil || l.Extensions != nil {
		t.Errorf("got extensions %q stored, error %v; want none", l.Extensions, err)
	}
	if err := errors.Join(g.SetUint64([]byte("LastVoteTerm"), 6), g.Close()); err != nil {
		t.Fatal(err)
	}
	if term, err := disk.GetUint64([]byte("LastVoteTerm")); err != nil || term != 6 {
		t.Errorf("got term %d of the vote after one without guard, error %v; want 6", term, err)
	}
	if err := disk.DeleteRange(6, 7); err != nil { // the loss of entries that were never marked is not detected
		t.Fatal(err)
	}
	mustOpen(t, disk, d, On)
}

// Entries in ranges that do not fit into the mark no longer need a checksum, but are still read and
// converted.
func TestManyGaps(t *testing.T) {
	disk, d := memstore.New(), newFakeDisk()
	g := mustOpen(t, disk, d, On)
	for i := range uint64(maxSpans + 5) {
		must(t, g.StoreLogs(logs(3*i+1, 3*i+1, 1)))
	}
	want, err := contents(g)
	must(t, err, g.Close(), mustOpen(t, disk, d, Off).Close())
	if got, err := contents(disk); err != nil || got != want {
		t.Errorf("got %q, error %v; want %q", got, err, want)
	}
}

func TestReadOnlyChangesNothing(t *testing.T) {
	for name, d := range map[string]*fakeDisk{"with a mark": nil, "without one": newFakeDisk()} {
		disk := memstore.New()
		if d == nil {
			disk, d = used(t)
		} else if err := disk.StoreLogs(logs(1, 5, 1)); err != nil {
			t.Fatal(err)
		}
		d.left, d.synced = 0, nil // from here on, every write fails
		before := maps.Clone(d.files)
		opener := Opener(func(string, logstore.Options) (logstore.Store, error) { return diskStore{disk, d.machine}, nil }, Options{Disk: d})
		g, err := opener("dir", logstore.Options{ReadOnly: true})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got, err := contents(g); err != nil || got != "1:1/1 2:2/1 3:3/1 4:4/1 5:5/1 " {
			t.Errorf("%s: got %q, error %v; want entries 1 to 5", name, got, err)
		}
		if err := g.Close(); err != nil {
			t.Errorf("%s: close: %v", name, err)
		}
		if d.stopped || len(d.synced) > 0 || !maps.EqualFunc(before, d.files, slices.Equal) {
			t.Errorf("%s: something was written or synced", name)
		}
	}
}

// TestGuardOnRealDisk runs the guard on a real file system.
func TestGuardOnRealDisk(t *testing.T) {
	dir, snapshots := t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(snapshots, "meta"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	opener := Opener(boltstore.Open, Options{AlsoSync: []string{snapshots, filepath.Join(dir, "missing")}})
	for i := uint64(1); i <= 3; i++ {
		g, err := opener(dir, logstore.Options{})
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(g.StoreLogs(logs(i, i, 1)), g.Close()); err != nil {
			t.Fatal(err)
		}
		b, err := os.ReadFile(filepath.Join(dir, FileName))
		if err != nil {
			t.Fatal(err)
		}
		if found, err := decodeMark(b); err != nil || !found.rec.clean || found.rec.high != i {
			t.Errorf("got record %+v after Close, error %v; want a clean one of %d", found.rec, err, i)
		}
	}
}

func TestParseMode(t *testing.T) {
	for text, want := range map[string]Mode{"": On, "on": On, "strict": Strict, "off": Off} {
		if got, err := ParseMode(text); err != nil || got != want {
			t.Errorf("%q: got %q, error %v; want %q", text, got, err, want)
		}
	}
	if _, err := ParseMode("of"); !contains(err, `"of"`, "on, strict, off") {
		t.Errorf("got %v, want an error that says what there is", err)
	}
}

// A store that is guarded twice has one set of checksums, which one conversion removes.
func TestGuardAroundGuard(t *testing.T) {
	disk, d := used(t)
	inner := Opener(func(string, logstore.Options) (logstore.Store, error) { return diskStore{disk, d.machine}, nil }, Options{Disk: d})
	g, err := Opener(inner, Options{Disk: d})("dir", logstore.Options{})
	must(t, err)
	must(t, g.StoreLogs(logs(6, 8, 1)), g.SetUint64([]byte("LastVoteTerm"), 5), g.Set([]byte("LastVoteCand"), []byte("B")), g.Close())
	must(t, mustOpen(t, disk, d, Off).Close())
	var last raft.Log
	must(t, disk.GetLog(8, &last))
	if vote, err := disk.Get([]byte("LastVoteCand")); len(last.Extensions) != 0 || string(vote) != "B" {
		t.Errorf("got extensions %q and the vote %q, %v, want none and B", last.Extensions, vote, err)
	}
}

// After a rollback to a program without the guard, the remedy in the error keeps the log and the term.
func TestUseWithoutGuard(t *testing.T) {
	dir := t.TempDir()
	with := func(open logstore.Opener, use func(logstore.Store)) error {
		s, err := open(dir, logstore.Options{})
		if err != nil {
			return err
		}
		use(s)
		return s.Close()
	}
	write := func(from, term uint64) func(logstore.Store) {
		return func(s logstore.Store) {
			must(t, s.StoreLogs(logs(from, from+4, term)), s.SetUint64([]byte("CurrentTerm"), term))
		}
	}
	off := Opener(boltstore.Open, Options{Mode: Off})
	must(t, with(Opener(boltstore.Open, Options{}), write(1, 1)), with(boltstore.Open, write(6, 2)))
	if err := with(off, func(logstore.Store) {}); !contains(err, "remove "+FileName) {
		t.Fatalf("got %v, want the remedy", err)
	}
	must(t, os.Remove(filepath.Join(dir, FileName)), with(off, func(logstore.Store) {}))
	must(t, with(boltstore.Open, func(s logstore.Store) {
		for i := range uint64(10) {
			var l raft.Log
			if err := s.GetLog(i+1, &l); err != nil || len(l.Extensions) != 0 {
				t.Errorf("entry %d: got extensions %q, %v", i+1, l.Extensions, err)
			}
		}
		if term, err := s.GetUint64([]byte("CurrentTerm")); term != 2 {
			t.Errorf("got term %d, %v, want 2", term, err)
		}
	}))
}
