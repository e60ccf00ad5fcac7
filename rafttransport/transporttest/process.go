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

// childEnv names the call of the kit that this process is a child of. Orders come on
// descriptor 3 and verdicts go to descriptor 4.
const childEnv = "KEYVAL_TRANSPORT_CHILD"

// order is what a child is told to check.
type order struct {
	Rule      string
	Limit     time.Duration
	Addresses []string // for its nodes
}

// verdict is what it tells.
type verdict struct {
	Wrong string
	Lacks bool // what the rule is about
}

// launch says how a child comes to the call of the kit that started it.
type launch struct {
	id   string   // for childEnv
	args []string // of the command line
}

// subject is the transport that is checked.
type subject struct {
	bind func() string
	open rafttransport.Opener
}

// serve checks what it is told to and ends the process. Nothing else of the program may
// run in a child.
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
			os.Exit(1) //nolint:revive // there is nobody left to tell
		}
	}
}

// check is in this process.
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

// children check rules, each one at a time. A child in which a rule was broken is not
// used again: what is left of the transport there might break the next.
type children struct {
	subject
	mu   sync.Mutex
	idle []*child
	temp string // where children have temporary files, once there is one
}

// enoughAddresses is more than a rule needs, unless some cannot be listened at.
const enoughAddresses = 10

// apart reports whether there can be children. Coverage is counted in this process alone.
func apart() bool { return runtime.GOOS != "windows" && testing.CoverMode() == "" }

// check holds the transport to the rule of o, in a child if there can be one.
func (c *children) check(l launch, o order) error {
	if !apart() {
		return c.subject.check(o)
	}
	for range enoughAddresses { // children that count would all count alike
		o.Addresses = append(o.Addresses, c.bind())
	}
	p := c.take()
	if p == nil {
		return c.checkAnew(l, o)
	}
	err := c.ask(p, o)
	if errors.Is(err, errDied) {
		// It may be what an earlier rule left behind that ended the process.
		if again := c.checkAnew(l, o); again != nil && !errors.Is(again, errLacks) {
			return again
		}
		return fmt.Errorf("what was left behind after %s: %w", strings.Join(p.kept, ", "), err)
	}
	return err
}

// checkAnew has a new child check the rule of o.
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

// ask has p check the rule of o.
func (c *children) ask(p *child, o order) error {
	v, err := p.hear(o)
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

// directory is for the temporary files of children, which end before they could remove
// any. Its name is short enough for a Unix socket.
func (c *children) directory() (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var err error
	if c.temp == "" {
		c.temp, err = os.MkdirTemp("", "raft")
	}
	return c.temp, err
}

// close ends those that are idle. None may be in use.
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

// errDied is that a child ended before it had said what it found.
var errDied = errors.New("it ended the process")

// grace is how much longer a child is waited for that should have said that it hangs.
const grace = 10 * time.Second

func (p *child) hear(o order) (v verdict, err error) {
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
	return v, fmt.Errorf("%w: %s\n%v\n%s", errDied, lastWords(said), ended, said)
}

func (p *child) kill() {
	_ = p.cmd.Process.Kill() // it may have ended
	_ = p.wait()             // killed
}

func (p *child) wait() error {
	return errors.Join(p.orders.Close(), p.cmd.Wait(), p.verdicts.Close())
}

// transcript keeps the beginning of what a child writes, where the reason stands.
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
