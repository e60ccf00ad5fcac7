package logstoretest

import (
	"encoding/json"
	"errors"
	"os"
	"path"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/logstore"
)

// CrashPromise is something that a store promises beyond [logstore.Store], and
// that Crash then holds it to.
type CrashPromise uint

const (
	// AtomicVote says that LastVoteTerm and LastVoteCand, set one after the other
	// as Raft does, are after a crash the old pair or the new one. The contract
	// of a Store allows the new term beside the old candidate.
	AtomicVote CrashPromise = 1 << iota

	// FailStop says that after a write returned an error no write is accepted.
	FailStop
)

// The environment of Crash.
const (
	// CrashCutsEnv is how many cuts each call of Crash makes, 100 if it is not set.
	// The number of torn writes, disk errors and full disks follows it.
	CrashCutsEnv = "KEYVAL_CRASH_CUTS"

	// CrashSeedEnv is the seed that a failure names. It repeats the operations and
	// what chance decides; when a store syncs in the background is its own.
	CrashSeedEnv = "KEYVAL_CRASH_SEED"

	// CrashFiguresEnv names a file that is told how many crashes were made, a line of
	// JSON for some of them: what, on (the test), outcome and n. Several processes may
	// add to one, and a run that is stopped loses little.
	CrashFiguresEnv = "KEYVAL_FIGURES"
)

// Crash takes the power away from a store, tears its writes, fails its disk and
// fills it, and looks what is left.
//
// The store runs in a child process, which is this test binary started again
// with -test.run for this one test, on a FUSE file system that keeps what was
// not synced in memory and knows what a loss of power would leave at any moment.
// The store needs to know nothing of it. The child comes to this same call of
// Crash and goes no further; what the test does before it happens in both
// processes. So each call needs a test or subtest of its own:
//
//	func TestCrash(t *testing.T) {
//		t.Run("mine", func(t *testing.T) { logstoretest.Crash(t, mystore.Open) })
//	}
//
// In the child a sequence of appends, truncations of either end, votes and
// reopenings tells of each operation when it begins and when it is acknowledged.
// The subtests are:
//
//   - cuts: at every sync, after every acknowledgement and at random writes in
//     between. At each nothing survives that was not synced, and at some all of
//     it, or by chance any sectors of it.
//   - torn writes: of what was not synced the last write is cut at any byte.
//   - disk errors: the n-th write or sync fails once. What a failed sync should
//     have written is lost, though it can still be read and the next sync succeeds.
//   - full disk: no more than n bytes fit.
//
// After each the store is opened again and must have all that was acknowledged:
// each entry's index, term, type, data and extensions, CurrentTerm and the vote.
// What was in flight may have happened, or not, or, where it was an append or a
// deletion, in part, so long as the log has no hole. Then it must take writes,
// and have them after reopening, and also if the power goes once more. A store
// answers an I/O error with an error or by ending the process; it may also bear
// it, if nothing is lost.
//
// Crash needs Linux, /dev/fuse, and root or fusermount. Where one is missing it
// says so and skips.
func Crash(t *testing.T, open logstore.Opener, promises ...CrashPromise) {
	t.Helper()
	if k := startCrash(t, open, promises...); k != nil {
		k.runParts(t, k.crashParts())
	}
}

// crashPart is one of the things that are done to a store.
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

func (k *crashKit) runParts(t *testing.T, parts []crashPart) {
	t.Helper()
	for _, part := range parts {
		k.run(t, part.name, part.run)
	}
}

// crashKit is what one call of Crash works with. Its parts return what they
// find, so that they can be tried on stores that are wrong.
type crashKit struct {
	child    launch
	logf     func(format string, args ...any)
	titled   string // in the figures
	tmp      string // where it mounts; "" is where temporary files are
	promises CrashPromise
	cutCount int
	seed     uint64
	limit    time.Duration // of the store, for one call
	made     int           // checks
	hangs    int
	causes   int // that were looked for
}

// startCrash does not return in its child, and returns nil in one of [Run].
func startCrash(t *testing.T, open logstore.Opener, promises ...CrashPromise) *crashKit {
	t.Helper()
	if child := os.Getenv(crashChildEnv); child == t.Name() {
		crashChild(open)
	} else if strings.HasPrefix(child, t.Name()+"/") {
		return nil // the call that it is for may come later in this test
	} else if child != "" {
		t.Skip("another test's crashes are being made")
	}
	if why := crashImpossible(); why != nil {
		t.Skipf("a crash cannot be made here: %v", why)
	}
	k := &crashKit{
		child: launchTest(t.Name()), logf: t.Logf, titled: t.Name(), limit: crashPatience,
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

// shownFailures is how many of one part are printed. The rest looks alike.
const shownFailures = 5

func (k *crashKit) run(t *testing.T, name string, part func() []error) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		t.Helper()
		if t.Name() != k.child.id+"/"+strings.ReplaceAll(name, " ", "_") {
			t.Fatal("Crash was called before in this test: each call needs a test or subtest of its own")
		}
		k.logf, k.titled, k.made, k.causes = t.Logf, t.Name(), 0, 0
		failures := part()
		for i, err := range failures {
			if i == shownFailures {
				break
			}
			t.Error(err)
		}
		t.Logf("%d of %d failed", len(failures), k.made)
	})
}

// CrashPart is what one part of [Crash], or [CrashDamage], found wrong.
type CrashPart struct {
	Name     string // as in the names of Crash's subtests
	Checks   int
	Failures []error
}

// CrashSurvey does to a store all that [Crash] and [CrashDamage] do, and returns
// what they find instead of failing the test: for stores that are known to fail.
// What holds for a call of Crash holds for one of CrashSurvey, and the test must
// not call anything else of the kind.
func CrashSurvey(t *testing.T, open logstore.Opener, promises ...CrashPromise) []CrashPart {
	t.Helper()
	k := startCrash(t, open, promises...)
	if k == nil {
		return nil
	}
	return k.survey()
}

func (k *crashKit) survey() (found []CrashPart) {
	for _, part := range append(k.crashParts(), k.damageParts()...) {
		k.made, k.hangs, k.causes = 0, 0, 0
		failures := part.run()
		found = append(found, CrashPart{Name: part.name, Checks: k.made, Failures: failures})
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

// figure notes crashes that were made, and how many of them went wrong.
func (k *crashKit) figure(made, failed int) error {
	file := os.Getenv(CrashFiguresEnv)
	if file == "" {
		return nil
	}
	test, part := path.Split(k.titled)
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
	f, err := os.OpenFile(file, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644) //nolint:gosec // it is to be read by all
	if err != nil {
		return err
	}
	_, err = f.Write(lines) // at once, for others may write too
	return errors.Join(err, f.Close())
}
