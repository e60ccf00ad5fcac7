package program_test

import (
	"bytes"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
	"github.com/forkbikash/keyval/robustness/internal/harness"
)

const (
	patience     = harness.Patience
	pollInterval = 20 * time.Millisecond
)

var await = harness.Await

// output collects what a process prints. It is safe for concurrent use.
type output struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.Write(b)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.String()
}

// lines returns the output as lines, without the final newline.
func (o *output) lines() []string {
	s := strings.TrimSuffix(o.String(), "\n")
	if s == "" {
		return nil
	}
	return strings.Split(s, "\n")
}

// A process is one run of the binary.
type process struct {
	cmd            *exec.Cmd
	stdout, stderr output
	exited         chan struct{} // closed once it has exited and its output is complete
}

// launch starts the binary in dir with env added to a clean environment, and
// does not wait for it.
func launch(dir string, env []string, args ...string) (*process, error) {
	return launchAs(dieWithParent(), dir, env, args...)
}

// launchAs is like launch, with process attributes.
func launchAs(attr *syscall.SysProcAttr, dir string, env []string, args ...string) (*process, error) {
	return launchProgram(binary, attr, dir, env, args...)
}

// launchProgram is launchAs for another binary.
func launchProgram(program string, attr *syscall.SysProcAttr, dir string, env []string, args ...string) (*process, error) {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = dir, env, attr
	if harness.Race && env != nil { // by default it sleeps for a second before the program exits
		cmd.Env = append(slices.Clip(env), "GORACE=atexit_sleep_ms=0")
	}
	return startProcess(cmd)
}

func startProcess(cmd *exec.Cmd) (*process, error) {
	p := &process{cmd: cmd, exited: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = &p.stdout, &p.stderr
	ended, err := fleet.Launch(cmd)
	if err != nil {
		return nil, err
	}
	go func() {
		<-ended //nolint:errcheck // the exit code is read from ProcessState
		close(p.exited)
	}()
	return p, nil
}

func (p *process) running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// ended returns nil while the process runs, and afterwards a final error that says how it exited.
func (p *process) ended() error {
	if p.running() {
		return nil
	}
	return harness.Final(fmt.Errorf("the process has ended: %v; it printed:\n%s", p.cmd.ProcessState, p.tail()))
}

// kill sends kill -9 and does not wait.
func (p *process) kill() { _ = p.cmd.Process.Kill() } // it may have exited already

// terminate sends SIGTERM and does not wait.
func (p *process) terminate(t *testing.T) {
	t.Helper()
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatalf("SIGTERM: %v", err)
	}
}

// code waits until the process exits and returns its exit code.
func (p *process) code(t *testing.T) int {
	t.Helper()
	select {
	case <-p.exited:
	case <-time.After(patience):
		t.Fatalf("waited %v for the process to end; it printed:\n%s", patience, p.tail())
	}
	return p.cmd.ProcessState.ExitCode()
}

// checkRaces fails the test if the race detector reported a race. A killed process has no exit code
// that would show it.
func (p *process) checkRaces(t *testing.T) {
	t.Helper()
	if _, report, found := strings.Cut(p.stderr.String(), "WARNING: DATA RACE"); found {
		t.Errorf("a data race:%s", report)
	}
}

// awaitServing waits until the process reports that it is serving.
func (p *process) awaitServing() error {
	deadline := time.After(patience)
	for !strings.Contains(p.stdout.String(), " serves http") && !strings.Contains(p.stderr.String(), "ready to serve client requests") {
		select {
		case <-p.exited:
			return p.ended()
		case <-deadline:
			return fmt.Errorf("the process does not serve after %v; it printed:\n%s", patience, p.tail())
		case <-time.After(pollInterval):
		}
	}
	return nil
}

// tail returns the shortened end of the process's output.
func (p *process) tail() string {
	return strings.Join(shortened(append(p.stdout.lines(), p.stderr.lines()...)), "\n")
}

// shortened returns the last lines of a log. It keeps only the newest of each INFO message, and
// truncates very long lines.
func shortened(lines []string) []string {
	const mostLines, mostBytes = 15, 200
	seen := make(map[string]bool)
	var short []string
	for _, line := range slices.Backward(lines) {
		if _, event, found := strings.Cut(line, "level=INFO msg="); found {
			message, _, _ := strings.Cut(strings.TrimPrefix(event, `"`), `"`)
			if seen[message] {
				continue
			}
			seen[message] = true
		}
		if len(line) > mostBytes {
			line = line[:mostBytes] + "..."
		}
		if short = append(short, line); len(short) == mostLines {
			break
		}
	}
	slices.Reverse(short)
	return short
}

// A result is the exit code and output of a finished run.
type result struct {
	code           int
	stdout, stderr string
}

// run runs the binary to completion in a new directory.
func run(t *testing.T, args ...string) result {
	t.Helper()
	return runIn(t, t.TempDir(), args...)
}

func runIn(t *testing.T, dir string, args ...string) result {
	t.Helper()
	p, err := launch(dir, []string{"HOME=" + dir}, args...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.kill()
		<-p.exited
	})
	code := p.code(t)
	return result{code, p.stdout.String(), p.stderr.String()}
}

// expect checks the exit code, and that standard error is a single line that contains all the words.
func (r result) expect(t *testing.T, code int, words ...string) {
	t.Helper()
	if r.code != code {
		t.Errorf("exit code %d, want %d", r.code, code)
	}
	if strings.Count(r.stderr, "\n") != 1 || !strings.HasSuffix(r.stderr, "\n") {
		t.Errorf("standard error is not one line:\n%s", r.stderr)
	}
	for _, w := range words {
		if !strings.Contains(r.stderr, w) {
			t.Errorf("standard error does not name %q:\n%s", w, r.stderr)
		}
	}
	if strings.Contains(r.stdout, " serves ") {
		t.Errorf("it served nevertheless: %s", r.stdout)
	}
}

// errorsOnly keeps Raft's own events out of what is checked.
const errorsOnly = "-log-level=error"
