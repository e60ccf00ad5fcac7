//go:build linux

package process

import (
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

// node is a member of the cluster.
type node struct {
	fleet.Node
	c           *Cluster
	number      int
	home        string // holds its data and its output
	disk        *disk  // holds its data; nil if it has no disk of its own
	generations int    // number of data directories so far; each is a new member

	// busy is held by the fault that is starting or stopping the node.
	busy sync.Mutex
}

// args returns the node's command line.
func (n *node) args() []string {
	args := slices.Concat(n.c.flags, n.securityFlags())
	if _, err := os.Stat(filepath.Join(n.Dir, "keyval.json")); err != nil {
		args = append(args, "-log-store", n.c.opts.Store) // later starts read it from the directory
	}
	if n.number > 0 || n.generations > 1 {
		var others []string
		for _, o := range n.c.nodes {
			if o != n {
				others = append(others, o.AdvertisedHTTP)
			}
		}
		args = append(args, "-join", strings.Join(others, ","))
	}
	return n.Args(args...)
}

// start starts the node without waiting for it. An unexpected exit fails the run.
func (n *node) start() error { return n.launch(true) }

func (n *node) launch(wanted bool) error {
	var place *namespace
	if n.c.router != nil {
		place = n.c.router.nodes[n.number]
	}
	cmd := place.command(n.c.opts.Binary, n.args()...)
	cmd.Dir, cmd.Env = n.home, []string{"HOME=" + n.home, "GOTRACEBACK=all", "ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL=100ms"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := n.StartCommand(filepath.Join(n.home, "output.log"), cmd); err != nil {
		return err
	}
	p := n.Current()
	if !wanted {
		p.MayExit()
	}
	n.c.running.Go(func() {
		if <-p.Exited; p.Failed() {
			n.c.fail("%s exited unexpectedly with %v: %s", n.ID, cmd.ProcessState, p.LastWords())
		}
	})
	return nil
}

// serves reports whether the process accepts connections.
func (n *node) serves() bool {
	conn, err := n.c.dialer().Dial("tcp", n.HTTP)
	return err == nil && conn.Close() == nil
}

// expectEnd allows the process to exit from now on. It returns a channel that is closed
// when it does.
func (n *node) expectEnd() <-chan struct{} {
	p := n.Current()
	p.MayExit()
	return p.Exited
}

func (n *node) signal(s syscall.Signal) {
	_ = n.Current().Cmd.Process.Signal(s) // it may have ended
}

// code returns the exit code of a process that has exited.
func (n *node) code() int { return n.Current().Cmd.ProcessState.ExitCode() }

// cutPower kills the process and drops its unsynced data, without waiting for its exit. The process
// goes first: a sync that overlaps the shutdown of ext4 can succeed although its data is dropped.
func (n *node) cutPower() error {
	n.Current().Crash()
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
			return fmt.Errorf("%s did not exit after %v", n.ID, by)
		}
	}
	return nil
}
