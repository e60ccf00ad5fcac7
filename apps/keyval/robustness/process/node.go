//go:build linux

package process

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

// node is a member of the cluster: a directory, and a process that serves it.
type node struct {
	c           *Cluster
	number      int
	id          string
	home        string // holds its data and its output
	disk        *disk  // holds its data; nil if it has no disk of its own
	http        string // where clients reach it
	generations int    // number of data directories so far; each is a new member

	files fileTable

	// busy is held by the fault that is starting or stopping the node.
	busy sync.Mutex

	mu      sync.Mutex
	process *os.Process
	exited  chan struct{} // closed when the process has ended
	code    int           // exit code
	wanted  bool          // an exit now would be a failure
}

func (n *node) logFile() string { return filepath.Join(n.home, "output.log") }

func (n *node) data() string {
	if n.disk != nil {
		return filepath.Join(n.disk.at, "data")
	}
	return filepath.Join(n.home, "data")
}

// args returns the node's command line.
func (n *node) args() []string {
	args := slices.Concat([]string{
		"-id", n.id,
		"-haddr", n.http, "-haddr-adv", n.c.advertised(httpPort, n.number),
		"-raddr", n.c.address(raftPort, n.number), "-raddr-adv", n.c.advertised(raftPort, n.number),
	}, n.c.flags, n.securityFlags())
	if _, err := os.Stat(filepath.Join(n.data(), "keyval.json")); err != nil {
		args = append(args, "-log-store", n.c.opts.Store) // later starts read it from the directory
	}
	if n.number > 0 || n.generations > 1 {
		var others []string
		for _, o := range n.c.nodes {
			if o != n {
				others = append(others, n.c.advertised(httpPort, o.number))
			}
		}
		args = append(args, "-join", strings.Join(others, ","))
	}
	return append(args, n.data())
}

// start starts the node without waiting for it. An unexpected exit fails the run.
func (n *node) start() error { return n.launch(true) }

func (n *node) launch(wanted bool) error {
	out, err := os.OpenFile(n.logFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer out.Close() //nolint:errcheck // the process has its own descriptor
	var place *namespace
	if n.c.router != nil {
		place = n.c.router.nodes[n.number]
	}
	cmd := place.command(n.c.opts.Binary, n.args()...)
	cmd.Dir, cmd.Env = n.home, []string{"HOME=" + n.home, "GOTRACEBACK=all", "ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL=100ms"}
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	n.mu.Lock()
	defer n.mu.Unlock()
	ended, err := fleet.Launch(cmd)
	if err != nil {
		return err
	}
	exited := make(chan struct{})
	n.process, n.exited, n.wanted = cmd.Process, exited, wanted
	n.c.running.Go(func() {
		<-ended //nolint:errcheck // the exit code is checked instead
		n.mu.Lock()
		n.code = cmd.ProcessState.ExitCode()
		unexpected := n.wanted
		n.mu.Unlock()
		close(exited)
		if unexpected {
			n.c.fail("%s exited unexpectedly with %v: %s", n.id, cmd.ProcessState, n.lastOutput())
		}
	})
	return nil
}

// serves reports whether the process accepts connections.
func (n *node) serves() bool {
	conn, err := n.c.dialer().Dial("tcp", n.http)
	return err == nil && conn.Close() == nil
}

// expectEnd allows the process to exit from now on. It returns a channel that is closed
// when it does.
func (n *node) expectEnd() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.wanted = false
	return n.exited
}

func (n *node) signal(s syscall.Signal) {
	n.mu.Lock()
	defer n.mu.Unlock()
	_ = n.process.Signal(s) // it may have ended
}

// cutPower kills the process and drops its unsynced data, without waiting for its exit. The process
// goes first: a sync that overlaps the shutdown of ext4 can succeed although its data is dropped.
func (n *node) cutPower() error {
	n.expectEnd()
	n.signal(syscall.SIGKILL)
	return n.disk.cutPower()
}

// stop sends a signal to all the nodes at once and waits until they have exited.
func stop(by syscall.Signal, nodes ...*node) error {
	gone := make([]<-chan struct{}, len(nodes))
	for i, n := range nodes {
		gone[i] = n.expectEnd()
		n.signal(by) // once: a second SIGTERM is a kill
	}
	deadline := time.After(nodeTimeout)
	for i, n := range nodes {
		select {
		case <-gone[i]:
		case <-deadline:
			n.signal(syscall.SIGQUIT) // dump the goroutine stacks
			return fmt.Errorf("%s did not exit after %v", n.id, by)
		}
	}
	return nil
}

// pid returns the process ID, or 0 before the first start.
func (n *node) pid() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.process == nil {
		return 0
	}
	return n.process.Pid
}

// lastOutput returns the last line that the node printed, or the first line of a panic.
func (n *node) lastOutput() string {
	b, err := os.ReadFile(n.logFile())
	if err != nil {
		return err.Error()
	}
	for _, sign := range []string{"\npanic: ", "\nfatal error: ", "\nWARNING: DATA RACE"} {
		if i := bytes.LastIndex(b, []byte(sign)); i >= 0 {
			line, _, _ := strings.Cut(string(b[i+1:]), "\n")
			return line
		}
	}
	b = bytes.TrimSpace(b)
	return cmp.Or(string(b[bytes.LastIndexByte(b, '\n')+1:]), "it printed nothing")
}
