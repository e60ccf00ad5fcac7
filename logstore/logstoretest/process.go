package logstoretest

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

	"github.com/forkbikash/keyval/logstore"
)

// crashPatience is the default time limit for one call to a store. It is generous because
// both processes may be suspended together for a while.
const crashPatience = 5 * time.Minute

// childGrace is the extra time a child gets after it should have exited by itself.
const childGrace = 10 * time.Second

// launch describes how to start a child so that it reaches the kit call that spawned it.
type launch struct {
	id   string // which call
	args []string
}

// launchTest starts a test binary again, for one test.
func launchTest(test string) launch {
	return launch{test, []string{"-test.run=" + crashPattern(test), "-test.count=1"}}
}

// crashProcess is a child, seen from its parent.
type crashProcess struct {
	cmd    *exec.Cmd
	output *crashOutput
	orders *os.File
	news   *os.File
	enc    *json.Encoder
	dec    *json.Decoder
}

var (
	// errCrashDeath indicates that a child exited before it finished its order.
	errCrashDeath = errors.New("the process ended")

	// errCrashHang indicates that the child's store did not respond.
	errCrashHang = errors.New("it hangs")
)

func startCrashProcess(l launch) (*crashProcess, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	theirIn, orders, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	news, theirOut, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	p := &crashProcess{output: &crashOutput{}, orders: orders, news: news}
	p.enc, p.dec = json.NewEncoder(orders), json.NewDecoder(news)
	p.cmd = exec.Command(self, l.args...)
	p.cmd.Env = append(os.Environ(), crashChildEnv+"="+l.id,
		// Else a process with the race detector takes a second to end.
		"GORACE="+os.Getenv("GORACE")+" atexit_sleep_ms=0")
	p.cmd.ExtraFiles = []*os.File{theirIn, theirOut}
	p.cmd.Stdout, p.cmd.Stderr = p.output, p.output
	err = p.cmd.Start()
	err = errors.Join(err, theirIn.Close(), theirOut.Close())
	if err != nil {
		return nil, errors.Join(err, orders.Close(), news.Close())
	}
	return p, nil
}

// crashPattern is the pattern that matches one test or subtest and no other.
func crashPattern(test string) string {
	parts := strings.Split(test, "/")
	for i, part := range parts {
		parts[i] = "^" + regexp.QuoteMeta(part) + "$"
	}
	return strings.Join(parts, "/")
}

// receive returns the next report, allowing the store limit per call. An error describes how
// the child ended.
func (p *crashProcess) receive(limit time.Duration) (crashReport, error) {
	var n crashReport
	if err := p.news.SetReadDeadline(time.Now().Add(maxTurns*limit + childGrace)); err != nil {
		return n, err
	}
	err := p.dec.Decode(&n)
	if err == nil {
		return n, nil
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return n, fmt.Errorf("%w: %w", errCrashHang, p.end(true))
	}
	err = p.end(false)
	var exit *exec.ExitError
	switch {
	case err == nil:
		return n, errors.New("the process ended as if all was well")
	case errors.As(err, &exit) && exit.ExitCode() == hangCode:
		return n, fmt.Errorf("%w: %w", errCrashHang, err)
	}
	return n, fmt.Errorf("%w: %w", errCrashDeath, err)
}

// end waits for the child to exit, killing it first if kill is set. An error includes its
// output, first summarized in one line and then in full.
func (p *crashProcess) end(kill bool) error {
	if kill {
		_ = p.cmd.Process.Kill() // it may have ended
	}
	err := errors.Join(p.orders.Close(), p.cmd.Wait(), p.news.Close())
	if err == nil {
		return nil
	}
	said := p.output.String()
	return fmt.Errorf("%s (%w)\n%s", endedBy(said), err, said)
}

// crashOutput keeps the start of a child's output, which is where the cause of a crash
// appears.
type crashOutput struct {
	mu   sync.Mutex
	text []byte
}

const crashOutputKept = 16 << 10

func (o *crashOutput) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	remaining := max(0, crashOutputKept-len(o.text))
	o.text = append(o.text, p[:min(remaining, len(p))]...)
	return len(p), nil
}

func (o *crashOutput) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return string(o.text)
}

// childPool is a pool of child processes that each check one rule at a time. A child is
// not reused after a failure, because leftover state could break the next rule.
type childPool struct {
	mu   sync.Mutex
	idle []*crashProcess
}

// check checks the rule that o names in a child, starting one with l if none is idle.
// Where child processes are unavailable, it checks in-process using open.
func (c *childPool) check(l launch, open logstore.Opener, o crashOrder) error {
	if runtime.GOOS == "windows" || testing.CoverMode() != "" {
		return checkOrdered(open, o)
	}
	p := c.take()
	if p == nil {
		var err error
		if p, err = startCrashProcess(l); err != nil {
			return err
		}
	}
	_ = p.enc.Encode(o) // fails if the child has died; receive reports the cause
	news, err := p.receive(o.Limit)
	if err != nil {
		return err
	}
	_ = p.enc.Encode(crashAnswer{})
	if race := p.output.String(); strings.Contains(race, "WARNING: DATA RACE") {
		_ = p.end(false) // its error would repeat the race report
		return errors.New(race)
	}
	if news.Err != "" {
		_ = p.end(true) // kill it, whatever it is doing
		return errors.New(news.Err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle = append(c.idle, p)
	return nil
}

func (c *childPool) take() *crashProcess {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.idle) == 0 {
		return nil
	}
	p := c.idle[len(c.idle)-1]
	c.idle = c.idle[:len(c.idle)-1]
	return p
}

func (c *childPool) close() (err error) {
	for p := c.take(); p != nil; p = c.take() {
		err = errors.Join(err, p.end(false))
	}
	return err
}

// checkOrdered checks the rule that o names.
func checkOrdered(open logstore.Opener, o crashOrder) error {
	rules := Rules()
	i := slices.IndexFunc(rules, func(r Rule) bool { return r.Name == o.Rule })
	if i < 0 {
		return fmt.Errorf("there is no rule %s", o.Rule)
	}
	return rules[i].checkWithin(open, o.Dir, o.Volatile, o.Limit/4)
}
