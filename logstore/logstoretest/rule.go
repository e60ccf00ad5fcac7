package logstoretest

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/internal/kit"
)

// Rule is one requirement on a store.
type Rule struct {
	// Name is unique and may be used to select the rule with go test -run.
	Name string

	// Description describes the rule.
	Description string

	// Reason says in whole sentences why the rule exists, where that is not obvious.
	Reason string

	// Source is where the rule comes from, as file:function. A bare file name refers to
	// hashicorp/raft v1.7.3, where that function misbehaves if a store breaks the rule, or
	// that interface documents it. The other rules are advice: they refer to this module
	// and start with "logstore/".
	Source string

	// Durable marks a rule that does not apply to stores that lose their data on Close.
	Durable bool

	// Large marks a rule that needs a large log, and so takes seconds on a slow disk.
	Large bool

	check func(*lab) error
}

// Rules returns the table, the simple rules first. A store that breaks a simple rule
// often breaks later ones too, so the first failure is the most informative.
func Rules() []Rule {
	return slices.Concat(
		logRules(), fieldRules(), gapRules(), optionalRules(), deleteRules(), reappendRules(), stableRules(),
		bufferRules(), closeRules(), openRules(), readOnlyRules(), largeRules(), randomRules())
}

// RequiredByRaft reports whether hashicorp/raft depends on the rule. The other rules are advice,
// which is not part of the verdict on a store.
func (r Rule) RequiredByRaft() bool { return !strings.HasPrefix(r.Source, "logstore/") }

// Check checks a store against the rule and returns any violation. The directory must be
// empty, and the store may use it freely; the store is closed afterwards. A volatile
// store is never reopened. A panic in the store is returned as an error.
func (r Rule) Check(open logstore.Opener, dir string, volatile bool) error {
	return r.checkIn(&lab{open: open, dir: dir, volatile: volatile, patience: patience, seed: 1, shrinkTime: shrinkTime, alive: func() {}})
}

func (r Rule) checkIn(l *lab) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = panicError(p)
		}
	}()
	if r.Durable && l.volatile {
		return nil
	}
	return r.check(l)
}

func panicError(p any) error {
	return fmt.Errorf("the store panicked: %v\n%s", p, debug.Stack())
}

// patience is the timeout for operations that are fast unless they hang.
const patience = 2 * time.Minute

// lab is the environment of one check: an opener and its own directory.
type lab struct {
	open       logstore.Opener
	dir        string
	volatile   bool
	patience   time.Duration
	seed       uint64 // of the random rules
	shrinkTime time.Duration
	alive      func() // shows that the store does not hang

	// previous is the store that was closed last. Holding on to it keeps the garbage
	// collector from releasing a lock that Close has left behind.
	previous logstore.Store
}

// in returns a lab like l for another directory.
func (l *lab) in(dir string) *lab {
	other := *l
	other.dir, other.previous = dir, nil
	return &other
}

// with opens the store, hands it to do and closes it, also when do panics, so
// that the directory can be removed.
func (l *lab) with(o logstore.Options, do func(logstore.Store) error) (err error) {
	open := l.open
	if l.previous != nil {
		open = l.reopen
	}
	l.alive()
	s, err := open(l.dir, o)
	if err != nil {
		return fmt.Errorf("open: %w", err)
	}
	l.alive()
	defer func() {
		if p := recover(); p != nil {
			err = panicError(p)
		}
		l.alive()
		if closing := s.Close(); closing != nil {
			err = errors.Join(err, fmt.Errorf("close: %w", closing))
		} else {
			l.previous = s
		}
	}()
	return do(s)
}

// lasting runs do, and then runs holds twice: immediately and after reopening.
func (l *lab) lasting(do, holds func(logstore.Store) error) error {
	err := l.with(logstore.Options{}, func(s logstore.Store) error {
		if err := do(s); err != nil {
			return err
		}
		l.alive()
		return holds(s)
	})
	if err != nil || l.volatile {
		return err
	}
	if err := l.with(logstore.Options{}, holds); err != nil {
		return fmt.Errorf("after reopening: %w", err)
	}
	return nil
}

// steps runs each on the same log, closing and opening the store in between.
func (l *lab) steps(steps ...func(logstore.Store) error) error {
	if l.volatile {
		return l.with(logstore.Options{}, func(s logstore.Store) error {
			for i, do := range steps {
				if err := do(s); err != nil {
					return fmt.Errorf("step %d: %w", i+1, err)
				}
			}
			return nil
		})
	}
	for i, do := range steps {
		if err := l.with(logstore.Options{}, do); err != nil {
			return fmt.Errorf("open %d: %w", i+1, err)
		}
	}
	return nil
}

// Run checks a durable store against every rule, each in a subtest named after the rule
// and with its own empty directory. Subtests run in parallel, because they mostly wait
// for the disk.
//
// Only the rules that Raft relies on fail the test. Advice that the store does not follow
// is reported as a skipped subtest, which go test -v shows; [RunWith] can enforce it.
// If Close does not release the directory, the test fails once and skips the other rules.
//
// The store runs in child processes, which are this test binary re-executed with
// -test.run for one subtest. A store that crashes, loops or deadlocks therefore fails
// only that rule, and the others are still checked. Any code before Run also runs in each
// child. With -cover, and on Windows, everything runs in one process.
func Run(t *testing.T, open logstore.Opener) {
	t.Helper()
	RunWith(t, open, Options{})
}

// RunVolatile is Run for a store that loses its data on Close, such as one in memory. It
// skips the durability rules. It is a separate function so that a store that loses data
// by mistake cannot pass as volatile.
func RunVolatile(t *testing.T, open logstore.Opener) {
	t.Helper()
	RunWith(t, open, Options{Volatile: true})
}

// RuleLimitEnv sets the time limit for one step of a rule, such as 30s; the default is two minutes.
// On an idle machine no step takes more than a few seconds.
const RuleLimitEnv = "KEYVAL_RULE_LIMIT"

// Options are the settings of [RunWith]. The zero value is what [Run] uses.
type Options struct {
	// Strict fails the test for advice too. Use it for a store written for keyval.
	Strict bool

	// Volatile is for a store that loses its data on Close, as in [RunVolatile].
	Volatile bool
}

// RunWith is Run with options.
func RunWith(t *testing.T, open logstore.Opener, o Options) {
	t.Helper()
	child, limit := os.Getenv(crashChildEnv), kit.RuleLimit(t, RuleLimitEnv, patience)
	seed, children := crashNumber(t, CrashSeedEnv, 1), &childPool{}
	t.Cleanup(func() {
		if err := children.close(); err != nil {
			t.Error(err)
		}
	})
	var stopped atomic.Bool
	for _, r := range Rules() {
		if r.Durable && o.Volatile {
			continue
		}
		t.Run(r.Name, func(t *testing.T) {
			if child != "" {
				if child == t.Name() {
					crashChild(open)
				}
				return // this child is for another call or test
			}
			t.Parallel()
			const unchecked = "not checked, because the store cannot be closed and opened again"
			if stopped.Load() {
				t.Skip(unchecked)
			}
			err := children.check(kit.LaunchTest(t.Name()), open, crashOrder{Rule: r.Name, Dir: t.TempDir(), Seed: seed, Volatile: o.Volatile, Limit: limit})
			switch {
			case err == nil:
			case r.stops(err):
				if stopped.Swap(true) {
					t.Skip(unchecked)
				}
				t.Errorf("the remaining rules cannot be checked: %v", err)
			case r.RequiredByRaft():
				t.Errorf("%s (required by %s): %v", r.Description, r.Source, err)
			case o.Strict:
				t.Errorf("%s (advice of %s): %v", r.Description, r.Source, err)
			default:
				t.Skipf("advice, which Raft does not rely on: %s: %v", r.Description, err)
			}
		})
	}
}

// RunWrapper checks that a wrapper forwards the optional interfaces of hashicorp/raft:
// the result must implement exactly those of the wrapped store, and return its results.
// Raft detects them by type assertion, so a method that returns false is not the same as
// a missing one.
//
// It checks nothing else; for that, pass Run an opener that applies the wrapper.
func RunWrapper(t *testing.T, wrap func(logstore.Store) logstore.Store) {
	t.Helper()
	if err := checkWrapper(wrap); err != nil {
		t.Error(err)
	}
}

// blank is a stub store whose embedded methods are never called.
type blank struct{ logstore.Store }

func (blank) Close() error { return nil }

type monotonicBlank struct {
	blank
	answer bool
}

func (m monotonicBlank) IsMonotonic() bool { return m.answer }

type trackingBlank struct {
	blank
	staged *uint64
}

var errTracking = errors.New("the error of the wrapped store")

func (t trackingBlank) StageCommitIndex(index uint64) error {
	*t.staged = index
	return errTracking
}

func (t trackingBlank) GetCommitIndex() (uint64, error) { return *t.staged + 1, errTracking }

func checkWrapper(wrap func(logstore.Store) logstore.Store) error {
	return errors.Join(forwardsMonotonic(wrap), forwardsTracking(wrap))
}

func forwardsMonotonic(wrap func(logstore.Store) logstore.Store) error {
	if _, ok := wrap(blank{}).(raft.MonotonicLogStore); ok {
		return errors.New("the wrapper has IsMonotonic, but the wrapped store does not")
	}
	for _, want := range []bool{true, false} {
		m, ok := wrap(monotonicBlank{answer: want}).(raft.MonotonicLogStore)
		if !ok {
			return errors.New("the wrapper hides IsMonotonic")
		}
		if got := m.IsMonotonic(); got != want {
			return fmt.Errorf("IsMonotonic: the wrapper returns %v, but the wrapped store returns %v", got, want)
		}
	}
	return nil
}

func forwardsTracking(wrap func(logstore.Store) logstore.Store) error {
	if _, ok := wrap(blank{}).(commitTracker); ok {
		return errors.New("the wrapper has GetCommitIndex, but the wrapped store does not")
	}
	staged := new(uint64)
	c, ok := wrap(trackingBlank{staged: staged}).(commitTracker)
	if !ok {
		return nil // hashicorp/raft v1.7.3, with which this kit is built, does not ask
	}
	if err := c.StageCommitIndex(7); !errors.Is(err, errTracking) || *staged != 7 {
		return fmt.Errorf("StageCommitIndex(7): the wrapped store got %d, error %v", *staged, err)
	}
	if got, err := c.GetCommitIndex(); got != 8 || !errors.Is(err, errTracking) {
		return fmt.Errorf("GetCommitIndex: got %d, error %v; want the wrapped store's results", got, err)
	}
	return nil
}
