package childprocess

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
)

// tree is a child and all its descendants, in any process group or session. Orphans are reparented
// to this process, so all have exited when this process has no children.
type tree struct {
	root    *os.Process
	status  syscall.WaitStatus // valid once it has exited
	ended   chan error
	stopped chan syscall.Signal // signals that stopped the child
	gone    chan struct{}
}

// startTree starts cmd. This process must not wait for any other children.
func startTree(cmd *exec.Cmd) (*tree, error) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return nil, fmt.Errorf("collect orphans: %w", err)
	}
	t := &tree{ended: make(chan error, 1), stopped: make(chan syscall.Signal, 1), gone: make(chan struct{})}
	started := make(chan error)
	go func() {
		// Linux treats this thread as the parent, and sends Pdeathsig when it exits.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		if err == nil {
			t.root = cmd.Process
		}
		started <- err
		if err == nil {
			t.reap()
		}
	}()
	return t, <-started
}

// reap reaps children until none is left.
func (t *tree) reap() {
	defer close(t.gone)
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WUNTRACED, nil)
		switch {
		case err == syscall.EINTR:
		case err != nil:
			return
		case pid != t.root.Pid:
		case status.Stopped():
			select {
			case <-t.stopped: // drop an unread earlier signal
			default:
			}
			t.stopped <- status.StopSignal()
		default:
			t.status = status
			t.ended <- statusError(status)
		}
	}
}

// statusError is like exitError, for a status from wait4.
func statusError(status syscall.WaitStatus) error {
	switch {
	case status.Signaled():
		return cmdline.ExitError{Code: 128 + int(status.Signal())}
	case status.ExitStatus() != 0:
		return cmdline.ExitError{Code: status.ExitStatus()}
	}
	return nil
}

func (t *tree) Ended() <-chan error { return t.ended }

// descendant is a process descended from this one.
type descendant struct{ pid, parent int }

// descendants returns all descendants of this process, parents first. It skips the processes in
// except and their descendants.
func descendants(except []int) (found []descendant) {
	self := os.Getpid()
	// If /proc belongs to another PID namespace, its PIDs refer to other processes.
	if shown, err := os.Readlink("/proc/self"); err != nil || shown != strconv.Itoa(self) {
		return nil
	}
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	children := make(map[int][]int)
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			parent := parentOf(pid)
			children[parent] = append(children[parent], pid)
		}
	}
	for parents := []int{self}; len(parents) > 0; parents = parents[1:] {
		for _, pid := range children[parents[0]] {
			if !slices.Contains(except, pid) {
				found, parents = append(found, descendant{pid, parents[0]}), append(parents, pid)
			}
		}
	}
	return found
}

// parentOf returns the parent's PID, or 0 if there is no such process.
func parentOf(pid int) int {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return 0
	}
	// The fields follow the program's name, which is in parentheses and may contain some itself.
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if len(fields) < 2 {
		return 0
	}
	parent, _ := strconv.Atoi(string(fields[1])) // always a number
	return parent
}

func signalAll(to []descendant, signals ...syscall.Signal) {
	self := os.Getpid()
	for _, d := range to {
		p, err := os.FindProcess(d.pid)
		if err != nil {
			continue
		}
		// p is a stable handle, but the PID may have been reused before it was opened, so check the
		// parent again. A process whose parent has exited meanwhile is now our child.
		if parent := parentOf(d.pid); parent != d.parent && parent != self {
			_ = p.Release() // never fails
			continue
		}
		for _, sig := range signals {
			_ = p.Signal(sig) // it may have exited
		}
		_ = p.Release() // never fails
	}
}

// endWithParent makes the child die with this process, even if this process is killed.
func endWithParent(child *syscall.SysProcAttr) { child.Pdeathsig = syscall.SIGKILL }
