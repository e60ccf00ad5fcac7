package logstoretest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime/debug"
	"slices"
	"time"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/internal/kit"
)

// crashPatience is the default time limit for one call to a store. It is generous because
// both processes may be suspended together for a while.
const crashPatience = 5 * time.Minute

// crashProcess is a child that executes orders.
type crashProcess struct{ *kit.Child }

var (
	// errCrashDeath indicates that a child exited before it finished its order.
	errCrashDeath = errors.New("the process exited")

	// errCrashHang indicates that the child's store did not respond.
	errCrashHang = errors.New("the store hangs")
)

func startCrashProcess(l kit.Launch) (*crashProcess, error) {
	c, err := kit.Start(crashChildEnv, l)
	if err != nil {
		return nil, err
	}
	return &crashProcess{c}, nil
}

// receive returns the next report, allowing the store limit per call. An error describes how
// the child ended.
func (p *crashProcess) receive(limit time.Duration) (crashReport, error) {
	var report crashReport
	err := p.Receive(&report, maxTurns*limit)
	if err == nil {
		return report, nil
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return report, fmt.Errorf("%w: %w", errCrashHang, p.withOutput(p.Kill()))
	}
	err = p.end()
	var exit *exec.ExitError
	switch {
	case err == nil:
		return report, errors.New("the process exited unexpectedly with code 0")
	case errors.As(err, &exit) && exit.ExitCode() == hangCode:
		return report, fmt.Errorf("%w: %w", errCrashHang, err)
	}
	return report, fmt.Errorf("%w: %w", errCrashDeath, err)
}

// execute runs an order, and returns its report.
func (p *crashProcess) execute(o crashOrder) (crashReport, error) {
	_ = p.Send(o) // fails if the child has died; receive reports the cause
	for {
		if report, err := p.receive(o.Limit); err != nil || !report.Alive {
			return report, err
		}
	}
}

// end waits for the child to exit.
func (p *crashProcess) end() error { return p.withOutput(p.Wait()) }

// withOutput adds the child's output to an exit error, first summarized in one line and
// then in full.
func (p *crashProcess) withOutput(err error) error {
	if err == nil {
		return nil
	}
	output := p.Output()
	return fmt.Errorf("%s (%w)\n%s", kit.ExitReason(output), err, output)
}

// childPool is a pool of child processes that each check one rule at a time.
type childPool struct{ idle kit.Pool[crashProcess] }

// check checks the rule that o names in a child, starting one with l if none is idle.
// Where child processes are unavailable, it checks in-process using open.
func (c *childPool) check(l kit.Launch, open logstore.Opener, o crashOrder) error {
	if !kit.CanUseChildren() {
		return checkOrdered(open, o, func() {})
	}
	p := c.idle.Take()
	if p == nil {
		var err error
		if p, err = startCrashProcess(l); err != nil {
			return err
		}
	}
	report, err := p.execute(o)
	switch {
	case err != nil:
		return err
	case p.Raced():
		race := p.Output()
		_ = p.Wait() // its error would repeat the race report
		return errors.New(race)
	case report.Err != "":
		_ = p.Kill() // it may be stuck
		if report.Locked {
			return lockedError(report.Err)
		}
		return errors.New(report.Err)
	}
	c.idle.Put(p)
	return nil
}

func (c *childPool) close() (err error) {
	for p := c.idle.Take(); p != nil; p = c.idle.Take() {
		err = errors.Join(err, p.end())
	}
	return err
}

// checkOrdered checks the rule that o names. A long rule calls alive as it progresses.
func checkOrdered(open logstore.Opener, o crashOrder, alive func()) error {
	rules := Rules()
	i := slices.IndexFunc(rules, func(r Rule) bool { return r.Name == o.Rule })
	if i < 0 {
		return fmt.Errorf("unknown rule %s", o.Rule)
	}
	r := rules[i]
	if r.Large {
		defer debug.FreeOSMemory() // the child may be idle for long
	}
	if o.Batch > 0 {
		r.check = func(l *lab) error { return manyFiles(l, o.Batch) }
	}
	return r.checkIn(&lab{open: open, dir: o.Dir, volatile: o.Volatile, patience: o.Limit / 4, seed: o.Seed, shrinkTime: shrinkTime, alive: alive})
}
