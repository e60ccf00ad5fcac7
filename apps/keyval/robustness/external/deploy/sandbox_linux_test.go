//go:build long

package deploy

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// A sandbox is a thread with its own network and mount namespaces. Processes started on it share them,
// and are killed when it ends. The kernel then removes the namespaces.
type sandbox struct {
	calls  chan func()
	closed chan struct{}
	net    string // the path of its network namespace
}

func newSandbox() (*sandbox, error) {
	s := &sandbox{calls: make(chan func()), closed: make(chan struct{})}
	ready := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so nothing else runs on this thread
		s.net = fmt.Sprintf("/proc/%d/task/%d/ns/net", os.Getpid(), unix.Gettid())
		err := unix.Unshare(unix.CLONE_NEWNET | unix.CLONE_NEWNS)
		if err == nil {
			err = unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")
		}
		ready <- err
		for {
			select {
			case f := <-s.calls:
				f()
			case <-s.closed:
				return
			}
		}
	}()
	if err := <-ready; err != nil {
		s.close()
		return nil, fmt.Errorf("make a network and mounts: %w", err)
	}
	return s, nil
}

func (s *sandbox) close() { close(s.closed) }

// do calls f on the thread. Sockets that f opens belong to the sandbox.
func (s *sandbox) do(f func() error) error {
	done := make(chan error)
	select {
	case s.calls <- func() { done <- f() }:
		return <-done
	case <-s.closed:
		return errors.New("the sandbox is closed")
	}
}

// ip runs commands of ip(8).
func (s *sandbox) ip(commands ...string) error {
	return s.do(func() error {
		cmd := exec.Command("ip", "-batch", "-")
		cmd.Stdin = strings.NewReader(strings.Join(commands, "\n"))
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("ip: %w: %s", err, out)
		}
		return nil
	})
}

// control lets a [net.Dialer] connect from inside the sandbox. It replaces the dialer's socket with one
// that was created there.
func (s *sandbox) control(_, _ string, conn syscall.RawConn) error {
	var err error
	outer := conn.Control(func(fd uintptr) {
		err = s.do(func() error {
			inside, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
			if err != nil {
				return err
			}
			defer unix.Close(inside) //nolint:errcheck // the duplicate stays open
			return unix.Dup3(inside, int(fd), unix.O_CLOEXEC)
		})
	})
	if outer != nil {
		return outer
	}
	return err
}

// A pod's address can be reused as soon as the pod is removed.
func TestRemovedPodHasNoNetwork(t *testing.T) {
	c := newCluster(t, read(t, "open"))
	c.start(0, c.newHost())
	if err := c.scale(0); err != nil {
		t.Fatal(err)
	}
	if err := c.net.do(func() error {
		left, err := net.Interfaces()
		for _, i := range left {
			if i.Name != "lo" && i.Name != "pods" {
				err = errors.Join(err, fmt.Errorf("%s is still there", i.Name))
			}
		}
		return err
	}); err != nil {
		t.Error(err)
	}
}
