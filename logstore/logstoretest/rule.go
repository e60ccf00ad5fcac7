package logstoretest

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

// Rule is one thing that a store must do.
type Rule struct {
	// Name is unique and may be used to select the rule with go test -run.
	Name string

	// Says is the rule in words.
	Says string

	// Relies is where the rule comes from, as file:function. A bare file is one
	// of hashicorp/raft v1.7.3, the function there goes wrong with a store that
	// breaks the rule. What Raft never sees, such as opening, is of a file of
	// this module and begins with "logstore/".
	Relies string

	// Durable marks a rule that means nothing for a store that forgets
	// everything when it is closed.
	Durable bool

	// Large marks a rule that needs a large log, and so takes seconds on a slow disk.
	Large bool

	check func(*lab) error
}

// Rules returns the table, the simple rules first. A store that breaks a simple
// rule often breaks later ones too, so the first one broken says the most.
func Rules() []Rule {
	return slices.Concat(
		logRules(), fieldRules(), gapRules(), optionalRules(), deleteRules(), againRules(), stableRules(),
		bufferRules(), closeRules(), openRules(), readOnlyRules(), concurrencyRules(), largeRules())
}

// OfRaft says whether hashicorp/raft goes wrong without the rule. The others are of this
// module's contract, on which a program may or may not rely.
func (r Rule) OfRaft() bool { return !strings.HasPrefix(r.Relies, "logstore/") }

// Check holds a store to the rule and returns what is wrong. The directory must
// be empty; the store, which may do what it likes in it, is closed afterwards. A
// volatile store is never opened a second time. A panic of the store is an error.
func (r Rule) Check(open logstore.Opener, dir string, volatile bool) error {
	return r.checkWithin(open, dir, volatile, patience)
}

func (r Rule) checkWithin(open logstore.Opener, dir string, volatile bool, patience time.Duration) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = panicError(p)
		}
	}()
	if r.Durable && volatile {
		return nil
	}
	return r.check(&lab{open: open, dir: dir, volatile: volatile, patience: patience})
}

func panicError(p any) error {
	return fmt.Errorf("the store panicked: %v\n%s", p, debug.Stack())
}

// patience is how long something may take that never takes long unless it
// hangs, or unless it is never done.
const patience = 2 * time.Minute

// lab is where one check happens: an opener and a directory that is its own.
type lab struct {
	open     logstore.Opener
	dir      string
	volatile bool
	patience time.Duration
}

// with opens the store, hands it to do and closes it, also when do panics, so
// that the directory can be removed.
func (l *lab) with(o logstore.Options, do func(logstore.Store) error) (err error) {
	s, err := l.open(l.dir, o)
	if err != nil {
		return fmt.Errorf("open: %w", err)
	}
	defer func() {
		if p := recover(); p != nil {
			err = panicError(p)
		}
		if closing := s.Close(); closing != nil {
			err = errors.Join(err, fmt.Errorf("close: %w", closing))
		}
	}()
	return do(s)
}

// lasting runs do, then holds twice: at once, and after reopening.
func (l *lab) lasting(do, holds func(logstore.Store) error) error {
	err := l.with(logstore.Options{}, func(s logstore.Store) error {
		if err := do(s); err != nil {
			return err
		}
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
			return fmt.Errorf("opening %d: %w", i+1, err)
		}
	}
	return nil
}

// Run holds a durable store to every rule, each in a subtest of the rule's name
// with an empty directory of its own. Subtests run in parallel: most of the time
// goes to waiting for the disk.
//
// The store runs in child processes, which are this test binary started again with
// -test.run for one subtest. So one that crashes, loops or waits for ever breaks the rule
// at which it does so, and the others are still checked. What the test does before Run
// happens in each child as well. With -cover, and on Windows, all stays in one process.
func Run(t *testing.T, open logstore.Opener) {
	t.Helper()
	runAll(t, open, false)
}

// RunVolatile is Run for a store that forgets everything when it is closed, such
// as one in memory. It skips the rules that are about what lasts. It is a
// function of its own so that no store that loses data passes for volatile.
func RunVolatile(t *testing.T, open logstore.Opener) {
	t.Helper()
	runAll(t, open, true)
}

// RuleLimitEnv is how long a store may take for one rule, as 30s, two minutes if it is
// not set. None takes more than some seconds where nothing else is going on.
const RuleLimitEnv = "KEYVAL_RULE_LIMIT"

func ruleLimit(t *testing.T) time.Duration {
	t.Helper()
	text := os.Getenv(RuleLimitEnv)
	if text == "" {
		return patience
	}
	limit, err := time.ParseDuration(text)
	if err != nil || limit <= 0 {
		t.Fatalf("%s: got %q, want a time such as 30s", RuleLimitEnv, text)
	}
	return limit
}

func runAll(t *testing.T, open logstore.Opener, volatile bool) {
	t.Helper()
	child, limit := os.Getenv(crashChildEnv), ruleLimit(t)
	children := &childPool{}
	t.Cleanup(func() {
		if err := children.close(); err != nil {
			t.Error(err)
		}
	})
	for _, r := range Rules() {
		if r.Durable && volatile {
			continue
		}
		t.Run(r.Name, func(t *testing.T) {
			if child != "" {
				if child == t.Name() {
					crashChild(open)
				}
				return // another call is meant, or another test
			}
			t.Parallel()
			o := crashOrder{Rule: r.Name, Dir: t.TempDir(), Volatile: volatile, Limit: limit}
			if err := children.check(launchTest(t.Name()), open, o); err != nil {
				t.Errorf("%s (%s relies on it): %v", r.Says, r.Relies, err)
			}
		})
	}
}

// RunWrapper checks that a wrapper forwards the optional interfaces of
// hashicorp/raft: what it returns has each that the wrapped store has, gives its
// answers, and has no other. Raft asks for them with a type assertion, so that a
// method which is there and answers false is not the same as no method.
//
// It says nothing about the rest: give Run an opener that wraps.
func RunWrapper(t *testing.T, wrap func(logstore.Store) logstore.Store) {
	t.Helper()
	if err := checkWrapper(wrap); err != nil {
		t.Error(err)
	}
}

// blank is a store that is never asked for anything but what it embeds it for.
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
		return errors.New("the wrapper has IsMonotonic, which the wrapped store has not")
	}
	for _, want := range []bool{true, false} {
		m, ok := wrap(monotonicBlank{answer: want}).(raft.MonotonicLogStore)
		if !ok {
			return errors.New("the wrapper hides IsMonotonic")
		}
		if got := m.IsMonotonic(); got != want {
			return fmt.Errorf("IsMonotonic of the wrapper is %v, that of the wrapped store %v", got, want)
		}
	}
	return nil
}

func forwardsTracking(wrap func(logstore.Store) logstore.Store) error {
	if _, ok := wrap(blank{}).(commitTracker); ok {
		return errors.New("the wrapper has GetCommitIndex, which the wrapped store has not")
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
		return fmt.Errorf("GetCommitIndex: got %d, error %v; want those of the wrapped store", got, err)
	}
	return nil
}
