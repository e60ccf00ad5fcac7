package logstoretest

import (
	"encoding/json"
	"errors"
	"os"
	"path"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/internal/kit"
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
	// The numbers of the other faults scale with it. So do the checks of large batches and of
	// file changes, and the size to which a store is filled, but only up to the default.
	CrashCutsEnv = "KEYVAL_CRASH_CUTS"

	// CrashSeedEnv sets the seed, which every failure prints. It reproduces the
	// operations and random choices, but not the timing of a store's background syncs.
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
// The child runs a sequence of appends, truncations at either end, votes and reopens, and
// reports when each operation starts and when it is acknowledged. The subtests are:
//
//   - cuts: at every sync, after every acknowledgement and at random writes in between.
//     Each cut is checked with all unsynced data lost, and some also with all of it, or
//     random sectors of it, surviving.
//   - torn writes: the last unsynced write is cut off at an arbitrary byte.
//   - disk errors: the n-th write or sync fails once. What a failed sync should
//     have written is lost, though it can still be read and the next sync succeeds.
//     Syncs of directories are rare, so they are counted separately.
//   - full disk: no more than n bytes fit.
//   - large batches: cuts and disk errors in batches of up to 4,096 entries and nearly 16 MiB,
//     and cuts in deletions of thousands of entries.
//   - file changes: the store is filled until it has begun a few new files, with at most
//     140 MiB. There are cuts and disk errors where it changes files, and in deletions
//     across files. If the store begins no new file, the test's log says so. Otherwise it is
//     also taken through a dozen files without any fault, in the temporary directory, as in
//     the rule many-files. With files of 64 MiB, that needs about 1 GiB of disk space.
//
// After each fault the store is reopened and must have everything that was acknowledged:
// each entry's index, term, type, data and extensions, CurrentTerm and the vote. An
// in-flight operation may or may not have taken effect; an append or a deletion may also
// be partial, as long as the log has no hole. The store must then accept writes, and
// retain them across a reopen and another power cut. A store may respond to an I/O error
// by returning an error or ending the process, or may tolerate it if nothing is lost.
// With [SafeRestart], the store is also reopened before the power fails.
//
// Crash needs Linux, /dev/fuse, and root or fusermount. If any is missing, it skips the
// test and says why. It does the same for a store that keeps data outside its directory,
// such as on a server, or needs something that the simulated disk lacks, such as symbolic links.
func Crash(t *testing.T, open logstore.Opener, promises ...CrashPromise) {
	t.Helper()
	if k := startCrash(t, open, promises...); k != nil {
		k.runParts(t, append(k.crashParts(), k.largeParts()...))
	}
}

// crashPart is one kind of fault to inject.
type crashPart struct {
	name string
	run  func() []error
}

func (k *crashKit) crashParts() []crashPart {
	return []crashPart{
		{"cuts", k.cuts},
		{"torn writes", k.tornWrites},
		{"disk errors", k.diskErrors},
		{"full disk", k.fullDisk},
	}
}

// largeParts write megabytes, so a scorecard runs them with one seed only.
func (k *crashKit) largeParts() []crashPart {
	return []crashPart{{batchesPart, k.largeBatches}, {filesPart, k.fileChanges}}
}

func (k *crashKit) runParts(t *testing.T, parts []crashPart) {
	t.Helper()
	if why := k.outOfSight(); why != "" {
		t.Skip("not checked: " + why)
	}
	for _, part := range parts {
		k.run(t, part)
	}
}

// check runs one part.
func (k *crashKit) check(part crashPart) CrashPart {
	k.made, k.hangs, k.note = 0, 0, ""
	failures := part.run()
	return k.withoutUnsupported(CrashPart{Name: part.name, Checks: k.made, Failures: failures, Note: k.note})
}

// crashKit holds the state of one call to Crash. Its parts return their failures, so that
// they can be tested against faulty stores.
type crashKit struct {
	child    kit.Launch
	logf     func(format string, args ...any)
	label    string // name used in the figures
	tmp      string // parent of the mount points; "" means the temporary directory
	promises CrashPromise
	cutCount int
	seed     uint64
	limit    time.Duration // time limit for one call to the store
	made     int           // checks
	hangs    int
	note     string // what the current part has to say besides failures
	refused  string // a feature that the store asked for, and the simulated disk lacks

	// restarts, if not nil, receives the checks of SafeRestart from all parts.
	restarts *CrashPart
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
		child: kit.LaunchTest(t.Name()), logf: t.Logf, label: t.Name(), limit: crashPatience,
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
const shownFailures = 5

func (k *crashKit) run(t *testing.T, part crashPart) {
	t.Helper()
	name := part.name
	t.Run(name, func(t *testing.T) {
		t.Helper()
		if t.Name() != k.child.ID+"/"+strings.ReplaceAll(name, " ", "_") {
			t.Fatal("Crash was already called in this test: give each call its own test or subtest")
		}
		k.logf, k.label = t.Logf, t.Name()
		found := k.check(part)
		failures := found.Failures
		if found.Note != "" {
			t.Log("the store " + found.Note)
		}
		for i, err := range failures {
			if i == shownFailures {
				break
			}
			t.Error(err)
		}
		if found.NotChecked != "" && len(failures) == 0 {
			t.Skip("not checked: " + found.NotChecked)
		}
		if found.Checks == 0 && len(failures) == 0 {
			t.Skip("not checked: the store wrote and synced nothing that this fault applies to")
		}
		t.Logf("%d of %d failed", len(failures), found.Checks)
		if name != damagePart {
			for _, c := range causesOf(failures) {
				t.Logf("in %d of them, the store %s", c.Failures, c)
			}
		}
	})
}

// CrashPart holds the failures found by one part of [Crash] or by [CrashDamage].
type CrashPart struct {
	Name     string // as in the names of Crash's subtests
	Checks   int
	Failures []error

	// NotChecked and Note are as in [CrashResult].
	NotChecked, Note string
}

// CrashSurvey runs everything that [Crash] and [CrashDamage] do, and returns the results
// instead of failing the test. Use it for stores that are known to fail. The requirements
// of Crash apply, and the test must make no other crash call.
func CrashSurvey(t *testing.T, open logstore.Opener, promises ...CrashPromise) []CrashPart {
	t.Helper()
	k := startCrash(t, open, promises...)
	if k == nil {
		return nil
	}
	return k.survey(slices.Concat(k.crashParts(), k.largeParts(), k.damageParts()))
}

func (k *crashKit) survey(parts []crashPart) (found []CrashPart) {
	why := k.outOfSight()
	for _, part := range parts {
		if why != "" {
			found = append(found, CrashPart{Name: part.name, NotChecked: why})
		} else {
			found = append(found, k.check(part))
		}
	}
	return found
}

// crashFigure is a line of the file that CrashFiguresEnv names.
type crashFigure struct {
	What    string `json:"what"`
	On      string `json:"on"`
	Outcome string `json:"outcome"`
	N       int    `json:"n"`
}

// figure records how many crashes were simulated and how many failed.
func (k *crashKit) figure(made, failed int) error {
	file := os.Getenv(CrashFiguresEnv)
	if file == "" {
		return nil
	}
	test, part := path.Split(k.label)
	var lines []byte
	for outcome, n := range map[string]int{"good": made - failed, "wrong": failed} {
		if n == 0 {
			continue
		}
		line, err := json.Marshal(crashFigure{strings.ReplaceAll(part, "_", " "), strings.TrimSuffix(test, "/"), outcome, n})
		if err != nil {
			return err
		}
		lines = append(append(lines, line...), '\n')
	}
	f, err := os.OpenFile(file, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644) //nolint:gosec // meant to be world-readable
	if err != nil {
		return err
	}
	_, err = f.Write(lines) // a single write, because other processes may append too
	return errors.Join(err, f.Close())
}
