package logstoretest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/internal/kit"
	"github.com/forkbikash/keyval/logstore/logstoretest/internal/crashfs"
)

// CrashPromise is a guarantee beyond [logstore.Store] that a store offers and Crash
// verifies.
type CrashPromise uint

const (
	// AtomicVote guarantees that a crash leaves LastVoteTerm and LastVoteCand, set in
	// sequence as Raft does, as either the old pair or the new one. The Store contract
	// alone allows the new term with the old candidate.
	AtomicVote CrashPromise = 1 << iota

	// FailStop guarantees that no write is accepted after one has failed.
	FailStop

	// SafeRestart guarantees that whatever the store finds when it opens is durable. After a
	// kill or a failed sync, files show data that is not on the disk until the machine reboots.
	// The store must therefore sync its files and directory when it opens. A failed sync may have
	// dropped the pending writes, so it must first write that data again.
	SafeRestart
)

// Environment variables that configure Crash.
const (
	// CrashCutsEnv sets the number of power cuts per call to Crash; the default is 100.
	// The numbers of the other faults scale with it. So do the sizes of the batches and of the
	// log, but only up to the default.
	CrashCutsEnv = "KEYVAL_CRASH_CUTS"

	// CrashSeedEnv sets the seed, which every failure prints. It reproduces the
	// operations and random choices, but not the timing of goroutines. It also sets
	// the seed of the random rules in [Run], which is 1 by default.
	CrashSeedEnv = "KEYVAL_CRASH_SEED"

	// CrashFiguresEnv names a file to which crash counts are appended in batches, as JSON
	// lines with the fields what, on (the test), outcome and n. Several processes may
	// share the file, and an interrupted run loses little.
	CrashFiguresEnv = "KEYVAL_FIGURES"
)

// Crash subjects a store to power cuts, torn writes, disk errors and a full disk, and
// checks what survives.
//
// The store runs in a child process, which is this test binary re-executed with -test.run
// for this one test. Its files are on a FUSE file system that keeps unsynced data in
// memory and can compute what a power loss would leave at any moment. The store needs no
// special support. The child runs the test up to this call to Crash and no further, so
// any code before the call runs in both processes. Each call therefore needs its own test
// or subtest:
//
//	func TestCrash(t *testing.T) {
//		t.Run("mine", func(t *testing.T) { logstoretest.Crash(t, mystore.Open) })
//	}
//
// The child runs random appends, deletions, votes, reads and restarts, concurrently where Raft
// does: first on a short log, then with batches of up to 4,096 entries and 16 MiB, and then on a
// log that grows to 140 MiB. The kit watches the store's system calls, and tries faults at each
// kind of call that it has not seen before. It also interrupts a compaction, and then makes the store
// compact again. The subtests are:
//
//   - cuts: the power fails before a sync or a change of a directory, or after an
//     acknowledgement. All unsynced data is lost, or none, or random sectors of it.
//   - torn writes: the last unsynced write is cut off at an arbitrary byte.
//   - disk errors: a write, sync, read, lookup or change of a directory fails, also in Open, or a
//     write is short. What a failed sync should have written is lost, though it can still be
//     read and the next sync succeeds. The run goes on after the error, and then the power fails.
//   - full disk: the same with ENOSPC.
//   - one for each promise.
//
// If the store begins no new file, the test's log says so. If its files are too large for the
// rule many-files, that is repeated at their size, in the temporary directory. With files of
// 64 MiB, it needs about 1 GiB of disk space.
//
// The first failure of a subtest is shrunk to the few steps that cause it, if it repeats.
//
// After each fault the store is reopened and must have everything that was acknowledged:
// each entry's index, term, type, data and extensions, CurrentTerm and the vote. An
// in-flight operation may or may not have taken effect; an append or a deletion may also
// be partial, as long as the log has no hole. The store must then accept writes, and
// retain them across a reopen and another power cut. A store may respond to an I/O error
// by returning errors or ending the process, but must keep what it acknowledges afterwards.
// With [SafeRestart], the store is also reopened before the power fails.
//
// Crash needs Linux, /dev/fuse, and root or fusermount. If any is missing, it skips the
// test and says why. It does the same for a store that keeps data outside its directory,
// such as on a server, or needs something that the simulated disk lacks, such as symbolic links.
func Crash(t *testing.T, open logstore.Opener, promises ...CrashPromise) {
	t.Helper()
	if k := startCrash(t, open, promises...); k != nil {
		k.report(t, k.survey(k.faults, k.faultParts()...))
	}
}

// CrashDamage flips a random bit in the files of a store that lost power, and reopens it.
// The store must either report the damage, by failing an open or a read or by ending the
// process, or still have everything that was acknowledged. An entry that differs, is
// lost, or reads as not found is a failure. Deleted entries may reappear: Raft deletes
// before it acknowledges anything in their place, so to Raft that is just a deletion that
// has not happened yet.
//
// [logstore.Store] does not promise this, and a store without checksums fails. The count,
// the seed and the system requirements are the same as for [Crash].
func CrashDamage(t *testing.T, open logstore.Opener) {
	t.Helper()
	if k := startCrash(t, open); k != nil {
		k.report(t, k.survey(k.flippedBits, damagePart))
	}
}

// crashKit holds the state of one call to Crash. It collects failures, so that it can be
// tested against faulty stores.
type crashKit struct {
	child      kit.Launch
	open       logstore.Opener
	label      string // name used in the figures
	tmp        string // parent of the mount points; "" means the temporary directory
	promises   CrashPromise
	cutCount   int
	large      bool // whether large batches and a long log are explored too
	seed       uint64
	limit      time.Duration // time limit for one step
	shrinkTime time.Duration
	enough     int          // the number of failures that ends the run, if not 0
	progress   func(string) // if not nil, it is told when a workload has ended

	dir   string
	mount *crashfs.Mounted
	disks int
	spent int64 // the cost of all runs
	hangs int

	compacted bool // whether the store has compacted the files of a long log

	parts   []*CrashPart
	written map[crashFigure]int // the figures so far
	err     error               // of writing them
}

func (k *crashKit) tell(workload string) {
	if k.progress != nil {
		k.progress(workload)
	}
}

// faultParts returns the parts that faults fills.
func (k *crashKit) faultParts() []string {
	names := []string{cutsPart, tornPart, errorsPart, fullPart}
	for i, promise := range []CrashPromise{SafeRestart, FailStop, AtomicVote} {
		if k.promises&promise != 0 {
			names = append(names, []string{restartPart, failStopPart, votePart}[i])
		}
	}
	return names
}

func (k *crashKit) part(name string) *CrashPart {
	i := slices.IndexFunc(k.parts, func(p *CrashPart) bool { return p.Name == name })
	if i < 0 {
		i, k.parts = len(k.parts), append(k.parts, &CrashPart{Name: name})
	}
	return k.parts[i]
}

// survey calls check, unless the store is out of sight, and returns the named parts.
func (k *crashKit) survey(check func(), names ...string) (found []CrashPart) {
	err := k.mounted(func() {
		why := k.outOfSight()
		if why == "" {
			check()
			k.figures()
		}
		for _, name := range names {
			k.part(name).NotChecked = why
			found = append(found, k.withoutUnsupported(*k.part(name)))
		}
	})
	if err = errors.Join(err, k.err); err != nil {
		found = append(found, CrashPart{Name: names[0], Failures: []error{err}})
	}
	return found
}

// startCrash does not return in its own child process, and returns nil in a child of
// [Run].
func startCrash(t *testing.T, open logstore.Opener, promises ...CrashPromise) *crashKit {
	t.Helper()
	if child := os.Getenv(crashChildEnv); child == t.Name() {
		crashChild(open)
	} else if strings.HasPrefix(child, t.Name()+"/") {
		return nil // the child's call may come later in this test
	} else if child != "" {
		t.Skip("this child process serves another test")
	}
	if why := crashImpossible(); why != nil {
		t.Skipf("not checked: cannot simulate crashes here: %v; %s", why, crashNeeds)
	}
	if err := tryReopening(kit.LaunchTest(t.Name()), open, t.TempDir(), crashOrder{Limit: patience}); err != nil {
		t.Fatalf("crashes cannot be simulated: %v", err)
	}
	k := &crashKit{
		child: kit.LaunchTest(t.Name()), open: open, label: t.Name(), limit: crashPatience, large: true, shrinkTime: shrinkTime, enough: maxFailures,
		cutCount: int(crashNumber(t, CrashCutsEnv, 100)),
		seed:     crashNumber(t, CrashSeedEnv, uint64(time.Now().UnixNano())>>10&0xffffffff),
	}
	for _, p := range promises {
		k.promises |= p
	}
	t.Logf("%s=%d %s=%d on %s", CrashCutsEnv, k.cutCount, CrashSeedEnv, k.seed, runtime.GOOS)
	return k
}

func crashNumber(t *testing.T, name string, otherwise uint64) uint64 {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return otherwise
	}
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil || n == 0 {
		t.Fatalf("%s: got %q, want a positive number", name, text)
	}
	return n
}

// shownFailures is how many failures of one part are printed. The rest are similar.
const shownFailures = 3

// report has a subtest for each part.
func (k *crashKit) report(t *testing.T, parts []CrashPart) {
	t.Helper()
	if why := parts[0].NotChecked; why != "" && parts[0].Checks == 0 {
		t.Skip("not checked: " + why)
	}
	for _, p := range parts {
		t.Run(p.Name, func(t *testing.T) {
			t.Helper()
			if t.Name() != k.child.ID+"/"+strings.ReplaceAll(p.Name, " ", "_") {
				t.Fatal("Crash was already called in this test: give each call its own test or subtest")
			}
			if p.Note != "" {
				t.Log("the store " + p.Note)
			}
			for _, err := range p.Failures[:min(len(p.Failures), shownFailures)] {
				t.Error(servedBelow.ReplaceAllString(err.Error(), ""))
			}
			if len(p.Failures) == 0 && (p.NotChecked != "" || p.Checks == 0) {
				t.Skip("not checked: " + cmp.Or(p.NotChecked, "the store did nothing that this fault applies to"))
			}
			t.Logf("%d of %d failed", len(p.Failures), p.Checks)
			if !isAdvice(p.Name) {
				for _, c := range causesOf(p.Failures) {
					t.Logf("in %d of them, the store %s", c.Failures, c)
				}
			}
		})
	}
}

// CrashPart holds the failures found by one part of [Crash] or by [CrashDamage].
type CrashPart struct {
	Name     string // as in the names of Crash's subtests
	Checks   int
	Failures []error

	// NotChecked and Note are as in [CrashResult].
	NotChecked, Note string

	guarded int // as in CrashResult
}

// crashFigure is a line of the file that CrashFiguresEnv names.
type crashFigure struct {
	What    string `json:"what"`
	On      string `json:"on"`
	Outcome string `json:"outcome"`
	N       int    `json:"n"`
}

// figures records how many crashes were simulated since its last call, and how many failed.
func (k *crashKit) figures() {
	file := os.Getenv(CrashFiguresEnv)
	if file == "" {
		return
	}
	if k.written == nil {
		k.written = make(map[crashFigure]int)
	}
	var lines bytes.Buffer
	for _, p := range k.parts {
		if p.Name == failStopPart || p.Name == votePart {
			continue // other parts count the same crashes
		}
		for outcome, n := range map[string]int{"good": p.Checks - len(p.Failures), "wrong": len(p.Failures)} {
			kind := crashFigure{What: p.Name, On: k.label, Outcome: outcome}
			if f := kind; n > k.written[kind] {
				f.N, k.written[kind] = n-k.written[kind], n
				_ = json.NewEncoder(&lines).Encode(f) // never fails
			}
		}
	}
	f, err := os.OpenFile(file, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err == nil {
		_, err = f.Write(lines.Bytes()) // a single write, because other processes may append too
		err = errors.Join(err, f.Close())
	}
	k.err = cmp.Or(k.err, err)
}
