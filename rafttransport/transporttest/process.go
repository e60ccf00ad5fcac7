package transporttest

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/internal/kit"
)

// childEnv names the kit call that this child process serves.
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
	Hangs bool // Wrong is errHangs

	Unchecked uncheckedError
}

// reportedHangError is an errHangs that a child reported, with the child's text.
type reportedHangError string

func (e reportedHangError) Error() string { return string(e) }
func (reportedHangError) Unwrap() error   { return errHangs }

// subject is the transport that is checked.
type subject struct {
	bind func() string
	open rafttransport.Opener
}

// serve executes orders and then exits. No other part of the program may run in a child.
func (s subject) serve() {
	orders, verdicts := kit.Parent()
	for {
		var o order
		if err := orders.Decode(&o); err != nil {
			os.Exit(0) //nolint:revive // the parent is done, or gone
		}
		var v verdict
		if err := s.check(o); errors.Is(err, errLacks) {
			v.Lacks = true
		} else if err != nil && !errors.As(err, &v.Unchecked) {
			v.Wrong, v.Hangs = err.Error(), errors.Is(err, errHangs)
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
		return fmt.Errorf("unknown rule %s", o.Rule)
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

// children is a pool of child processes that each check one rule at a time.
type children struct {
	subject
	idle kit.Pool[child]

	mu   sync.Mutex
	temp string // the children's temporary directory, created on demand
}

// enoughAddresses returns more than the rule needs, unless some are in use.
func enoughAddresses(rule string) int {
	if strings.HasPrefix(rule, "random") {
		return 80
	}
	return 16
}

// check checks the rule that o names, in a child if possible.
func (c *children) check(l kit.Launch, o order) error {
	if !kit.CanUseChildren() {
		return c.subject.check(o)
	}
	addresses := make(chan []string, 1)
	go func() { // a counter-based bind would repeat itself in each child
		all := make([]string, enoughAddresses(o.Rule))
		for i := range all {
			all[i] = c.bind()
		}
		addresses <- all
	}()
	select {
	case o.Addresses = <-addresses:
	case <-time.After(max(o.Limit, usualLimit)):
		return fmt.Errorf("%w: the bind function does not return", errHangs)
	}
	p := c.idle.Take()
	if p == nil {
		return c.checkAnew(l, o)
	}
	err := c.ask(p, o)
	if errors.Is(err, errDied) {
		// Leftovers from an earlier rule may have ended the process.
		if again := c.checkAnew(l, o); violates(again) {
			return again
		}
		return fmt.Errorf("leftover work from %s: %w", strings.Join(p.passed, ", "), err)
	}
	return err
}

// checkAnew checks the rule that o names in a new child.
func (c *children) checkAnew(l kit.Launch, o order) error {
	temp, err := c.directory()
	if err != nil {
		return err
	}
	p, err := kit.Start(childEnv, l, "TMPDIR="+temp)
	if err != nil {
		return err
	}
	return c.ask(&child{Child: p}, o)
}

// ask checks the rule that o names in p.
func (c *children) ask(p *child, o order) error {
	v, err := p.execute(o)
	if err != nil {
		return err
	}
	if p.Raced() {
		races := p.Output()
		p.kill()
		return errors.New("a data race" + kit.InFunction(races) + "\n" + races)
	}
	if v.Wrong != "" {
		p.kill()
		if v.Hangs {
			return reportedHangError(v.Wrong)
		}
		return errors.New(v.Wrong)
	}
	p.passed = append(p.passed, o.Rule)
	c.idle.Put(p)
	if v.Unchecked != "" {
		return v.Unchecked
	}
	if v.Lacks {
		return errLacks
	}
	return nil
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
	for p := c.idle.Take(); p != nil; p = c.idle.Take() {
		p.kill()
	}
	if c.temp == "" {
		return nil
	}
	return os.RemoveAll(c.temp)
}

// child is a process that checks rules, seen from its parent.
type child struct {
	*kit.Child
	passed []string // the rules that have passed in it
}

// errDied indicates that a child exited before it reported a verdict.
var errDied = errors.New("the process exited")

func (c *child) execute(o order) (v verdict, err error) {
	_ = c.Send(o) // fails if the child has exited, which Receive reports
	// The limit applies once to the check and once to closing what it opened.
	err = c.Receive(&v, 2*o.Limit)
	if err == nil {
		return v, nil
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.kill()
		return v, fmt.Errorf("the process hangs: no response within %v", o.Limit)
	}
	status := c.Wait()
	output := c.Output()
	return v, fmt.Errorf("%w: %s\n%v\n%s", errDied, kit.ExitReason(output), status, output)
}

// kill kills the child. Its exit status says nothing about the transport.
func (c *child) kill() { _ = c.Kill() }
