package childprocess

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// frontVariable passes the front's PID to the worker, and only to the worker.
	frontVariable = "_KEYVAL_FRONT"
	// frontPipe is the worker's file descriptor for a pipe that reaches EOF when the front exits.
	frontPipe = 3
	// thisProgram gives the worker a different process name than the front, so that killall does
	// not kill both.
	thisProgram = "/proc/self/exe"
)

// Relay re-executes this program with the same arguments as a worker process, and forwards signals
// to it until it exits. It then returns relayed = true and the worker's result in err. In the
// worker, Relay returns the front immediately.
//
// If the front is killed, the worker can still shut the command down gracefully. If the worker is
// killed, the front kills the command. When the user suspends the job, the shell stops only the
// front.
//
// Call Relay before the program starts any process or prints anything.
func Relay(ctx context.Context) (front *Front, relayed bool, err error) {
	parent, found := os.LookupEnv(frontVariable)
	_ = os.Unsetenv(frontVariable) // keep it from the command
	if found && parent == strconv.Itoa(os.Getppid()) {
		return newFront(os.Getppid()), false, nil
	}
	if _, err := os.Stat(thisProgram); err != nil {
		return nil, false, nil // without /proc this process does the work, and has no front
	}
	return nil, true, relay(ctx)
}

func newFront(front int) *Front {
	unix.CloseOnExec(frontPipe)
	signal.Ignore(syscall.SIGTTOU) // it is in the background, but must be able to print errors
	f := &Front{PID: front, gone: make(chan struct{})}
	go func() {
		_, _ = io.Copy(io.Discard, os.NewFile(frontPipe, "front")) // any error means that the front is gone
		close(f.gone)
	}()
	return f
}

func relay(ctx context.Context) error {
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, append(forwarded(), syscall.SIGTSTP, syscall.SIGCONT)...)
	defer signal.Stop(signals)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	others := ownChildren()
	worker, alive, err := reexec()
	if err != nil {
		return fmt.Errorf("cannot re-execute keyval: %w", err)
	}
	defer alive.Close() //nolint:errcheck // nothing was written
	for {
		select {
		case err := <-worker.ended:
			// After a normal exit, the worker leaves no processes behind. A Go program that panics
			// exits with 2.
			if worker.status.Signaled() || worker.status.ExitStatus() == 2 {
				killAll(others)
			}
			return err
		case sig := <-signals:
			switch {
			case sig != syscall.SIGTSTP:
				_ = worker.root.Signal(sig) // it may have exited
			case underShell(os.Getpid()):
				_ = worker.root.Signal(sig)
				stop()
				_ = worker.root.Signal(syscall.SIGCONT)
			}
		}
	}
}

// reexec starts the worker: this program with the same arguments. The worker considers this
// process alive for as long as alive is open.
func reexec() (worker *tree, alive io.Closer, err error) {
	reader, writer, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	defer reader.Close() //nolint:errcheck // the worker has its own copy
	again := exec.Command(thisProgram)
	again.Args, again.Env = os.Args, append(os.Environ(), frontVariable+"="+strconv.Itoa(os.Getpid()))
	again.Stdin, again.Stdout, again.Stderr, again.ExtraFiles = os.Stdin, os.Stdout, os.Stderr, []*os.File{reader}
	again.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // it gets signals only from this process
	if worker, err = startTree(again); err != nil {
		_ = writer.Close() // the pipe has no reader
		return nil, nil, err
	}
	return worker, writer, nil
}

// underShell reports whether a shell would continue the process after a stop. Linux ignores
// terminal stop signals if there is no such shell.
func underShell(pid int) bool {
	session, _ := unix.Getsid(pid) // a process that has exited is under no shell
	group, _ := unix.Getpgid(pid)
	for pid = parentOf(pid); pid > 0; pid = parentOf(pid) {
		if g, err := unix.Getpgid(pid); err != nil || g != group {
			s, err := unix.Getsid(pid)
			return err == nil && s == session
		}
	}
	return false
}

// stop stops this process so that the shell takes the terminal back, and returns when the shell
// continues it.
func stop() {
	// A signal sent to this thread takes effect before the call returns.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	_ = unix.Tgkill(os.Getpid(), unix.Gettid(), syscall.SIGSTOP) // cannot fail for the calling thread
}

// ownChildren returns the children that a shell started before it exec'ed this program.
func ownChildren() (pids []int) {
	for _, d := range descendants(nil) {
		if d.parent == os.Getpid() {
			pids = append(pids, d.pid)
		}
	}
	return pids
}

// killAll kills the descendants that a killed worker left behind.
func killAll(except []int) {
	for left := descendants(except); len(left) > 0; left = descendants(except) {
		signalAll(left, syscall.SIGKILL)
		time.Sleep(10 * time.Millisecond)
	}
}
