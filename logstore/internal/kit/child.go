// Package kit holds what the conformance kits for log stores and transports share: the
// child processes that isolate the code under test, and helpers for reports.
//
// The modules logstore and rafttransport do not depend on each other, so each has this
// package. Edit it in logstore and copy it to rafttransport; a test there compares the two.
package kit

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
)

// Launch describes how to re-execute this program so that the child reaches the kit call
// that started it.
type Launch struct {
	ID   string   // identifies the call
	Args []string // the command line
}

// LaunchTest returns the Launch that runs one test or subtest and no other.
func LaunchTest(name string) Launch {
	parts := strings.Split(name, "/")
	for i, part := range parts {
		parts[i] = "^" + regexp.QuoteMeta(part) + "$"
	}
	return Launch{ID: name, Args: []string{"-test.run=" + strings.Join(parts, "/"), "-test.count=1"}}
}

// CanUseChildren reports whether rules can be checked in child processes. Windows cannot
// pass them the pipes, and coverage is counted only in this process.
func CanUseChildren() bool { return runtime.GOOS != "windows" && testing.CoverMode() == "" }

// Child is a child process, seen from its parent. The two exchange JSON values over the
// child's descriptors 3 and 4.
type Child struct {
	cmd      *exec.Cmd
	output   output
	to, from *os.File
	enc      *json.Encoder
	dec      *json.Decoder
}

// Start starts a child with the variable idEnv set to l.ID, and with env added to its
// environment.
func Start(idEnv string, l Launch, env ...string) (*Child, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	childIn, to, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	from, childOut, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, childIn.Close(), to.Close())
	}
	c := &Child{cmd: exec.Command(self, l.Args...), to: to, from: from, enc: json.NewEncoder(to), dec: json.NewDecoder(from)}
	c.cmd.Env = append(append(os.Environ(), env...), idEnv+"="+l.ID,
		// By default, the race detector delays the exit by a second.
		"GORACE="+os.Getenv("GORACE")+" atexit_sleep_ms=0")
	c.cmd.ExtraFiles = []*os.File{childIn, childOut}
	c.cmd.Stdout, c.cmd.Stderr = &c.output, &c.output
	c.cmd.WaitDelay = time.Second // a process that the child started may keep its output open
	if err := errors.Join(c.cmd.Start(), childIn.Close(), childOut.Close()); err != nil {
		return nil, errors.Join(err, to.Close(), from.Close())
	}
	return c, nil
}

// Parent returns a child's connection to the process that started it.
func Parent() (*json.Decoder, *json.Encoder) {
	return json.NewDecoder(os.NewFile(3, "from parent")), json.NewEncoder(os.NewFile(4, "to parent"))
}

// Send sends v to the child. It fails if the child has exited.
func (c *Child) Send(v any) error { return c.enc.Encode(v) }

// grace is the extra time a child gets after it should have reported a hang itself.
const grace = 10 * time.Second

// Receive reads the child's next message into v. It returns [os.ErrDeadlineExceeded] if
// there is none within limit and a grace period, and another error if the child has
// exited. After an error, call Kill or Wait.
func (c *Child) Receive(v any, limit time.Duration) error {
	if err := c.from.SetReadDeadline(time.Now().Add(limit + grace)); err != nil {
		return err
	}
	return c.dec.Decode(v)
}

// exitLimit is the time that a child gets to exit.
const exitLimit = time.Minute

// Wait tells the child that no more messages follow, and waits for it to exit. It kills a
// child that takes too long.
func (c *Child) Wait() error {
	defer time.AfterFunc(exitLimit, func() { _ = c.cmd.Process.Kill() }).Stop()
	closed, exited := c.to.Close(), c.cmd.Wait()
	if errors.Is(exited, exec.ErrWaitDelay) {
		exited = nil
	}
	return errors.Join(closed, exited, c.from.Close())
}

// Kill kills the child and returns the result of Wait.
func (c *Child) Kill() error {
	_ = c.cmd.Process.Kill() // it may have exited already
	return c.Wait()
}

// Output returns the start of what the child has printed, which is where the cause of a
// crash appears.
func (c *Child) Output() string {
	c.output.mu.Lock()
	defer c.output.mu.Unlock()
	return string(c.output.text)
}

// Raced reports whether the race detector has found a data race in the child.
func (c *Child) Raced() bool { return strings.Contains(c.Output(), "WARNING: DATA RACE") }

const maxOutput = 16 << 10

// output keeps the first maxOutput bytes written to it.
type output struct {
	mu   sync.Mutex
	text []byte
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.text = append(o.text, p[:min(len(p), maxOutput-len(o.text))]...)
	return len(p), nil
}

// Pool holds idle children. A child that has failed a rule must not be put back, because
// leftover state could break the next rule. The zero value is an empty pool, which is safe
// for concurrent use.
type Pool[C any] struct {
	mu   sync.Mutex
	idle []*C
}

// Put adds an idle child.
func (p *Pool[C]) Put(c *C) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, c)
}

// Take removes and returns an idle child, or nil if there is none.
func (p *Pool[C]) Take() *C {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 {
		return nil
	}
	c := p.idle[len(p.idle)-1]
	p.idle = p.idle[:len(p.idle)-1]
	return c
}

// RuleLimit returns the time limit that the environment variable env sets, or fallback.
func RuleLimit(t *testing.T, env string, fallback time.Duration) time.Duration {
	t.Helper()
	text := os.Getenv(env)
	if text == "" {
		return fallback
	}
	limit, err := time.ParseDuration(text)
	if err != nil || limit <= 0 {
		t.Fatalf("%s: got %q, want a duration such as 30s", env, text)
	}
	return limit
}
