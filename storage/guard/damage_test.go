package guard

import (
	"errors"
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/memstore"
)

// damage changes a stored entry behind the guard's back.
func damage(t *testing.T, disk logstore.Store, index uint64) {
	t.Helper()
	var l raft.Log
	if err := disk.GetLog(index, &l); err != nil {
		t.Fatal(err)
	}
	l.Data[0] ^= 1
	if err := disk.StoreLog(&l); err != nil {
		t.Fatal(err)
	}
}

func TestDamagePreventsOpen(t *testing.T) {
	disk, d := used(t)
	damage(t, disk, 3)
	for _, mode := range []Mode{On, Strict} {
		if _, err := open(disk, d.restart(), mode); !contains(err, "log entry 3 in dir is damaged", "join again", "restore a backup into a new cluster") {
			t.Errorf("%s: got %v, want an error that names entry 3 and what to do", mode, err)
		}
	}
}

func TestDamageIsReportedWhenItIsRead(t *testing.T) {
	for _, what := range []string{"changed", "without checksum"} {
		disk, d := used(t)
		var reported []error
		opener := func(string, logstore.Options) (logstore.Store, error) { return disk, nil }
		g, err := Opener(opener, Options{Disk: d, OnFail: func(err error) { reported = append(reported, err) }})("dir", logstore.Options{})
		if err != nil {
			t.Fatal(err)
		}
		if what == "changed" {
			damage(t, disk, 3)
		} else if err := disk.StoreLogs(logs(3, 3, 1)); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			err := g.GetLog(3, new(raft.Log))
			if !contains(err, "log entry 3") || errors.Is(err, raft.ErrLogNotFound) {
				t.Errorf("%s: got %v, want an error that names entry 3 and is no miss", what, err)
			}
		}
		if len(reported) != 1 || !contains(reported[0], "log entry 3") {
			t.Errorf("%s: got reports %v, want one that names entry 3", what, reported)
		}
		if err := g.StoreLogs(logs(6, 6, 1)); !contains(err, "log entry 3") {
			t.Errorf("%s: append afterwards: got %v, want it refused because of entry 3", what, err)
		}
		_ = g.Close()
		if found, err := decodeMark(d.files["dir/"+FileName]); err != nil || found.rec.clean {
			t.Errorf("%s: got record %+v, error %v; want one that is not clean", what, found.rec, err)
		}
	}
}

// unreadable fails every read with err, unless that is nil.
type unreadable struct {
	logstore.Store
	err error
}

func (s *unreadable) GetLog(index uint64, log *raft.Log) error {
	if s.err != nil {
		return s.err
	}
	return s.Store.GetLog(index, log)
}

func TestFailedRead(t *testing.T) {
	for name, c := range map[string]struct {
		index uint64
		err   error
		stops bool
	}{
		"an I/O error":      {3, errStopped, true},
		"a gap":             {3, raft.ErrLogNotFound, false},
		"a deleted entry":   {1, errStopped, false},
		"a truncated entry": {9, errStopped, false},
	} {
		for _, mode := range []Mode{On, Off} {
			t.Run(fmt.Sprint(name, "/", mode), func(t *testing.T) {
				disk, d := used(t)
				s := &unreadable{Store: disk}
				var reported error
				opener := func(string, logstore.Options) (logstore.Store, error) { return s, nil }
				g, err := Opener(opener, Options{Mode: mode, Disk: d, OnFail: func(err error) { reported = err }})("dir", logstore.Options{})
				if err != nil {
					t.Fatal(err)
				}
				defer g.Close() //nolint:errcheck // it may have stopped
				if err := g.DeleteRange(1, 1); err != nil {
					t.Fatal(err)
				}
				s.err = c.err
				if err := g.GetLog(c.index, new(raft.Log)); !errors.Is(err, c.err) {
					t.Errorf("got %v, want %v", err, c.err)
				}
				if got := contains(reported, "log entry 3 in dir cannot be read"); got != c.stops || (reported != nil) != c.stops {
					t.Errorf("got the report %v; want one: %t", reported, c.stops)
				}
				if errors.Is(reported, ErrDamaged) {
					t.Errorf("%v counts as damage, so the node would set intact files aside", reported)
				}
			})
		}
	}
}

// misdirected returns entry 2, with its valid checksum, in place of entry 3.
type misdirected struct{ logstore.Store }

func (s misdirected) GetLog(index uint64, log *raft.Log) error {
	if index == 3 {
		index = 2
	}
	return s.Store.GetLog(index, log)
}

func TestMisdirectedReadCountsAsDamage(t *testing.T) {
	disk, d := used(t)
	if _, err := open(misdirected{disk}, d, On); !contains(err, "log entry 3", "it has index 2") {
		t.Errorf("got %v, want an error that names both indexes", err)
	}
}

func TestPanicInStoreCountsAsDamage(t *testing.T) {
	disk, d := used(t)
	if _, err := open(panicking{disk}, d, On); !contains(err, "log entry 4", "page 17", "join again") {
		t.Errorf("got %v, want an error that names entry 4 and what the store said", err)
	}
}

func TestPanicDuringOpen(t *testing.T) {
	opener := func(string, logstore.Options) (logstore.Store, error) { panic("page 17: no such thing") }
	if _, err := Opener(opener, Options{Disk: newFakeDisk()})("dir", logstore.Options{}); !contains(err, "log store in dir is damaged", "page 17", "join again") {
		t.Errorf("got %v, want an error that names the store and what it said", err)
	}
}

type panicking struct{ logstore.Store }

func (p panicking) GetLog(index uint64, l *raft.Log) error {
	if index == 4 {
		panic("page 17: no such thing")
	}
	return p.Store.GetLog(index, l)
}

func TestMissingEntryPreventsOpen(t *testing.T) {
	for _, tc := range []struct {
		index uint64
		words []string
	}{
		{1, []string{"log entry 1 had been acknowledged", "begins at 2"}},
		{3, []string{"log entry 3", "missing"}},
		{5, []string{"log entry 5 had been acknowledged", "ends at 4"}},
	} {
		disk, d := used(t)
		if err := disk.DeleteRange(tc.index, tc.index); err != nil {
			t.Fatal(err)
		}
		if _, err := open(disk, d, On); !contains(err, tc.words...) {
			t.Errorf("entry %d is missing: got %v, want an error with %q", tc.index, err, tc.words)
		}
	}
	disk, d := used(t)
	if err := disk.DeleteRange(1, 5); err != nil {
		t.Fatal(err)
	}
	if _, err := open(disk, d, On); !contains(err, "log entries 1 to 5 had been acknowledged", "is empty") {
		t.Errorf("all are missing: got %v, want an error that says so", err)
	}
}

// A gap is allowed where entries were stored with one, and where some were deleted.
func TestGapsAreNotDamage(t *testing.T) {
	disk, d := used(t)
	g := mustOpen(t, disk, d, On)
	gappy := append(logs(100, 102, 2), logs(200, 203, 2)...)
	if err := errors.Join(g.StoreLogs(gappy), g.DeleteRange(201, 202), g.DeleteRange(1, 50), g.Close()); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := mustOpen(t, disk, d, On).Close(); err != nil {
			t.Fatal(err)
		}
	}
	if err := disk.DeleteRange(101, 101); err != nil {
		t.Fatal(err)
	}
	if _, err := open(disk, d, On); !contains(err, "log entry 101", "missing") {
		t.Errorf("got %v, want an error that entry 101 is missing", err)
	}
}

func TestDamageOnEitherSideOfAGap(t *testing.T) {
	for _, index := range []uint64{2, 1 << 40} {
		disk, d := memstore.New(), newFakeDisk()
		g := mustOpen(t, disk, d, On)
		if err := errors.Join(g.StoreLogs(logs(1, 5, 1)), g.StoreLogs(logs(1<<40-1, 1<<40, 2)), g.Close()); err != nil {
			t.Fatal(err)
		}
		damage(t, disk, index)
		if _, err := open(disk, d, On); !contains(err, fmt.Sprintf("log entry %d in", index)) {
			t.Errorf("got %v, want an error that names entry %d", err, index)
		}
	}
}

// Entries that a snapshot covers are checked only when Raft reads them. Once one is found damaged, the
// store does not open again.
func TestOpenReadsOnlyNeededEntries(t *testing.T) {
	for index, opens := range map[uint64]bool{2: true, 3: true, 4: false} {
		disk, d := used(t)
		damage(t, disk, index)
		opener := func(string, logstore.Options) (logstore.Store, error) { return diskStore{disk, d.machine}, nil }
		again := Opener(opener, Options{Disk: d, Snapshot: 3})
		s, err := again("dir", logstore.Options{})
		if !opens {
			if !contains(err, "log entry 4") {
				t.Errorf("got %v, want an error that names entry 4", err)
			}
			continue
		}
		if err != nil {
			t.Errorf("entry %d, which the snapshot covers, is damaged: %v", index, err)
			continue
		}
		if err := s.GetLog(index, new(raft.Log)); !contains(err, "damaged") {
			t.Errorf("entry %d: got %v, want it found damaged", index, err)
		}
		_ = s.Close()
		for range 2 {
			if _, err := again("dir", logstore.Options{}); !contains(err, fmt.Sprintf("log entry %d in", index)) {
				t.Errorf("opened again: got %v, want an error that names entry %d", err, index)
			}
		}
		damage(t, disk, index) // flipping the bit again repairs it
		s, err = again("dir", logstore.Options{})
		if err != nil {
			t.Errorf("entry %d was restored: %v", index, err)
			continue
		}
		_ = s.Close()
	}
}
