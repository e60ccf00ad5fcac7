package transporttest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/rafttransport"
)

// childEnv names the kit call that this child process serves. The child reads orders from
// descriptor 3 and writes verdicts to descriptor 4.
const childEnv = "KEYVAL_TRANSPORT_CHILD"

// order tells a child which rule to check.
type order struct {
	Rule      string
	Limit     time.Duration
	Addresses []string // for its nodes
}

// verdict is a child's reply to an order.
type verdict struct {
	Wrong string
	Lacks bool // what the rule is about
}

// launch describes how to start a child so that it reaches the kit call that spawned it.
type launch struct {
	id   string   // for childEnv
	args []string // of the command line
}

// subject is the transport that is checked.
type subject struct {
	bind func() string
	open rafttransport.Opener
}

// serve executes orders and then exits. No other part of the program may run in a child.
func (s subject) serve() {
	orders, verdicts := json.NewDecoder(os.NewFile(3, "orders")), json.NewEncoder(os.NewFile(4, "verdicts"))
	for {
		var o order
		if err := orders.Decode(&o); err != nil {
			os.Exit(0) //nolint:revive // the parent is done, or gone
		}
		var v verdict
		if err := s.check(o); errors.Is(err, errLacks) {
			v.Lacks = true
		} else if err != nil {
			v.Wrong = err.Error()
		}
		if err := verdicts.Encode(v); err != nil {
			os.Exit(1) //nolint:revive // the parent is gone
		}
	}
}

// check checks a rule in this process.
func (s subject) check(o order) error {
	rules := Rules()
	i := slices.IndexFunc(rules, func(r Rule) bool { return r.Name == o.Rule })
	if i < 0 {
		return fmt.Errorf("there is no rule %s", o.Rule)
	}
	var mu sync.Mutex
	bind := func() string {
		mu.Lock()
		defer mu.Unlock()
		if len(o.Addresses) == 0 {
			return s.bind()
		}
		next := o.Addresses[0]
		o.Addresses = o.Addresses[1:]
		return next
	}
	return rules[i].within(o.Limit, bind, s.open)
}

// children is a pool of child processes that each check one rule at a time. A child is
// not reused after a failure, because leftover state could break the next rule.
type children struct {
	subject
	mu   sync.Mutex
	idle []*child
	temp string // the children's temporary directory, created on demand
}

// enoughAddresses is more than any rule needs, unless some are in use.
const enoughAddresses = 10

// canUseChildren reports whether child processes can be used. Coverage is counted only in this
// process.
func canUseChildren() bool { return runtime.GOOS != "windows" && testing.CoverMode() == "" }

// check checks the rule that o names, in a child if possible.
func (c *children) check(l launch, o order) error {
	if !canUseChildren() {
		return c.subject.check(o)
	}
	for range enoughAddresses { // a counter-based bind would repeat itself in each child
		o.Addresses = append(o.Addresses, c.bind())
	}
	p := c.take()
	if p == nil {
		return c.checkAnew(l, o)
	}
	err := c.ask(p, o)
	if errors.Is(err, errDied) {
		// Leftovers from an earlier rule may have ended the process.
		if again := c.checkAnew(l, o); again != nil && !errors.Is(again, errLacks) {
			return again
		}
		return fmt.Errorf("what was left behind after %s: %w", strings.Join(p.kept, ", "), err)
	}
	return err
}

// checkAnew checks the rule that o names in a new child.
func (c *children) checkAnew(l launch, o order) error {
	temp, err := c.directory()
	if err != nil {
		return err
	}
	p, err := startChild(l, "TMPDIR="+temp)
	if err != nil {
		return err
	}
	return c.ask(p, o)
}

// ask checks the rule that o names in p.
func (c *children) ask(p *child, o order) error {
	v, err := p.execute(o)
	if err != nil {
		return err
	}
	if races := p.output.String(); strings.Contains(races, "WARNING: DATA RACE") {
		p.kill()
		return errors.New("a data race" + inside(races) + "\n" + races)
	}
	if v.Wrong != "" {
		p.kill()
		return errors.New(v.Wrong)
	}
	p.kept = append(p.kept, o.Rule)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle = append(c.idle, p)
	if v.Lacks {
		return errLacks
	}
	return nil
}

func (c *children) take() *child {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.idle) == 0 {
		return nil
	}
	p := c.idle[len(c.idle)-1]
	c.idle = c.idle[:len(c.idle)-1]
	return p
}

// directory returns the temporary directory for children, which exit before they can
// clean up. Its name is short enough for a Unix socket path.
func (c *children) directory() (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var err error
	if c.temp == "" {
		c.temp, err = os.MkdirTemp("", "raft")
	}
	return c.temp, err
}

// close kills the idle children. None may be in use.
func (c *children) close() error {
	for p := c.take(); p != nil; p = c.take() {
		p.kill()
	}
	if c.temp == "" {
		return nil
	}
	return os.RemoveAll(c.temp)
}

// child is a process that checks rules, seen from its parent.
type child struct {
	cmd      *exec.Cmd
	output   *transcript
	orders   *os.File
	verdicts *os.File
	kept     []string // the rules that were kept in it
}

func startChild(l launch, env ...string) (*child, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	theirOrders, orders, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	verdicts, theirVerdicts, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, theirOrders.Close(), orders.Close())
	}
	p := &child{output: &transcript{}, orders: orders, verdicts: verdicts}
	p.cmd = exec.Command(self, l.args...)
	p.cmd.Env = append(append(os.Environ(), childEnv+"="+l.id), env...)
	// Else a process with the race detector takes a second to end.
	p.cmd.Env = append(p.cmd.Env, "GORACE="+os.Getenv("GORACE")+" atexit_sleep_ms=0")
	p.cmd.ExtraFiles = []*os.File{theirOrders, theirVerdicts}
	p.cmd.Stdout, p.cmd.Stderr = p.output, p.output
	if err := errors.Join(p.cmd.Start(), theirOrders.Close(), theirVerdicts.Close()); err != nil {
		return nil, errors.Join(err, orders.Close(), verdicts.Close())
	}
	return p, nil
}

// errDied indicates that a child exited before it reported a verdict.
var errDied = errors.New("it ended the process")

// grace is the extra time a child gets after it should have reported a hang.
const grace = 10 * time.Second

func (p *child) execute(o order) (v verdict, err error) {
	_ = json.NewEncoder(p.orders).Encode(o) // fails when the child has ended, which shows below
	const endings = 2                       // of the check, and of closing what it opened
	if err := p.verdicts.SetReadDeadline(time.Now().Add(endings*o.Limit + grace)); err != nil {
		return v, err
	}
	err = json.NewDecoder(p.verdicts).Decode(&v)
	if err == nil {
		return v, nil
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		p.kill()
		return v, fmt.Errorf("it hangs: the whole process did not answer within %v", o.Limit)
	}
	ended := p.wait()
	said := p.output.String()
	return v, fmt.Errorf("%w: %s\n%v\n%s", errDied, exitReason(said), ended, said)
}

func (p *child) kill() {
	_ = p.cmd.Process.Kill() // it may have ended
	_ = p.wait()             // killed
}

func (p *child) wait() error {
	return errors.Join(p.orders.Close(), p.cmd.Wait(), p.verdicts.Close())
}

// transcript keeps the start of a child's output, which is where the cause of a crash
// appears.
type transcript struct {
	mu   sync.Mutex
	text []byte
}

const longestTranscript = 16 << 10

// Write implements io.Writer.
func (t *transcript) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text = append(t.text, p[:min(len(p), longestTranscript-len(t.text))]...)
	return len(p), nil
}

func (t *transcript) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.text)
}

// onlyTest is the flag by which a test binary runs one test or subtest and no other.
func onlyTest(name string) string {
	parts := strings.Split(name, "/")
	for i, part := range parts {
		parts[i] = "^" + regexp.QuoteMeta(part) + "$"
	}
	return "-test.run=" + strings.Join(parts, "/")
}
