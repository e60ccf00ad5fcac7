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
	"github.com/forkbikash/keyval/rafttransport/internal/kit"
)

// Rule is one requirement on a transport.
type Rule struct {
	// Name is unique and may be used to select the rule with go test -run.
	Name string

	// Description describes the rule.
	Description string

	// Reason says in whole sentences why the rule exists.
	Reason string

	// Source is where the rule comes from, as file:function. A bare file name refers to
	// hashicorp/raft v1.7.3, where that function misbehaves if a transport breaks the
	// rule, or that interface documents it. The other rules are advice: they refer to this
	// module and start with "rafttransport/".
	Source string

	// waits marks a check that waits for a deadline of the transport's, and does
	// little else.
	waits bool

	// generated marks a check that draws its steps from a seed. It divides its time limit between
	// them and the wait for a deadline.
	generated bool

	// optional marks a rule about something that a transport may lack altogether.
	optional bool

	// secures marks a rule about Config.TLS. Raft does not rely on it, but it fails a test,
	// because a program that asks for encryption must not get plain text.
	secures bool

	check func(*lab) error
}

// RequiredByRaft reports whether hashicorp/raft depends on the rule in any program. The other
// rules are advice, which is not part of the verdict on a transport.
func (r Rule) RequiredByRaft() bool { return !strings.HasPrefix(r.Source, "rafttransport/") }

// broken returns the test failure message for the rule.
func (r Rule) broken(err error) string {
	if r.RequiredByRaft() || r.secures {
		return fmt.Sprintf("%s (required by %s): %v", r.Description, r.Source, err)
	}
	return fmt.Sprintf("%s (advice of %s): %v", r.Description, r.Source, err)
}

// Rules returns the table, the simple rules first. A transport that breaks a simple rule
// often breaks later ones too, so the first failure is the most informative.
func Rules() []Rule {
	return slices.Concat(
		reopenRules(), callRules(), identityRules(), clusterRules(), pipelineRules(), heartbeatRules(),
		snapshotRules(), bufferRules(), closeRules(), watchRules(),
		untrustedPeerRules(), tlsRules(), linkRules(), largeRules(), randomRules())
}

// patience is the time limit for a check. Only a hang, or a transport whose timeout for
// unresponsive peers is far too long, comes near it.
const patience = time.Minute

// Check checks a transport against the rule and returns any violation. Each node listens
// on a new address from bind, and all are closed afterwards. A panic is returned as an
// error. So is a hang, with the stacks of the blocked goroutines. The error is also nil if the
// rule does not apply or cannot be checked; [Survey] tells these cases apart.
func (r Rule) Check(bind func() string, open rafttransport.Opener) error {
	err := r.within(r.limit(patience), bind, open)
	if !violates(err) {
		return nil
	}
	return err
}

// errLacks indicates that the rule covers a feature the transport lacks.
var errLacks = errors.New("the transport lacks this feature")

// An uncheckedError says why the kit cannot check a rule that applies, and how to change that.
type uncheckedError string

func (e uncheckedError) Error() string { return string(e) }

func isUnchecked(err error) bool { return errors.As(err, new(uncheckedError)) }

// violates reports whether the result of a check means that the rule is broken.
func violates(err error) bool { return err != nil && !errors.Is(err, errLacks) && !isUnchecked(err) }

// The reasons why a rule cannot be checked.
const (
	errCannotDial      uncheckedError = "the kit cannot connect to the transport: let Bind return HOST:PORT of a TCP listener"
	errNoRelay         uncheckedError = "no request crossed the kit's relay: advertise Config.Advertise, and dial the address that Raft passes over TCP"
	errOwnCertificates uncheckedError = "the Opener replaces the kit's certificates: pass Config.TLS on unchanged"
	errNoPlainText     uncheckedError = "the kit cannot find its data in the traffic: turn off compression and encryption for this run"
	errTooSlow         uncheckedError = "the generated steps did not end within the time limit: raise it, or use a machine that is less busy"
	errNotDelivered    uncheckedError = "the request that the kit wanted to answer late never arrived: lengthen the transport's timeout for this run"
)

// skip marks the rule as not checked, unless the check finds a violation.
func (l *lab) skip(why uncheckedError) { l.skipped.Store(&why) }

// limit returns the time limit for this rule, given the usual one.
func (r Rule) limit(usual time.Duration) time.Duration {
	if r.generated {
		return max(usual, patience*3/2)
	}
	if r.waits {
		return max(usual, patience)
	}
	return usual
}

func (r Rule) within(patience time.Duration, bind func() string, open rafttransport.Opener) error {
	l := newLab(patience, bind, open)
	l.ofRaft = r.RequiredByRaft()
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
		select {
		case p := <-l.panicked:
			err = errors.Join(p, err)
		default:
		}
		err = errors.Join(err, l.end())
		if why := l.skipped.Load(); err == nil && why != nil {
			return *why
		}
		if err == nil && r.optional && l.lacks.Load() {
			return errLacks
		}
		return err
	case err := <-l.panicked:
		return errors.Join(err, l.end())
	case <-limit.C:
		hangs := hangError(patience, own.stacks())
		if taken := l.stillTaken(); taken != "" {
			hangs = fmt.Errorf("the address %s is still in use after Close, and %w", taken, hangs)
		}
		return errors.Join(hangs, l.end())
	}
}

func panicError(p any) error {
	stack := string(debug.Stack())
	return fmt.Errorf("panic: %v%s\n%s", p, kit.InFunction(stack), stack)
}

func hangError(patience time.Duration, stacks string) error {
	return fmt.Errorf("%w: still blocked after %v%s\n%s", errHangs, patience, kit.InFunction(stacks), stacks)
}

// errHangs indicates a check that reached its time limit.
var errHangs = errors.New("the check hangs")

// stops reports whether err, from checking r, would make every other rule wait for its limit.
func (r Rule) stops(err error) bool { return r.Name == reopenRule && errors.Is(err, errHangs) }

// unchecked explains the rules that follow one that stops the run.
const unchecked = "not checked, because the transport hangs when it is closed or opened again"

// Run checks a transport against every rule, each in a subtest named after the rule.
// Nodes listen on 127.0.0.1. Subtests run in parallel, and those that only wait for the
// transport's own deadline all start at once.
//
// The rules that Raft relies on fail the test, and so do those about TLS. Advice that the
// transport does not follow is reported as a skipped subtest, which go test -v shows;
// [RunWith] can enforce it. If Open or Close hangs, the test fails once and skips the
// other rules. A rule that the kit cannot check with this transport is skipped too.
//
// The transport runs in child processes, which are this test binary re-executed with
// -test.run for one subtest. A transport that panics or deadlocks therefore fails only
// that rule, and the others are still checked. Any code before Run also runs in each
// child. With -cover, and on Windows, everything runs in one process.
func Run(t *testing.T, open rafttransport.Opener) {
	t.Helper()
	RunWith(t, open, Options{})
}

// RuleLimitEnv sets the time limit for one rule, such as 10s; the default is 30s. On an
// idle machine no rule takes more than a few seconds. Rules that wait for the transport's
// own deadline always get at least a minute, and the generated ones 90s.
const RuleLimitEnv = "KEYVAL_RULE_LIMIT"

const usualLimit = 30 * time.Second

// RunAt is Run for a transport whose addresses are not HOST:PORT. For each node, bind
// generates an address that no other has, as [rafttransport.Config.Bind] takes it. It is
// called from several goroutines at once.
func RunAt(t *testing.T, bind func() string, open rafttransport.Opener) {
	t.Helper()
	RunWith(t, open, Options{Bind: bind})
}

// Options are the settings of [RunWith]. The zero value is what [Run] uses.
type Options struct {
	// Strict fails the test for advice too. Use it for a transport written for keyval.
	Strict bool

	// Bind generates addresses, as in [RunAt]. Nil means ports on 127.0.0.1.
	Bind func() string
}

// RunWith is Run with options.
func RunWith(t *testing.T, open rafttransport.Opener, o Options) {
	t.Helper()
	limit := kit.RuleLimit(t, RuleLimitEnv, usualLimit)
	s := subject{bind: o.Bind, open: open}
	if s.bind == nil {
		s.bind = new(ports).next
	}
	stopped := false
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
				return // this child is for another call or test
			}
			if stopped {
				t.Skip(unchecked)
			}
			checked := make(chan error, 1)
			check := func() {
				checked <- processes.check(kit.LaunchTest(t.Name()), order{Rule: r.Name, Limit: r.limit(limit)})
			}
			if r.waits {
				go check()
			}
			if r.Name != reopenRule { // the others wait for its result
				t.Parallel()
			}
			if !r.waits {
				check()
			}
			switch err := <-checked; {
			case err == nil || errors.Is(err, errLacks):
			case isUnchecked(err):
				t.Skipf("not checked: %v", err)
			case r.stops(err):
				stopped = true
				t.Errorf("the remaining rules cannot be checked: %s: %v", r.Description, err)
			case r.RequiredByRaft() || r.secures || o.Strict:
				t.Error(r.broken(err))
			default:
				t.Skipf("advice, which Raft does not rely on: %s: %v", r.Description, err)
			}
		})
	}
}

// A Contestant is a transport for [Survey].
type Contestant struct {
	Name string
	Open rafttransport.Opener

	// Module is the transport's module, such as github.com/hashicorp/raft. A scorecard
	// shows its version. It may be empty.
	Module string

	// Bind generates addresses, as for [RunAt]. Nil means ports of 127.0.0.1.
	Bind func() string
}

// Verdict is the result of checking one rule.
type Verdict struct {
	Rule Rule

	// Lacks is true if the rule is about something that the transport does not have,
	// such as pipelines.
	Lacks bool

	// Broken says what is wrong, in one line. It is empty if the rule is kept.
	Broken string

	// Unchecked is true if the survey stopped before this rule, or the kit cannot check it with
	// this transport. Broken then says why.
	Unchecked bool
}

// Survey checks a transport against every rule outside a test, and returns the verdicts
// in the order of [Rules]. Each rule may take up to limit. If told is not nil, it
// receives each verdict as soon as it is known, one at a time. If Open or Close hangs, the
// rules after the first are not checked.
//
// The transport runs in child processes, which re-execute this program with the same
// arguments. Each child must reach the call for the contestant of the same name, and does
// not return from it.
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
	const together = 6 // a hung check uses no CPU
	slots := make(chan struct{}, together)
	stopped := false
	for i, r := range Rules() {
		if stopped {
			verdicts[i] = Verdict{Rule: r, Broken: unchecked, Unchecked: true}
			continue
		}
		all.Go(func() {
			if !r.waits {
				slots <- struct{}{}
				defer func() { <-slots }()
			}
			err := processes.check(kit.Launch{ID: c.Name, Args: os.Args[1:]}, order{Rule: r.Name, Limit: r.limit(limit)})
			if r.stops(err) {
				stopped = true
			}
			v := judged(r, err)
			telling.Lock()
			defer telling.Unlock()
			verdicts[i] = v
			if told != nil {
				told(v)
			}
		})
		if r.Name == reopenRule {
			all.Wait()
		}
	}
	all.Wait()
	return verdicts, processes.close()
}

func judged(r Rule, err error) Verdict {
	v := Verdict{Rule: r, Lacks: errors.Is(err, errLacks), Unchecked: isUnchecked(err)}
	if err != nil && !v.Lacks {
		v.Broken = strings.TrimSuffix(kit.FirstLine(err.Error()), " (-want +got):")
	}
	return v
}
