package harness

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

// Env returns this process's environment with more variables, and without those that configure keyval,
// etcd or a proxy.
func Env(more ...string) []string {
	return append(slices.DeleteFunc(os.Environ(), func(v string) bool {
		name, _, _ := strings.Cut(v, "=")
		program, _, _ := strings.Cut(name, "_")
		return slices.Contains([]string{"KEYVAL", "ETCD", "ETCDCTL"}, program) || strings.HasSuffix(strings.ToLower(name), "_proxy")
	}), more...)
}

// Command returns a command for [Launch] that has [Env], and that on Linux dies with this process.
func Command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Env, cmd.SysProcAttr = Env(), dieWithParent()
	return cmd
}

// A Process is a [fleet.Process] whose output a test can inspect.
type Process struct {
	*fleet.Process
	Stdout, Stderr Output
}

// Launch starts a command, and kills it when the test ends. A data race in it fails the test. Unless
// log is empty, its output is also appended to that file, which belongs in a [Dir].
func Launch(t testing.TB, log string, cmd *exec.Cmd) (_ *Process, err error) {
	log = cmp.Or(log, os.DevNull)
	p := new(Process)
	cmd.Stdout, cmd.Stderr = &p.Stdout, &p.Stderr
	if Race { // by default it sleeps for a second before the program exits
		cmd.Env = append(cmd.Environ(), "GORACE=atexit_sleep_ms=0")
	}
	annotate(log, "$", cmd)
	if p.Process, err = fleet.StartCommand(log, cmd); err != nil {
		return nil, err
	}
	var annotating sync.WaitGroup
	annotating.Go(func() {
		<-p.Exited
		annotate(log, "ended:", cmd.ProcessState)
	})
	t.Cleanup(func() {
		p.Kill()
		annotating.Wait()
		// A killed process has no exit code that would show a race.
		if _, report, found := strings.Cut(p.Stderr.String(), "WARNING: DATA RACE"); found {
			t.Errorf("a data race:%s", report)
		}
	})
	return p, nil
}

// annotate appends a line to a log. Only a person reads it, so errors are ignored.
func annotate(log string, words ...any) {
	if file, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600); err == nil {
		_, _ = fmt.Fprintln(file, words...)
		_ = file.Close()
	}
}

// servers maps each process that must keep running to the name of its test.
var servers sync.Map

// Start launches a [Command] that must keep running. If it exits without a signal from the test or a
// call of MayExit, every [Await] of the test and its subtests gives up.
func Start(t testing.TB, log, program string, args ...string) *Process {
	t.Helper()
	p, err := Launch(t, log, Command(program, args...))
	must(t, err)
	servers.Store(p, t.Name())
	t.Cleanup(func() { servers.Delete(p) })
	return p
}

func unexpectedExit(t testing.TB) error {
	for key, test := range servers.Range {
		if p := key.(*Process); p.Failed() && strings.HasPrefix(t.Name()+"/", test.(string)+"/") {
			return p.Ended()
		}
	}
	return nil
}

// Ended returns nil while the process runs, and afterwards a [Final] error that says how it exited.
func (p *Process) Ended() error {
	if p.Running() {
		return nil
	}
	return Final(fmt.Errorf("%s has ended: %v; it printed:\n%s", filepath.Base(p.Cmd.Path), p.Cmd.ProcessState, p.Tail()))
}

// Signal sends a signal, and does not wait.
func (p *Process) Signal(t testing.TB, sig os.Signal) {
	t.Helper()
	p.MayExit()
	if err := p.Cmd.Process.Signal(sig); err != nil {
		t.Fatalf("%v: %v", sig, err)
	}
}

// Code waits until the process exits, and returns its exit code.
func (p *Process) Code(t testing.TB) int {
	t.Helper()
	select {
	case <-p.Exited:
	case <-time.After(Patience):
		t.Fatalf("waited %v for the process to end; it printed:\n%s", Patience, p.Tail())
	}
	return p.Cmd.ProcessState.ExitCode()
}

// Printed returns the standard output, followed by the standard error.
func (p *Process) Printed() string { return p.Stdout.String() + p.Stderr.String() }

// Says returns an error unless the process has printed text. The error is [Final] if it has exited.
func (p *Process) Says(text string) error {
	ended := p.Ended() // first, so that the output is complete
	switch {
	case strings.Contains(p.Printed(), text):
		return nil
	case ended != nil:
		return ended
	}
	return fmt.Errorf("it has not printed %q:\n%s", text, p.Tail())
}

// Tail returns the shortened end of the process's output.
func (p *Process) Tail() string { return tail(p.Printed()) }

// Output collects what a process prints. It is safe for concurrent use.
type Output struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (o *Output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.Write(b)
}

func (o *Output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.String()
}

// Lines returns the output as lines, without the final newline.
func (o *Output) Lines() []string {
	s := strings.TrimSuffix(o.String(), "\n")
	if s == "" {
		return nil
	}
	return strings.Split(s, "\n")
}
