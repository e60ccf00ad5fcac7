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

// router connects nodes that each have a network namespace. The kernel routes their
// traffic and silently drops it on cut links. Clients run in the router's own namespace
// and can reach all nodes.
type router struct {
	inside *namespace
	nodes  []*namespace
	cuts   []string // in the syntax of ip-rule(8)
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

// connect creates a node's namespace and its veth pair.
func (r *router) connect(i int) error {
	node, err := newNamespace()
	if err != nil {
		return err
	}
	r.nodes = append(r.nodes, node)
	return errors.Join(
		r.inside.ip(
			fmt.Sprintf("link add %s type veth peer name eth0 netns %s", veth(i), node.path()),
			fmt.Sprintf("addr add 10.0.%d.1/24 dev %s", i, veth(i)),
			fmt.Sprintf("link set %s up", veth(i)),
		),
		node.ip(
			"link set lo up",
			fmt.Sprintf("addr add %s/24 dev eth0", r.host(i)),
			"link set eth0 up",
			fmt.Sprintf("route add default via 10.0.%d.1", i),
		),
	)
}

// veth returns the name of the router's interface to a node.
func veth(node int) string { return fmt.Sprint("node", node) }

// host returns the IP address of a node.
func (r *router) host(node int) string { return fmt.Sprintf("10.0.%d.2", node) }

// cut drops the traffic on the given directed links and restores all others.
func (r *router) cut(links ...[2]int) error {
	var change []string
	for _, c := range r.cuts {
		change = append(change, "rule del "+c)
	}
	r.cuts = nil
	for _, l := range links {
		c := fmt.Sprintf("iif %s to %s blackhole", veth(l[0]), r.host(l[1]))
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

// ip runs ip(8) commands in the namespace.
func (ns *namespace) ip(commands ...string) error {
	return ns.do(func() error {
		ip := exec.Command("ip", "-batch", "-")
		ip.Stdin = strings.NewReader(strings.Join(commands, "\n"))
		if out, err := ip.CombinedOutput(); err != nil {
			return fmt.Errorf("ip: %w: %s", err, out)
		}
		return nil
	})
}

// namespace is a network namespace, with its own interfaces, addresses and routes. The
// kernel removes it once the file is closed and no process is left in it, so nothing leaks
// however this process ends.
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

// path returns a path to the namespace, valid while this process holds it open.
func (ns *namespace) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), ns.file.Fd()) }

// command returns a command that runs in the namespace, or in the current one if ns is nil.
func (ns *namespace) command(name string, args ...string) *exec.Cmd {
	if ns == nil {
		return exec.Command(name, args...)
	}
	return exec.Command("nsenter", append([]string{"--net=" + ns.path(), name}, args...)...)
}

// do calls f on a thread in the namespace. Processes and sockets that f creates stay
// there.
func (ns *namespace) do(f func() error) error {
	return onThread(func() error {
		if err := unix.Setns(int(ns.file.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("enter a network namespace: %w", err)
		}
		return f()
	})
}

// onThread calls f on a thread that exits afterwards.
func onThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		done <- f()
	}()
	return <-done
}

// control is a [net.Dialer] Control function that connects from within the namespace. It
// replaces the dialer's socket with one created in the namespace. Dialing on a thread
// inside would need one thread per pending connection.
func (ns *namespace) control(_, _ string, conn syscall.RawConn) error {
	var err error
	outer := conn.Control(func(fd uintptr) {
		err = ns.do(func() error {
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
