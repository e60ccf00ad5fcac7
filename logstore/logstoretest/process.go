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

// crashPatience is how long a store may take for one call, where nothing else is said.
// One that takes this long hangs: both processes may have been stopped for a while together.
const crashPatience = 5 * time.Minute

// childGrace is how much longer a child is waited for that should have ended itself.
const childGrace = 10 * time.Second

// launch says how a child comes to the call of the kit that started it.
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
	// errCrashDeath is that a child ended before it had done what it was told.
	errCrashDeath = errors.New("the process ended")

	// errCrashHang is that its store did not answer.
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

// hear returns the next news of a store that has limit for an answer. An error says how
// the child ended.
func (p *crashProcess) hear(limit time.Duration) (crashNews, error) {
	var n crashNews
	if err := p.news.SetReadDeadline(time.Now().Add(mostTurns*limit + childGrace)); err != nil {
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

// end waits for the child, killed or with nothing more to do. An error has what
// it said, in one line and then whole.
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

// crashOutput keeps the beginning of what a child says, where the reason stands.
type crashOutput struct {
	mu   sync.Mutex
	text []byte
}

const crashOutputKept = 16 << 10

func (o *crashOutput) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	room := max(0, crashOutputKept-len(o.text))
	o.text = append(o.text, p[:min(room, len(p))]...)
	return len(p), nil
}

func (o *crashOutput) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return string(o.text)
}

// childPool has children that check rules, one at a time each. A child in which a rule
// was broken is not used again: what is left of the store there might break the next.
type childPool struct {
	mu   sync.Mutex
	idle []*crashProcess
}

// check holds the store to the rule of o in a child, which l starts if none is idle. open
// is for where there can be none.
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
	_ = p.enc.Encode(o) // fails when the child has died, and hear knows how
	news, err := p.hear(o.Limit)
	if err != nil {
		return err
	}
	_ = p.enc.Encode(crashAnswer{})
	if race := p.output.String(); strings.Contains(race, "WARNING: DATA RACE") {
		_ = p.end(false) // it says the same again
		return errors.New(race)
	}
	if news.Err != "" {
		_ = p.end(true) // whatever it still does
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

// checkOrdered holds the store to the rule that o names.
func checkOrdered(open logstore.Opener, o crashOrder) error {
	rules := Rules()
	i := slices.IndexFunc(rules, func(r Rule) bool { return r.Name == o.Rule })
	if i < 0 {
		return fmt.Errorf("there is no rule %s", o.Rule)
	}
	return rules[i].checkWithin(open, o.Dir, o.Volatile, o.Limit/4)
}
