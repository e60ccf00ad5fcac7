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

	"github.com/forkbikash/keyval/apps/keyval/cmdline"
)

// tree is a child with all that it has started, in whatever group or session. What has
// lost its parent becomes a child of this process. So when that has no children, nothing
// is left.
type tree struct {
	root    *os.Process
	status  syscall.WaitStatus // once it has ended
	ended   chan error
	stopped chan syscall.Signal // that stopped the child
	gone    chan struct{}
}

// startTree is for a process that waits for no other children.
func startTree(cmd *exec.Cmd) (*tree, error) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return nil, fmt.Errorf("collect orphans: %w", err)
	}
	t := &tree{ended: make(chan error, 1), stopped: make(chan syscall.Signal, 1), gone: make(chan struct{})}
	started := make(chan error)
	go func() {
		// To Linux this thread is the parent, with which the child ends.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		if err == nil {
			t.root = cmd.Process
		}
		started <- err
		if err == nil {
			t.collect()
		}
	}()
	return t, <-started
}

// collect takes the exit status of every child, until there is none.
func (t *tree) collect() {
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
			case <-t.stopped: // nobody has looked at the one before
			default:
			}
			t.stopped <- status.StopSignal()
		default:
			t.status = status
			t.ended <- statusError(status)
		}
	}
}

// statusError is exitError for a child that was waited for here.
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

// descendant is a process below this one.
type descendant struct{ pid, parent int }

// descendants returns all processes below this one, parents first, without the children
// of this process that are in except and what is below those.
func descendants(except []int) (found []descendant) {
	self := os.Getpid()
	// Where /proc shows another PID namespace, its numbers mean other processes.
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

// parentOf returns 0 if there is no such process.
func parentOf(pid int) int {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return 0
	}
	// The program's name stands before, in parentheses, and may have some itself.
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if len(fields) < 2 {
		return 0
	}
	parent, _ := strconv.Atoi(string(fields[1])) // Linux writes numbers
	return parent
}

func signalAll(to []descendant, signals ...syscall.Signal) {
	self := os.Getpid()
	for _, d := range to {
		p, err := os.FindProcess(d.pid)
		if err != nil {
			continue
		}
		// From here on it is a handle. Before, the number may have passed to a process that
		// is none of ours. One whose parent has ended meanwhile is a child of this process.
		if parent := parentOf(d.pid); parent != d.parent && parent != self {
			_ = p.Release() // it never fails
			continue
		}
		for _, sig := range signals {
			_ = p.Signal(sig) // it may have ended
		}
		_ = p.Release() // it never fails
	}
}

// endWithParent lets the child end with this process, even if that is killed.
func endWithParent(child *syscall.SysProcAttr) { child.Pdeathsig = syscall.SIGKILL }
