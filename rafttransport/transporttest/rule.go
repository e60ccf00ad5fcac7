package transporttest

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/rafttransport"
)

// Rule is one thing that a transport must do.
type Rule struct {
	// Name is unique and may be used to select the rule with go test -run.
	Name string

	// Says is the rule in words.
	Says string

	// Relies is where the rule comes from, as file:function. A bare file is one
	// of hashicorp/raft v1.7.3, the function there goes wrong with a transport
	// that breaks the rule. What Raft does without or never sees, such as untrusted
	// peers, is of a file of this module and begins with "rafttransport/".
	Relies string

	// waits marks a check that waits for a deadline of the transport's, and does
	// little else.
	waits bool

	// optional marks a rule about something that a transport may lack altogether.
	optional bool

	check func(*lab) error
}

// OfRaft reports whether hashicorp/raft goes wrong without the rule, in any program. The
// others are keyval's own contract: a transport for another program may do without them.
func (r Rule) OfRaft() bool { return !strings.HasPrefix(r.Relies, "rafttransport/") }

// broken is what a test says of a transport that breaks the rule.
func (r Rule) broken(err error) string {
	if r.OfRaft() {
		return fmt.Sprintf("%s (%s relies on it): %v", r.Says, r.Relies, err)
	}
	return fmt.Sprintf("%s (keyval's own contract, %s): %v", r.Says, r.Relies, err)
}

// Rules returns the table, the simple rules first. A transport that breaks a
// simple rule often breaks later ones too, so the first one broken says the most.
func Rules() []Rule {
	return slices.Concat(
		fieldRules(), callRules(), identityRules(), clusterRules(), pipelineRules(), heartbeatRules(),
		snapshotRules(), bufferRules(), peerRules(), closeRules(), untrustedPeerRules(), largeRules())
}

// patience is how long a check may take. Only what hangs comes near it, and a
// transport whose deadline for a peer that does not answer is far too long.
const patience = time.Minute

// Check holds a transport to the rule and returns what is wrong. Each node that
// it opens listens at another address, which bind makes up; all are closed
// afterwards. A panic is an error, and so is a check that hangs: the error has the
// stacks of what it waits for.
func (r Rule) Check(bind func() string, open rafttransport.Opener) error {
	err := r.within(patience, bind, open)
	if errors.Is(err, errLacks) {
		return nil
	}
	return err
}

// errLacks is that the rule is about something that the transport does not have.
var errLacks = errors.New("the transport has no such thing")

// limit is how long a check may take of which others may take usual.
func (r Rule) limit(usual time.Duration) time.Duration {
	if r.waits {
		return max(usual, patience)
	}
	return usual
}

func (r Rule) within(patience time.Duration, bind func() string, open rafttransport.Opener) error {
	l := newLab(patience, bind, open)
	checked := make(chan error, 1)
	own := track(func() {
		go func() {
			defer func() {
				if p := recover(); p != nil {
					checked <- panicError(p)
				}
			}()
			checked <- r.check(l)
		}()
	})
	limit := time.NewTimer(patience)
	defer limit.Stop()
	select {
	case err := <-checked:
		err = errors.Join(err, l.end())
		if err == nil && r.optional && l.lacks.Load() {
			return errLacks
		}
		return err
	case err := <-l.panicked:
		return errors.Join(err, l.end())
	case <-limit.C:
		hangs := hangError(patience, own.stacks())
		if taken := l.stillTaken(); taken != "" {
			hangs = fmt.Errorf("the address %s stays taken after Close, and %w", taken, hangs)
		}
		return errors.Join(hangs, l.end())
	}
}

func panicError(p any) error {
	stack := string(debug.Stack())
	return fmt.Errorf("a panic: %v%s\n%s", p, inside(stack), stack)
}

func hangError(patience time.Duration, stacks string) error {
	return fmt.Errorf("it hangs: something still waits after %v%s\n%s", patience, inside(stacks), stacks)
}

// Run holds a transport to every rule, each in a subtest of the rule's name.
// Nodes listen at ports of 127.0.0.1. Subtests run in parallel, and those
// that only wait for the transport's own deadline all at once.
//
// The transport runs in child processes, which are this test binary started again with
// -test.run for one subtest. So one that panics or waits for ever breaks the rule at
// which it does so, and the others are still checked. What the test does before Run
// happens in each child as well. With -cover, and on Windows, all stays in one process.
func Run(t *testing.T, open rafttransport.Opener) {
	t.Helper()
	RunAt(t, new(ports).next, open)
}

// RuleLimitEnv is how long a transport may take for one rule, as 10s; 30s if it is not
// set. None takes more than some seconds where nothing else is going on. Rules that wait
// for the transport's own deadline have a minute and more in any case.
const RuleLimitEnv = "KEYVAL_RULE_LIMIT"

const usualLimit = 30 * time.Second

func ruleLimit(t *testing.T) time.Duration {
	t.Helper()
	text := os.Getenv(RuleLimitEnv)
	if text == "" {
		return usualLimit
	}
	limit, err := time.ParseDuration(text)
	if err != nil || limit <= 0 {
		t.Fatalf("%s: got %q, want a time such as 10s", RuleLimitEnv, text)
	}
	return limit
}

// RunAt is Run for a transport whose addresses are not HOST:PORT. For each node,
// bind makes up an address that no other has, as [rafttransport.Config.Bind] takes it.
// It is called from several goroutines at once.
func RunAt(t *testing.T, bind func() string, open rafttransport.Opener) {
	t.Helper()
	limit := ruleLimit(t)
	s := subject{bind: bind, open: open}
	processes := &children{subject: s}
	t.Cleanup(func() {
		if err := processes.close(); err != nil {
			t.Error(err)
		}
	})
	for _, r := range Rules() {
		t.Run(r.Name, func(t *testing.T) {
			if parent := os.Getenv(childEnv); parent != "" {
				if parent == t.Name() {
					s.serve()
				}
				return // another call is meant, or another test
			}
			checked := make(chan error, 1)
			check := func() {
				checked <- processes.check(launch{t.Name(), []string{onlyTest(t.Name()), "-test.count=1"}}, order{Rule: r.Name, Limit: r.limit(limit)})
			}
			if r.waits {
				go check()
			}
			t.Parallel()
			if !r.waits {
				check()
			}
			if err := <-checked; err != nil && !errors.Is(err, errLacks) {
				t.Error(r.broken(err))
			}
		})
	}
}

// Verdict is what came of a rule.
type Verdict struct {
	Rule Rule

	// Lacks is true if the rule is about something that the transport does not have,
	// such as pipelines.
	Lacks bool

	// Broken says what is wrong, in one line. It is empty if the rule is kept.
	Broken string
}

// Survey holds a transport to every rule without a test, and returns what came of each in
// the order of [Rules]. Each may take limit. Told, unless it is nil, is given every verdict
// as soon as it is there, one at a time.
//
// The transport runs in child processes: this program, started again with the same
// arguments. It must come to the call for a contestant of the same name, and this is as
// far as it gets there.
func Survey(c Contestant, limit time.Duration, told func(Verdict)) ([]Verdict, error) {
	s := subject{bind: c.Bind, open: c.Open}
	if s.bind == nil {
		s.bind = new(ports).next
	}
	if parent := os.Getenv(childEnv); parent != "" {
		if parent == c.Name {
			s.serve()
		}
		return nil, nil
	}
	processes := &children{subject: s}
	verdicts := make([]Verdict, len(Rules()))
	var telling sync.Mutex
	var all sync.WaitGroup
	const together = 6 // what hangs needs no processor
	slots := make(chan struct{}, together)
	for i, r := range Rules() {
		all.Go(func() {
			if !r.waits {
				slots <- struct{}{}
				defer func() { <-slots }()
			}
			v := judged(r, processes.check(launch{c.Name, os.Args[1:]}, order{Rule: r.Name, Limit: r.limit(limit)}))
			telling.Lock()
			defer telling.Unlock()
			verdicts[i] = v
			if told != nil {
				told(v)
			}
		})
	}
	all.Wait()
	return verdicts, processes.close()
}

func judged(r Rule, err error) Verdict {
	v := Verdict{Rule: r, Lacks: errors.Is(err, errLacks)}
	if err != nil && !v.Lacks {
		v.Broken = strings.TrimSuffix(firstLine(err.Error()), " (-want +got):")
	}
	return v
}
