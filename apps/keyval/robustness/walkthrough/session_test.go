//go:build linux

package walkthrough

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

const (
	patience = harness.Patience
	// buildPatience bounds commands that may compile the program first. With an empty build cache on a
	// busy machine, that takes twenty minutes.
	buildPatience = 45 * time.Minute
	pause         = 10 * time.Millisecond
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m, harness.ManyAtOnce)) }

// session is a reader who types the commands of one file.
type session struct {
	t     *testing.T
	root  string // the repository's root, and the reader's working directory
	home  string // holds a home directory for each machine
	net   subnet
	env   []string // every command's environment, apart from HOME
	nodes []*process

	exported map[string]string // each machine's KEYVAL_ENDPOINTS, as NAME=VALUE

	leases leases
	// machines has the process id of each machine's systemd, by address. If it is nil, the machines are
	// only home directories and loopback addresses.
	machines map[string]string
}

func newSession(t *testing.T) *session {
	t.Helper()
	for _, tool := range []string{"bash", "curl", "make", "go"} {
		harness.NeedProgram(t, tool)
	}
	s := &session{t: t, root: root(t), home: t.TempDir(), net: newSubnet(t), leases: leases{}, exported: map[string]string{}}
	s.env = s.environment()
	t.Cleanup(s.end)
	return s
}

func (s *session) environment() []string {
	env := harness.Env("GOBIN="+s.bin(), "PATH="+s.bin()+":"+os.Getenv("PATH"),
		// The defaults, on this session's addresses.
		"KEYVAL_HADDR="+s.net.real("localhost:11000"), "KEYVAL_RADDR="+s.net.real("localhost:12000"),
		"KEYVAL_ENDPOINTS="+s.net.real("localhost:11000"))
	// Otherwise they would default to directories in HOME.
	out, err := exec.CommandContext(s.t.Context(), "go", "env", "GOCACHE", "GOMODCACHE", "GOPATH", "GOFLAGS").Output()
	if err != nil {
		s.t.Fatal(err)
	}
	value := strings.Split(string(out), "\n")
	return append(env, "GOCACHE="+value[0], "GOMODCACHE="+value[1], "GOPATH="+value[2],
		"GOFLAGS="+value[3]+" -ldflags=-w") // without debug information it is linked in half the time
}

// bin returns the directory in which go install puts programs.
func (s *session) bin() string { return filepath.Join(s.home, "bin") }

// end stops the remaining processes, and checks that they exit cleanly.
func (s *session) end() {
	for _, n := range s.nodes {
		if n.running() {
			n.signal(syscall.SIGTERM)
		}
	}
	for _, n := range s.nodes {
		select {
		case <-n.done:
		case <-time.After(patience):
			s.t.Errorf("%s did not stop:\n%s", n.text, n.output())
		}
		n.signal(syscall.SIGKILL) // any process left in the group
		<-n.done
		if s.t.Failed() {
			s.t.Logf("%s said:\n%s", n.text, n.output())
		}
	}
}

// subnet holds the addresses that replace those in the text. All of 127/8 is loopback, so each session
// has its own addresses and can keep the ports.
type subnet string // its first three numbers and a dot; empty if no address is replaced

const (
	localhost = "200"   // the last number of the address that stands for localhost
	reserved  = "10999" // a port that no page uses: the session listens there to keep its subnet
)

func newSubnet(t *testing.T) subnet {
	t.Helper()
	var err error
	for range 100 {
		n := subnet(fmt.Sprintf("127.%d.%d.", 1+rand.IntN(254), 1+rand.IntN(254)))
		var l net.Listener
		if l, err = new(net.ListenConfig).Listen(t.Context(), "tcp", string(n)+localhost+":"+reserved); err == nil {
			t.Cleanup(func() { _ = l.Close() })
			return n
		}
	}
	t.Fatalf("no loopback address is free: %v", err)
	return ""
}

var (
	machine  = regexp.MustCompile(`\b192\.168\.0\.(\d+)\b`)
	local    = regexp.MustCompile(`\blocalhost:`)
	portOnly = regexp.MustCompile(`(^|[\s=,])(:1[12]\d{3})\b`)
)

// real returns the text with this session's addresses.
func (n subnet) real(text string) string {
	text = machine.ReplaceAllString(text, string(n)+"$1")
	text = local.ReplaceAllString(text, string(n)+localhost+":")
	return portOnly.ReplaceAllString(text, "${1}"+string(n)+localhost+"$2")
}

// shown returns the text with the addresses that the reader would see.
func (n subnet) shown(text string) string {
	if n == "" {
		return text
	}
	text = strings.ReplaceAll(text, string(n)+localhost, "localhost")
	return strings.ReplaceAll(text, string(n), "192.168.0.")
}

// leases maps the lease IDs that a page shows to the real ones, which differ on every run.
type leases map[string]string

var leaseID = regexp.MustCompile(`\b\d{14,}\b`)

// shown returns an output with the IDs that the page shows.
func (l leases) shown(page, output string) string {
	ids := leaseID.FindAllString(output, -1)
	for i, id := range leaseID.FindAllString(page, -1) {
		if l[id] == "" && i < len(ids) {
			l[id] = ids[i]
		}
	}
	for shown, id := range l {
		output = strings.ReplaceAll(output, id, shown)
	}
	return output
}

// real returns a command with the real IDs.
func (l leases) real(command string) string {
	return leaseID.ReplaceAllStringFunc(command, func(id string) string { return cmp.Or(l[id], id) })
}

// homeOf returns the home directory on a machine, and creates it on first use.
func (s *session) homeOf(machine string) string {
	home := filepath.Join(s.home, "home", strings.ReplaceAll(machine, ".", "-")) // or it would be rewritten as an address
	if err := os.MkdirAll(home, 0o700); err != nil {
		s.t.Fatal(err)
	}
	return home
}

var readersHome = regexp.MustCompile(`/home/\w+|/root\b`)

// shownPaths returns a command's output with the home directory that its page shows.
func (s *session) shownPaths(c command, output string) string {
	if home := readersHome.FindString(strings.Join(c.want, "\n")); home != "" {
		return strings.ReplaceAll(output, s.homeOf(c.machine), home)
	}
	return output
}

func (s *session) localShell(ctx context.Context, c command) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "bash", "-c", s.net.real(s.leases.real(c.text)))
	cmd.Dir = s.root
	cmd.Env = append(slices.Clip(s.env), "HOME="+s.homeOf(c.machine))
	if c.machine != "" { // there the default is unchanged
		cmd.Env = slices.DeleteFunc(cmd.Env, func(v string) bool { return strings.HasPrefix(v, "KEYVAL_ENDPOINTS=") })
		cmd.Env = append(cmd.Env, "XDG_CONFIG_HOME=", "NAME="+nameOf(c.machine), "IP="+s.net.real(c.machine))
	}
	return cmd
}

func (s *session) machineShell(ctx context.Context, c command) *exec.Cmd {
	pid, ok := s.machines[c.machine]
	if !ok {
		s.t.Fatalf("%s: there is no machine %q", c.text, c.machine)
	}
	// nsenter must survive a signal to the process group, to report how the command exits.
	cmd := exec.CommandContext(ctx, "env", "--ignore-signal=INT,TERM", "nsenter", "--all", "--target", pid,
		"env", "--default-signal", "--chdir=/root", "bash", "-c", c.text)
	cmd.Env = append(slices.Clip(s.env), "NAME="+nameOf(c.machine), "IP="+c.machine)
	return cmd
}

// shell returns a command as the reader's shell would run it.
func (s *session) shell(ctx context.Context, c command) *exec.Cmd {
	shell := s.localShell
	if s.machines != nil {
		shell = s.machineShell
	}
	cmd := shell(ctx, c)
	if variable := s.exported[c.machine]; variable != "" {
		cmd.Env = append(cmd.Env, variable)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	return cmd
}

// process is a node that was started.
type process struct {
	command
	cmd  *exec.Cmd
	done chan struct{} // closed when it has exited
	err  error         // its result; valid once done is closed

	settled bool // it was waited for

	mu  sync.Mutex
	buf bytes.Buffer
}

func (p *process) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.buf.Write(b)
}

func (p *process) output() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.buf.String()
}

func (p *process) running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

func (p *process) signal(sig syscall.Signal) {
	// It is fine if the group is already gone.
	_ = syscall.Kill(-p.cmd.Process.Pid, sig)
}

// start starts a node without waiting. Consecutive nodes may depend on each other, so settle waits for
// them.
func (s *session) start(c command) error {
	p := &process{command: c, done: make(chan struct{})}
	c.text = "exec " + c.text
	p.cmd = s.shell(context.Background(), c)
	p.cmd.Stdout, p.cmd.Stderr = p, p
	if err := p.cmd.Start(); err != nil {
		return err
	}
	s.nodes = append(s.nodes, p)
	go func() {
		p.err = p.cmd.Wait()
		close(p.done)
	}()
	return nil
}

// settle waits until every started node reports that it is serving, as a reader would.
func (s *session) settle() error {
	for _, p := range s.nodes {
		if p.settled {
			continue
		}
		p.settled = true
		if err := s.awaitServing(p); err != nil {
			return fmt.Errorf("%s: %w", p.text, err)
		}
	}
	return nil
}

func (s *session) awaitServing(p *process) error {
	within := patience
	if strings.HasPrefix(p.text, "go ") {
		within = buildPatience
	}
	for end := time.Now().Add(within); time.Now().Before(end); time.Sleep(pause) {
		if strings.Contains(p.output(), " serves http") || strings.Contains(p.output(), "stored a base") {
			return nil
		}
		if !p.running() {
			return fmt.Errorf("it ended: %w", cmpErr(p.err))
		}
	}
	return fmt.Errorf("after %v it did not say that it serves", within)
}

func cmpErr(err error) error {
	if err == nil {
		return errors.New("without an error")
	}
	return err
}

// flagOf returns the value of a flag in a command, or its default.
func flagOf(text, name, otherwise string) string {
	words := strings.Fields(text)
	if i := slices.Index(words, name); i >= 0 && i+1 < len(words) {
		return words[i+1]
	}
	return otherwise
}
