package guard

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/faulty"
	"github.com/forkbikash/keyval/storage/internal/stable"
	"github.com/forkbikash/keyval/storage/memstore"
)

// walLike has the limits of raft-wal: it only appends and deletes at either end, and it
// reads a missing key as an empty value.
type walLike struct{ logstore.Store }

func (walLike) IsMonotonic() bool { return true }

func (s walLike) Get(key []byte) ([]byte, error) { return stable.Get(s.Store, string(key)) }

func (s walLike) GetUint64(key []byte) (uint64, error) { return stable.GetUint64(s.Store, string(key)) }

func (s walLike) StoreLogs(logs []*raft.Log) error {
	if last, _ := s.LastIndex(); last != 0 && logs[0].Index != last+1 {
		return fmt.Errorf("entry %d after %d", logs[0].Index, last)
	}
	return s.Store.StoreLogs(logs)
}

func (s walLike) DeleteRange(low, high uint64) error {
	if first, last, _ := bounds(s); low > first && high < last {
		return fmt.Errorf("deleting %d to %d from %d to %d", low, high, first, last)
	}
	return s.Store.DeleteRange(low, high)
}

// varied returns entries that differ in every field.
func varied(from, to uint64) []*raft.Log {
	all := logs(from, to, 1)
	for _, e := range all {
		e.Type = raft.LogType(e.Index % 3)
		e.AppendedAt = time.Unix(1_700_000_000, int64(e.Index%1000)).UTC()
		e.Extensions = [][]byte{nil, {}, []byte("chunk"), []byte("ends in " + trailerMagic)}[e.Index%4]
		if e.Index%5 == 0 {
			e.Data = nil
		}
	}
	return all
}

// checkEntries checks that s holds want, from its first entry to its last.
func checkEntries(t *testing.T, s logstore.Store, want []*raft.Log) {
	t.Helper()
	first, last, err := bounds(s)
	if err != nil || first != want[0].Index || last != want[len(want)-1].Index {
		t.Fatalf("got entries %d to %d, error %v; want %d to %d", first, last, err, want[0].Index, want[len(want)-1].Index)
	}
	for _, w := range want {
		var got raft.Log
		if err := s.GetLog(w.Index, &got); err != nil || !reflect.DeepEqual(&got, w) {
			t.Fatalf("got entry %+v, error %v; want %+v", got, err, *w)
		}
	}
}

func journalFiles(d *fakeDisk) (n int) {
	for path := range d.files {
		if strings.Contains(path, tailCopyName) {
			n++
		}
	}
	return n
}

// toConvert returns a closed store with a vote, ten entries from before the guard, and
// enough guarded ones for three batches.
func toConvert(t *testing.T) (logstore.Store, *fakeDisk, []*raft.Log) {
	t.Helper()
	disk, d, want := walLike{memstore.New()}, newFakeDisk(), varied(5, 2*batchEntries+50)
	must(t, disk.StoreLogs(want[:10]))
	g := mustOpen(t, disk, d, On)
	must(t, g.StoreLogs(want[10:]), seeTerm(4)(g), voteIn(4)(g), g.Close())
	return disk, d, want
}

func checkVote(t *testing.T, s logstore.Store) {
	t.Helper()
	current, _ := s.GetUint64([]byte(currentTermKey))
	term, _ := s.GetUint64([]byte(voteTermKey))
	candidate, _ := s.Get([]byte(voteCandKey))
	if current != 4 || term != 4 || string(candidate) != "node4" {
		t.Fatalf("got term %d and a vote for %q in %d, want 4 and node4 in 4", current, candidate, term)
	}
}

// checkRecovers opens the store in mode, and then converts it.
func checkRecovers(t *testing.T, disk logstore.Store, d *fakeDisk, mode Mode, want []*raft.Log) {
	t.Helper()
	g := mustOpen(t, disk, d, mode)
	checkEntries(t, g, want)
	checkVote(t, g)
	if n := journalFiles(d); n > 0 {
		t.Fatalf("%d journal files remain", n)
	}
	next := varied(want[len(want)-1].Index+1, want[len(want)-1].Index+1)
	must(t, g.StoreLogs(next), g.Close(), mustOpen(t, disk, d, Off).Close())
	checkEntries(t, disk, append(want, next...))
	checkVote(t, disk)
}

// The machine stops in every write of the conversion, and again during the recovery.
func TestCrashInConversion(t *testing.T) {
	for i, last := range []string{"nothing", "torn", "all"} {
		for at, done := 0, false; !done; at++ {
			t.Run(fmt.Sprint(last, " of write ", at), func(t *testing.T) {
				done = true
				disk, d, want := toConvert(t)
				d.left, d.last = at, last
				if _, err := open(disk, d, Off); err == nil {
					checkEntries(t, disk, want)
					checkVote(t, disk)
					return
				}
				mode := []Mode{On, Off}[(at+i)%2]
				d = d.restart()
				d.left, d.last = at%7, last
				if g, err := open(disk, d, mode); err == nil {
					_ = g.Close() // the machine may stop here instead
				}
				checkRecovers(t, disk, d.restart(), mode, want)
				done = false
			})
		}
	}
}

func TestStoreErrorInConversion(t *testing.T) {
	for _, op := range []faulty.Op{faulty.StoreLogs, faulty.DeleteRange, faulty.Set | faulty.SetUint64, faulty.LastIndex | faulty.FirstIndex} {
		for after := 0; ; after++ {
			disk, d, want := toConvert(t)
			var script faulty.Script
			script.Inject(faulty.Fault{On: op, After: after, Times: 1, Err: syscall.ENOSPC, Lands: 7})
			_, err := open(faulty.Wrap(disk, &script), d, Off)
			if script.Calls(op) <= after {
				must(t, err)
				break
			}
			if !errors.Is(err, syscall.ENOSPC) {
				t.Fatalf("operation %d, call %d: got %v, want the store's error", op, after, err)
			}
			checkRecovers(t, disk, d, []Mode{On, Off}[after%2], want)
		}
	}
}

// smallDisk has room for one tail copy file.
type smallDisk struct{ *fakeDisk }

func (d smallDisk) Create(path string, content []byte) error {
	if journalFiles(d.fakeDisk) > 0 {
		return syscall.ENOSPC
	}
	return d.fakeDisk.Create(path, content)
}

func TestConversionOnFullDisk(t *testing.T) {
	disk, d, want := toConvert(t)
	opener := func(string, logstore.Options) (logstore.Store, error) { return diskStore{disk, d.machine}, nil }
	_, err := Opener(opener, Options{Mode: Off, Disk: smallDisk{d}})("dir", logstore.Options{})
	if !errors.Is(err, syscall.ENOSPC) || !contains(err, "unchanged", "free space") || journalFiles(d) > 0 {
		t.Fatalf("got %v and %d journal files, want an error that asks for space and none", err, journalFiles(d))
	}
	g, err := Opener(opener, Options{Disk: smallDisk{d}})("dir", logstore.Options{})
	must(t, err)
	checkEntries(t, g, want)
	must(t, g.Close())
}

func TestConversionDropsDamageBelowTheSnapshot(t *testing.T) {
	disk, d, want := walLike{memstore.New()}, newFakeDisk(), varied(1, 10)
	stored := seal(want, plainTrailer)
	stored[1].Term++
	stored[3].Term++
	open := func(o Options) (logstore.Store, error) {
		o.Disk = d
		return Opener(func(string, logstore.Options) (logstore.Store, error) { return diskStore{disk, d.machine}, nil }, o)("dir", logstore.Options{})
	}
	g, err := open(Options{})
	must(t, err)
	must(t, errors.Join(g.StoreLogs(want), g.Close(), disk.DeleteRange(1, 10), disk.StoreLogs(stored)))
	if _, err := open(Options{Mode: Off, Snapshot: 1}); err == nil || !contains(err, "entry 2", "damaged") {
		t.Fatalf("got %v for damage above the snapshot, want an error about entry 2", err)
	}
	g, err = open(Options{Mode: Off, Snapshot: 4})
	must(t, err)
	must(t, g.Close())
	checkEntries(t, disk, want[4:])
}

// bounded fails the test at a write whose size depends on that of the log.
type bounded struct {
	logstore.Store
	t *testing.T
}

func (s bounded) StoreLogs(logs []*raft.Log) error {
	size := 0
	for _, e := range logs[1:] {
		size += len(e.Data)
	}
	if len(logs) > batchEntries || size > batchBytes {
		s.t.Errorf("got a batch of %d entries and over %d bytes", len(logs), size)
	}
	return s.Store.StoreLogs(logs)
}

func (s bounded) DeleteRange(low, high uint64) error {
	if high-low >= truncateEntries {
		s.t.Errorf("got a deletion from %d to %d", low, high)
	}
	return s.Store.DeleteRange(low, high)
}

func TestConversionWorksInBatches(t *testing.T) {
	disk, d, want := walLike{memstore.New()}, newFakeDisk(), varied(1, truncateEntries+10)
	for _, e := range want[:8] {
		e.Data = make([]byte, batchBytes/3)
	}
	g := mustOpen(t, disk, d, On)
	must(t, g.StoreLogs(want), g.Close(), mustOpen(t, bounded{disk, t}, d, Off).Close())
	checkEntries(t, disk, want)
}

func TestConversionKeepsGaps(t *testing.T) {
	disk, d := memstore.New(), newFakeDisk()
	want := append(varied(1, 3), varied(1<<30, 1<<30+3)...)
	must(t, disk.StoreLogs(want))
	g := mustOpen(t, disk, d, On)
	for _, from := range []uint64{1<<30 + 4, 1<<30 + 100, 1 << 40, 1 << 50} {
		must(t, g.StoreLogs(varied(from, from+2)))
		want = append(want, varied(from, from+2)...)
	}
	must(t, g.Close(), mustOpen(t, disk, d, Off).Close())
	checkEntries(t, disk, want)
}

func TestConversionRefusesDamage(t *testing.T) {
	for name, spoil := range map[string]func(logstore.Store){
		"changed":          func(s logstore.Store) { damage(t, s, 3) },
		"missing":          func(s logstore.Store) { must(t, s.DeleteRange(3, 3)) },
		"without checksum": func(s logstore.Store) { must(t, s.StoreLogs(logs(3, 3, 1))) },
	} {
		disk, d := used(t)
		spoil(disk)
		if _, err := open(disk, d, Off); !contains(err, "unchanged", "log entry 3 in dir is damaged") {
			t.Errorf("%s: got %v, want an error that names entry 3", name, err)
		}
	}
}

// A converted log is not read again, and can be used without the guard and then with it.
func TestConvertedLog(t *testing.T) {
	disk, d := used(t)
	must(t, mustOpen(t, disk, d, Off).Close())
	var script faulty.Script
	must(t, mustOpen(t, faulty.Wrap(disk, &script), d, Off).Close())
	if n := script.Calls(faulty.GetLog | faulty.StoreLogs | faulty.DeleteRange); n > 0 {
		t.Errorf("got %d reads and writes of entries, want none", n)
	}
	must(t, disk.DeleteRange(4, 5), disk.StoreLogs(logs(4, 4, 2)))
	checkEntries(t, mustOpen(t, disk, d, On), append(logs(1, 3, 1), logs(4, 4, 2)...))
}

// halfConvert leaves a store in the state that Off produced in earlier releases.
func halfConvert(t *testing.T) (logstore.Store, *fakeDisk) {
	t.Helper()
	disk, d := used(t)
	d.files["dir/"+FileName] = encodeMark(record{sums: spans{{0, 5}}})
	must(t, Unguard(disk), disk.Set([]byte(guardedKey), []byte{0}))
	return disk, d
}

func TestLogUnguardedByEarlierRelease(t *testing.T) {
	want := append(logs(1, 3, 1), logs(4, 7, 2)...)
	for _, keepMark := range []bool{true, false} {
		for _, mode := range []Mode{On, Off} {
			disk, d := halfConvert(t)
			must(t, disk.DeleteRange(4, 5), disk.StoreLogs(want[3:])) // by a program without the guard
			if !keepMark {
				delete(d.files, "dir/"+FileName)
			}
			g := mustOpen(t, disk, d, mode)
			checkEntries(t, g, want)
			must(t, g.Close(), mustOpen(t, disk, d, Off).Close())
			checkEntries(t, disk, want)
		}
	}
	for _, mode := range []Mode{On, Off} {
		disk, d := halfConvert(t)
		damage(t, disk, 2)
		if _, err := open(disk, d, mode); !contains(err, "log entry 2 in dir is damaged") {
			t.Errorf("%s: got %v, want an error that names entry 2", mode, err)
		}
	}
}

// interruptConversion stops a conversion after it has truncated the log.
func interruptConversion(t *testing.T) (logstore.Store, *fakeDisk, []*raft.Log) {
	t.Helper()
	disk, d, want := toConvert(t)
	var script faulty.Script
	script.Inject(faulty.Fault{On: faulty.StoreLogs, After: 1, Err: syscall.EIO})
	if _, err := open(faulty.Wrap(disk, &script), d, Off); !contains(err, "with the guard again") {
		t.Fatalf("got %v, want an error that says how to finish", err)
	}
	return disk, d, want
}

// A truncated log is never mistaken for a complete one.
func TestInterruptedConversion(t *testing.T) {
	part := tailCopy{dir: "dir"}.path(2)
	for name, tc := range map[string]struct {
		spoil    func(*fakeDisk)
		readOnly bool
		want     string
	}{
		"read-only":       {func(*fakeDisk) {}, true, "was interrupted"},
		"no mark":         {func(d *fakeDisk) { delete(d.files, "dir/"+FileName) }, false, "was being converted"},
		"no journal file": {func(d *fakeDisk) { delete(d.files, part) }, false, "join again"},
		"damaged journal": {func(d *fakeDisk) { d.files[part][20] ^= 1 }, false, part + " is damaged"},
		"a release that ignores the journal": {func(d *fakeDisk) {
			found, _ := decodeMark(d.files["dir/"+FileName])
			found.rec.rewriting = false
			d.files["dir/"+FileName] = encodeMark(found.rec)
		}, false, "had been acknowledged"},
	} {
		disk, d, _ := interruptConversion(t)
		tc.spoil(d)
		d.left = 0 // nothing may be written
		opener := func(string, logstore.Options) (logstore.Store, error) { return diskStore{disk, d.machine}, nil }
		if _, err := Opener(opener, Options{Mode: Off, Disk: d})("dir", logstore.Options{ReadOnly: tc.readOnly}); !contains(err, tc.want) {
			t.Errorf("%s: got %v, want an error with %q", name, err, tc.want)
		}
	}
	for slot := range uint64(2) {
		disk, d, want := interruptConversion(t)
		d.files["dir/"+FileName][slotAt(slot)] ^= 1
		checkRecovers(t, disk, d, On, want)
	}
}

func FuzzCutEntry(f *testing.F) {
	w := tailCopyWriter{}
	if err := w.add(varied(2, 2)[0]); err != nil {
		f.Fatal(err)
	}
	f.Add(w.buf[partHeadSize:])
	f.Fuzz(func(t *testing.T, b []byte) {
		if rest, ok := cutEntry(b, new(raft.Log)); ok && (len(rest) >= len(b) || !bytes.HasSuffix(b, rest)) {
			t.Errorf("got rest %x of %x", rest, b)
		}
	})
}
