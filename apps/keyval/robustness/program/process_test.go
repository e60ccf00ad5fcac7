package program_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/client"
)

const (
	patience     = harness.Patience
	pollInterval = 20 * time.Millisecond
)

var await = harness.Await

// A process is one run of a program.
type process struct{ *harness.Process }

// launch starts the binary in dir with no other environment than env, and does not wait for it.
func launch(t *testing.T, dir string, env []string, args ...string) *process {
	t.Helper()
	return startProcess(t, newCommand(binary, dir, env, args...))
}

// launchAs is like launch, for any program and with the attributes of [unprivileged].
func launchAs(t *testing.T, user *syscall.SysProcAttr, program, dir string, env []string, args ...string) *process {
	t.Helper()
	cmd := newCommand(program, dir, env, args...)
	cmd.SysProcAttr = user
	return startProcess(t, cmd)
}

func newCommand(program, dir string, env []string, args ...string) *exec.Cmd {
	cmd := harness.Command(program, args...)
	cmd.Dir, cmd.Env = dir, append(exported(env), env...)
	return cmd
}

// exported returns the variable that keyval login has told the user of env to export, if any.
func exported(env []string) []string {
	for _, variable := range env {
		home, ok := strings.CutPrefix(variable, "HOME=")
		if !ok {
			continue
		}
		for _, config := range []string{".config", "Library/Application Support"} {
			if l, err := client.ReadLogin(filepath.Join(home, config, "keyval", "login.json")); err == nil {
				return []string{"KEYVAL_ENDPOINTS=" + strings.Join(l.Endpoints, ",")}
			}
		}
	}
	return env[:0:0] // nil inherits the environment
}

func startProcess(t *testing.T, cmd *exec.Cmd) *process {
	t.Helper()
	p, err := harness.Launch(t, "", cmd)
	if err != nil {
		t.Fatal(err)
	}
	return &process{p}
}

// awaitServing waits until the process reports that it is serving.
func (p *process) awaitServing(t *testing.T) error {
	return harness.Poll(t, "the node to serve", func() error {
		if strings.Contains(p.Stdout.String(), " serves http") {
			return nil
		}
		return p.Says("ready to serve client requests")
	})
}

// result waits until the process exits.
func (p *process) result(t *testing.T) result {
	t.Helper()
	code := p.Code(t)
	return result{code, p.Stdout.String(), p.Stderr.String()}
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
	return launch(t, dir, []string{"HOME=" + dir}, args...).result(t)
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
