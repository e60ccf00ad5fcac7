//go:build linux

package walkthrough

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"go/build"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// notWalked are pages whose commands need packages, Kubernetes, a browser or minutes.
var notWalked = []string{"CONTRIBUTING.md", "docs/helm.md", "docs/install.md", "docs/kubernetes.md", "docs/learn.md", "docs/performance.md"}

// walked returns the pages whose commands are run.
func walked(t *testing.T) []string {
	t.Helper()
	return slices.DeleteFunc(manual(t), func(name string) bool {
		return slices.Contains(notWalked, name) || !strings.Contains(read(t, name), "```bash\n")
	})
}

func TestREADME(t *testing.T) { walk(t, "README.md") }

func TestTutorial(t *testing.T) { walk(t, "docs/tutorial.md") }

// walk runs the commands of a file, after the given setup.
func walk(t *testing.T, name string, before ...string) {
	t.Parallel()
	s := newSession(t)
	for _, text := range before {
		if err := s.run(command{text: text}); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
	}
	s.follow(name, read(t, name))
}

// follow runs the commands in text, which is the named file or a part of it.
func (s *session) follow(name, text string) {
	t := s.t
	before, _, _ := strings.Cut(read(t, name), text)
	all, err := script(strings.Repeat("\n", strings.Count(before, "\n")) + text) // keeps the line numbers
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	for _, c := range all {
		begun := time.Now()
		if err := s.run(c); err != nil {
			t.Fatalf("%s:%d: %s\n%v", name, c.line, c.text, err)
		}
		t.Logf("%s:%d: %s (%v)", name, c.line, c.text, time.Since(begun).Round(time.Millisecond))
	}
	if err := s.settle(); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
}

// run runs one command, dispatching on its first word.
func (s *session) run(c command) error {
	if c.machine == eachMachine {
		return s.runOnEach(c)
	}
	if isNode(c.text) && c.want == nil {
		return s.start(c)
	}
	if err := s.settle(); err != nil {
		return err
	}
	verb, rest, _ := strings.Cut(c.text, " ")
	switch {
	case strings.HasPrefix(c.text, interrupt):
		return s.interrupt(c)
	case nodeEvent.MatchString(c.text):
		m := nodeEvent.FindStringSubmatch(c.text)
		return s.awaitEnd(m[1], m[2] == "crashes")
	case c.text == addToPath: // the session's PATH already has the directory of go install
		return nil
	case verb == "export" && strings.HasPrefix(rest, "KEYVAL_ENDPOINTS="):
		if s.exported[c.machine] = rest; s.machines == nil { // machines have the manual's addresses
			s.exported[c.machine] = s.net.real(rest)
		}
		return nil
	case verb == "git":
		return s.checkClone(c.text)
	case strings.HasPrefix(c.text, "keyval archive run "):
		return s.start(c)
	case verb == "keyval":
		// The whole output of a command such as doctor shows whether it fails.
		return s.once(c, !isNode(c.text) && !showsFailure(c) && !c.example)
	case verb == "curl":
		return s.curl(c)
	case verb == "pkill":
		return s.kill(c)
	case verb == "scp":
		return s.copy(c)
	case s.machines != nil:
		return s.once(c, true)
	case verb == "make":
		return s.checkMake(rest)
	case verb == "(cd" && strings.HasSuffix(rest, runBenchmarks):
		return s.checkBenchmarks(strings.TrimSuffix(rest, runBenchmarks))
	case strings.HasPrefix(c.text, "go install "):
		return s.install(c)
	case verb == "rm", verb == "printf", verb == "cat", verb == "sed", verb == "sh", verb == "umask", verb == "age-keygen", strings.HasPrefix(c.text, "go run ./apps/keyval"):
		return s.once(c, true)
	}
	return errors.New("the test does not know how to run this")
}

// eachMachine follows "# on " for commands that run on all of threeMachines.
const eachMachine = "each machine"

var threeMachines = []string{"192.168.0.1", "192.168.0.2", "192.168.0.3"}

// nameOf returns the name of a machine's node, such as node1 for 192.168.0.1.
func nameOf(machine string) string { return "node" + strings.TrimPrefix(machine, "192.168.0.") }

func (s *session) runOnEach(c command) error {
	for _, c.machine = range threeMachines {
		if err := s.run(c); err != nil {
			return fmt.Errorf("on %s: %w", c.machine, err)
		}
	}
	return nil
}

const addToPath = `export PATH="$PATH:$(go env GOPATH)/bin"`

var program = regexp.MustCompile(`^(keyval|go run \./apps/keyval\S*) `)

// isNode reports whether the command runs a node, which it does unless it names a subcommand.
func isNode(text string) bool {
	begin := program.FindString(text)
	words := strings.Fields(text[len(begin):])
	if begin == "" || len(words) == 0 {
		return false
	}
	switch words[len(words)-1] {
	case "-h", "-help", "-version":
		return false
	}
	return words[0] == "serve" || strings.ContainsAny(words[0][:1], "-~./")
}

// showsFailure reports whether the file shows the command failing.
func showsFailure(c command) bool {
	return slices.ContainsFunc(c.want, func(line string) bool { return strings.HasPrefix(line, "keyval: ") })
}

// fromURL matches a program that go install would download. make pin-check tests that.
var fromURL = regexp.MustCompile(`github\.com/forkbikash/keyval/(\S+)@\S+`)

// install runs go install on the working tree. Linking takes longer than most sessions, so only the
// first of them does it, and the others get the program of the harness.
func (s *session) install(c command) error {
	if c.text = fromURL.ReplaceAllString(c.text, "./$1"); c.text != install || c.line > 0 && !installed.Swap(true) {
		return s.once(c, true)
	}
	path := filepath.Join(s.bin(), "keyval")
	_ = os.Remove(path) // a session may install it twice
	return errors.Join(os.MkdirAll(s.bin(), 0o700), os.Symlink(harness.Program(s.t), path))
}

const install = "go install ./apps/keyval"

// installed reports whether a page's own install command has run.
var installed atomic.Bool

// once runs a command to completion and compares its full output.
func (s *session) once(c command, mustSucceed bool) error {
	within := patience
	if strings.HasPrefix(c.text, "go ") {
		within = buildPatience
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), within)
	defer cancel()
	out, err := s.shell(ctx, c).CombinedOutput()
	got := s.leases.shown(strings.Join(c.want, "\n"), strings.TrimSpace(s.net.shown(s.shownPaths(c, string(out)))))
	if err != nil && (mustSucceed || ctx.Err() != nil) {
		return fmt.Errorf("%w: %s", err, got)
	}
	if c.want != nil && !c.shows(got) {
		return fmt.Errorf("got\n%s\nwant\n%s", got, strings.Join(c.want, "\n"))
	}
	return nil
}

var refused = regexp.MustCompile(`"status":\d+`)

// curl runs a request. It never retries, because a reader sees the first response.
func (s *session) curl(c command) error {
	got, err := s.ask(c)
	if err == nil && (c.want == nil && !refused.MatchString(got) || c.want != nil && c.shows(got)) {
		return nil
	}
	return errors.Join(err, fmt.Errorf("got\n%s\nwant\n%s", got, strings.Join(c.want, "\n")))
}

// A node that shows a write late fails the page, even if it shows it eventually.
func TestFirstAnswerCounts(t *testing.T) {
	s := newSession(t)
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", s.net.real("localhost:11000"))
	if err != nil {
		t.Fatal(err)
	}
	var asked atomic.Int32
	late := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprintf(w, `{"user2":%q}`, []string{"batman", "robin"}[min(asked.Add(1), 2)-1])
	}))
	if err := late.Listener.Close(); err != nil {
		t.Fatal(err)
	}
	late.Listener = l
	late.Start()
	defer late.Close()
	read := command{text: "curl localhost:11000/key/user2", want: []string{`{"user2":"robin"}`}}
	if err := s.run(read); err == nil || asked.Load() != 1 {
		t.Errorf("asked %d times, got %v, want 1 and an error", asked.Load(), err)
	}
	if err := s.run(read); err != nil {
		t.Error(err)
	}
}

// ask returns the response to a request.
func (s *session) ask(c command) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	var complaint bytes.Buffer
	cmd := s.shell(ctx, c)
	cmd.Stderr = &complaint
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, complaint.String())
	}
	got := s.net.shown(strings.TrimSpace(strings.ReplaceAll(string(out), "\r", "")))
	return s.leases.shown(strings.Join(c.want, "\n"), got), err
}

var whoseTerminal = regexp.MustCompile(`^# Ctrl-C in (\S+)'s terminal`)

// interrupt sends Ctrl-C, and checks that the node exits without an error.
func (s *session) interrupt(c command) error {
	if c.text == interruptAll {
		return s.interruptEach()
	}
	id := ""
	if m := whoseTerminal.FindStringSubmatch(c.text); m != nil {
		id = m[1]
	}
	for _, n := range slices.Backward(s.nodes) {
		if n.running() && (id == "" || flagOf(n.text, "-id", "") == id) {
			n.signal(syscall.SIGINT)
			return s.ended(n, nil)
		}
	}
	return errors.New("no such node runs")
}

const interruptAll = "# Ctrl-C in each node's terminal"

func (s *session) interruptEach() error {
	for slices.ContainsFunc(s.nodes, (*process).running) {
		if err := s.interrupt(command{text: interrupt}); err != nil {
			return err
		}
	}
	return nil
}

func (s *session) ended(n *process, want error) error {
	select {
	case <-n.done:
	case <-time.After(patience):
		return fmt.Errorf("%s did not end:\n%s", n.text, n.output())
	}
	// After Ctrl-C the go command's own exit code is 1, whatever the program's is.
	if want == nil && n.err != nil && !strings.HasPrefix(n.text, "go run ") {
		return fmt.Errorf("%s ended with %w:\n%s", n.text, n.err, n.output())
	}
	return nil
}

// awaitEnd kills the node if it is to crash, and otherwise waits until it exits without an error.
func (s *session) awaitEnd(id string, crash bool) error {
	for _, n := range slices.Backward(s.nodes) {
		if flagOf(n.text, "-id", "") != id {
			continue
		}
		if crash {
			n.signal(syscall.SIGKILL)
			return s.ended(n, &exec.ExitError{})
		}
		return s.ended(n, nil)
	}
	return errors.New("no such node was started")
}

var pkill = regexp.MustCompile(`^pkill -(KILL|TERM) -f "([^"]+)"$`)

// kill does what pkill would on a machine that runs nothing but this session.
func (s *session) kill(c command) error {
	m := pkill.FindStringSubmatch(c.text)
	if m == nil {
		return errors.New(`the test knows only pkill -KILL -f "TEXT" and pkill -TERM -f "TEXT"`)
	}
	sig, killed := syscall.SIGTERM, 0
	if m[1] == "KILL" {
		sig = syscall.SIGKILL
	}
	for _, n := range s.nodes {
		if n.running() && n.machine == c.machine && regexp.MustCompile(m[2]).MatchString(n.text) {
			killed++
			n.signal(sig)
			var want error
			if sig == syscall.SIGKILL {
				want = &exec.ExitError{}
			}
			if err := s.ended(n, want); err != nil {
				return err
			}
		}
	}
	if killed == 0 {
		return errors.New("nothing that runs is so called")
	}
	return nil
}

var scp = regexp.MustCompile(`^scp (.+) (\S+):(\S*)$`)

// copy copies files to the home directory on another machine.
func (s *session) copy(c command) error {
	m := scp.FindStringSubmatch(c.text)
	if m == nil {
		return errors.New(`the test knows only "scp FILES HOST:" and "scp FILE HOST:NAME"`)
	}
	if s.machines != nil {
		return errors.Join(
			s.once(command{text: "mkdir /share/scp && cp " + m[1] + " /share/scp", machine: c.machine}, true),
			s.once(command{text: "mv /share/scp/* ~/" + m[3] + " && rmdir /share/scp", machine: m[2]}, true))
	}
	cmd := s.shell(s.t.Context(), command{text: "cp " + m[1] + ` "$TO"`, machine: c.machine})
	cmd.Env = append(cmd.Env, "TO="+filepath.Join(s.homeOf(m[2]), m[3]))
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// checkClone checks that the command clones the repository that the module paths name. The
// session already works in a clone.
func (s *session) checkClone(text string) error {
	m := regexp.MustCompile(`(?m)^module (\S+/(\S+))/apps/keyval$`).FindStringSubmatch(read(s.t, "apps/keyval/go.mod"))
	if m == nil {
		return errors.New("apps/keyval/go.mod names no repository")
	}
	if want := "git clone https://" + m[1] + " && cd " + m[2]; text != want {
		return fmt.Errorf("want %s", want)
	}
	return nil
}

const runBenchmarks = " && go test -bench .)"

// checkBenchmarks checks that dir has benchmarks without a build tag. They take minutes, so it does
// not run them; examples/custom-backend runs a part.
func (s *session) checkBenchmarks(dir string) error {
	pkg, err := build.ImportDir(filepath.Join(s.root, dir), 0)
	if err != nil {
		return err
	}
	for _, name := range pkg.TestGoFiles {
		if strings.Contains(read(s.t, filepath.Join(dir, name)), "\nfunc Benchmark") {
			return nil
		}
	}
	return fmt.Errorf("%s has no benchmarks", dir)
}

// checkMake checks that a target exists and, for the tests, that it covers all modules. It does not run
// the target, because this test is part of it.
func (s *session) checkMake(target string) error {
	cmd := exec.CommandContext(s.t.Context(), "make", "-n", "-C", s.root, target)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { // what an outer make has passed on
		return strings.HasPrefix(v, "MAKEFLAGS=") || strings.HasPrefix(v, "PKG=")
	})
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	if target == "test" && !strings.Contains(string(out), "tools/scripts/test.sh quick 'work'") {
		return fmt.Errorf("it does not test every module:\n%s", out)
	}
	return nil
}
