package logstoretest

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/internal/kit"
)

func TestSummaryBlamesTheRuleBeforeTheCrash(t *testing.T) {
	v := Verdict{Crashes: []CrashResult{{Part: "cuts", Checks: 1, Failures: 1, Causes: []Cause{{Kind: causeOther, Failures: 1}}}}}
	for _, r := range Rules() {
		v.Rules = append(v.Rules, RuleResult{Rule: r.Name, Outcome: Passed})
		if r.Name == "extensions" {
			v.Rules[len(v.Rules)-1].Outcome = Broken
		}
	}
	if got := v.Summary(); !strings.Contains(got, "Extensions") || strings.Contains(got, "crash") {
		t.Errorf("Summary() = %q, want the rule about Extensions and no crash", got)
	}
}

// Raft sends a snapshot only if a compacted entry is exactly raft.ErrLogNotFound.
func TestCompactedEntryWithAnotherError(t *testing.T) {
	open := twist(func(t *twisted) {
		t.getLog = func(i uint64, l *raft.Log) error {
			if i > 0 && i <= t.note("cut") {
				return errWrong
			}
			return t.session.GetLog(i, l)
		}
		t.deleteRange = func(low, high uint64) error {
			t.setNote("cut", high)
			return t.session.DeleteRange(low, high)
		}
	})(newShelf())
	if got, err := firstBroken(t, open); got != "delete-prefix" {
		t.Errorf("the store breaks %s first (%v), want delete-prefix", got, err)
	}
}

// keepsLock returns stores whose Close does nothing. A second open calls whenLocked.
func keepsLock(whenLocked func() error) logstore.Opener {
	open := twist(func(t *twisted) { t.close = func() error { return nil } })(newShelf())
	return func(dir string, o logstore.Options) (logstore.Store, error) {
		s, err := open(dir, o)
		if errors.Is(err, errHeld) {
			err = whenLocked()
		}
		return s, err
	}
}

func TestReopen(t *testing.T) {
	slowly := func(pause time.Duration) logstore.Opener {
		sh := newShelf()
		return func(dir string, o logstore.Options) (logstore.Store, error) {
			time.Sleep(pause)
			return sh.open(dir, o)
		}
	}
	var first sync.Once
	for name, tc := range map[string]struct {
		open   logstore.Opener
		want   string
		locked bool
	}{
		"waits for its lock": {keepsLock(func() error { time.Sleep(time.Hour); return errHeld }), "reopening hangs", true},
		"finds its lock":     {keepsLock(func() error { return errHeld }), errHeld.Error(), true},
		"is slow":            {slowly(time.Minute), "", false},
		"cannot read its files": {func(dir string, o logstore.Options) (s logstore.Store, err error) {
			err = errWrong
			first.Do(func() { s, err = newShelf().open(dir, o) })
			return s, err
		}, errWrong.Error(), false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				err := Rules()[0].Check(tc.open, t.TempDir(), false)
				if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) || errors.Is(err, errKeepsLock) != tc.locked {
					t.Errorf("got %v, want %q and a kept lock: %t", err, tc.want, tc.locked)
				}
				if took := time.Since(began); tc.locked && took > 10*time.Second {
					t.Errorf("took %v of virtual time, want at most 10s", took)
				}
				time.Sleep(2 * time.Hour)
			})
		})
	}
}

// subjectEnv tells a re-executed TestRunReports which case to run.
const subjectEnv = "KEYVAL_TEST_SUBJECT"

func TestRunReports(t *testing.T) {
	lenient := wrongStables["value-miss"](newShelf())
	for name, tc := range map[string]struct {
		open     logstore.Opener
		options  Options
		failures int
		says     string
	}{
		"advice": {lenient, Options{}, 0, "advice, which Raft does not rely on: Get of a missing key"},
		"strict": {lenient, Options{Strict: true}, 1, "(advice of logstore/"},
		"fault":  {wrongStables["vote-miss"](newShelf()), Options{}, 1, "(required by raft.go:requestVote)"},
		"locked": {keepsLock(func() error { return errHeld }), Options{}, 1, "keeps its lock after Close"},
	} {
		t.Run(name, func(t *testing.T) {
			if os.Getenv(subjectEnv) == name {
				RunWith(t, tc.open, tc.options)
				return
			}
			t.Parallel()
			args := kit.LaunchTest(t.Name()).Args
			cmd := exec.Command(os.Args[0], args[0]+"/^(vote-miss|value-miss|batch)$", "-test.v")
			cmd.Env = append(os.Environ(), subjectEnv+"="+name)
			out, err := cmd.CombinedOutput()
			failures := strings.Count(string(out), "--- FAIL: "+t.Name()+"/")
			if failures != tc.failures || (err == nil) != (failures == 0) || !strings.Contains(string(out), tc.says) {
				t.Errorf("got %d failed rules and error %v, want %d and %q in:\n%s", failures, err, tc.failures, tc.says, out)
			}
		})
	}
}
