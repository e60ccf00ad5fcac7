//go:build linux

package process

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// router lies between nodes that have a namespace each. What they send each other passes
// its kernel, which drops it where a link is cut: neither node learns of it. Clients live
// in the router's own namespace, and reach all.
type router struct {
	inside *namespace
	nodes  []*namespace
	cuts   []string // as ip-rule(8) has them
}

func newRouter(nodes int) (*router, error) {
	r := new(router)
	var err error
	if r.inside, err = newNamespace(); err != nil {
		return nil, err
	}
	err = r.inside.do(func() error { return os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0) })
	for i := 0; i < nodes && err == nil; i++ {
		err = r.connect(i)
	}
	if err != nil {
		r.close()
		return nil, err
	}
	return r, nil
}

// connect makes the namespace of a node and its cable.
func (r *router) connect(i int) error {
	node, err := newNamespace()
	if err != nil {
		return err
	}
	r.nodes = append(r.nodes, node)
	return errors.Join(
		r.inside.ip(
			fmt.Sprintf("link add %s type veth peer name eth0 netns %s", cable(i), node.path()),
			fmt.Sprintf("addr add 10.0.%d.1/24 dev %s", i, cable(i)),
			fmt.Sprintf("link set %s up", cable(i)),
		),
		node.ip(
			"link set lo up",
			fmt.Sprintf("addr add %s/24 dev eth0", r.host(i)),
			"link set eth0 up",
			fmt.Sprintf("route add default via 10.0.%d.1", i),
		),
	)
}

// cable is the router's interface to a node.
func cable(node int) string { return fmt.Sprint("node", node) }

// host is where others reach a node.
func (r *router) host(node int) string { return fmt.Sprintf("10.0.%d.2", node) }

// cut drops what nodes send over some links, each from one node to another, and over no
// others.
func (r *router) cut(links ...[2]int) error {
	var change []string
	for _, c := range r.cuts {
		change = append(change, "rule del "+c)
	}
	r.cuts = nil
	for _, l := range links {
		c := fmt.Sprintf("iif %s to %s blackhole", cable(l[0]), r.host(l[1]))
		r.cuts = append(r.cuts, c)
		change = append(change, "rule add "+c)
	}
	return r.inside.ip(change...)
}

func (r *router) close() {
	for _, n := range append(r.nodes, r.inside) {
		_ = n.file.Close() // nothing was written
	}
}

// ip runs commands of ip(8) in the namespace.
func (s *namespace) ip(commands ...string) error {
	return s.do(func() error {
		ip := exec.Command("ip", "-batch", "-")
		ip.Stdin = strings.NewReader(strings.Join(commands, "\n"))
		if out, err := ip.CombinedOutput(); err != nil {
			return fmt.Errorf("ip: %w: %s", err, out)
		}
		return nil
	})
}

// namespace is a network of its own, with interfaces, addresses and routes that only the
// processes in it have. The kernel removes it when nobody holds the file and no process
// is left: however this process ends, nothing of it stays.
type namespace struct{ file *os.File }

func newNamespace() (*namespace, error) {
	var s namespace
	err := onThread(func() (err error) {
		if err = unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("make a network namespace: %w", err)
		}
		s.file, err = os.Open("/proc/thread-self/ns/net")
		return err
	})
	return &s, err
}

// path is where other processes find it, for as long as this one holds it.
func (s *namespace) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), s.file.Fd()) }

// command is one that is to run in the namespace, or in that of this process if there is
// none.
func (s *namespace) command(name string, args ...string) *exec.Cmd {
	if s == nil {
		return exec.Command(name, args...)
	}
	return exec.Command("nsenter", append([]string{"--net=" + s.path(), name}, args...)...)
}

// do calls f on a thread in the namespace. What it starts and opens there stays there.
func (s *namespace) do(f func() error) error {
	return onThread(func() error {
		if err := unix.Setns(int(s.file.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("enter a network namespace: %w", err)
		}
		return f()
	})
}

// onThread calls f on a thread that ends with it.
func onThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		done <- f()
	}()
	return <-done
}

// control is for a [net.Dialer] that connects from within the namespace. It puts a socket
// of the namespace in the place of the one that was made outside: to connect on a thread
// inside would take a thread for each connection that is being made.
func (s *namespace) control(_, _ string, conn syscall.RawConn) error {
	var err error
	outer := conn.Control(func(fd uintptr) {
		err = s.do(func() error {
			inside, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
			if err != nil {
				return err
			}
			defer unix.Close(inside) //nolint:errcheck // the other descriptor stays
			return unix.Dup3(inside, int(fd), unix.O_CLOEXEC)
		})
	})
	if outer != nil {
		return outer
	}
	return err
}
