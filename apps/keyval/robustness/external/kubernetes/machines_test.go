//go:build long && linux

package kubernetes

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// A machine is a directory and a network namespace that leads only to the other machines.
type machine struct {
	p              *kubeadmCluster
	name, ip, root string
	namespace      *os.File
}

// startMachines connects machines to a bridge in the first one's namespace. It skips the test without root.
func startMachines(p *kubeadmCluster, count int) (all []*machine) {
	p.t.Helper()
	for i := 1; i <= count; i++ {
		m := &machine{p: p, name: fmt.Sprint("cp", i), ip: fmt.Sprint("192.0.2.", i)}
		m.root = filepath.Join(p.dir, m.name)
		err := onOwnThread(func() (err error) {
			if err = unix.Unshare(unix.CLONE_NEWNET); err == nil {
				m.namespace, err = os.Open("/proc/thread-self/ns/net")
			}
			return err
		})
		harness.Need(p.t, "root, for network namespaces", err)
		p.t.Cleanup(func() { _ = m.namespace.Close() })
		if all = append(all, m); i == 1 {
			m.configureNetwork("link add eth0 type bridge")
		} else {
			all[0].configureNetwork(fmt.Sprintf("link add %s master eth0 up type veth peer name eth0 netns %s", m.name, m.namespacePath()))
		}
		m.configureNetwork("link set lo up", "link set eth0 up", "address add "+m.ip+"/24 dev eth0")
	}
	return all
}

// onOwnThread calls f on a thread that exits afterwards, so f may change the thread's namespace. It avoids
// the main thread, which never exits, and whose namespace other tests see in /proc/net.
func onOwnThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() == os.Getpid() {
			defer runtime.UnlockOSThread()
			done <- onOwnThread(f)
			return
		}
		done <- f()
	}()
	return <-done
}

func (m *machine) namespacePath() string {
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), m.namespace.Fd())
}

func (m *machine) configureNetwork(commands ...string) {
	m.p.t.Helper()
	for _, command := range commands {
		m.wait(m.start("ip", strings.Fields(command)...))
	}
}

// nsenter returns the arguments with which nsenter runs a command on the machine. The command inherits
// no variables, such as proxies that it could not reach.
func (m *machine) nsenter(command ...string) []string {
	return append([]string{"--net=" + m.namespacePath(), "env", "-i", "PATH=" + os.Getenv("PATH")}, command...)
}

// A result is the output of a program that has ended. The error repeats it.
type result struct {
	output string
	err    error
}

// start starts a program on the machine.
func (m *machine) start(name string, args ...string) <-chan result {
	cmd := exec.CommandContext(m.p.t.Context(), "nsenter", append(m.nsenter(name), args...)...)
	ended := make(chan result, 1)
	go func() {
		out, err := cmd.CombinedOutput()
		if err != nil {
			err = fmt.Errorf("%s %s on %s: %w\n%s", filepath.Base(name), strings.Join(args, " "), m.name, err, out)
		}
		ended <- result{string(out), err}
	}()
	return ended
}

// wait returns the output of a started program, which must succeed.
func (m *machine) wait(ended <-chan result) string {
	m.p.t.Helper()
	r := <-ended
	if r.err != nil {
		m.p.t.Fatal(r.err)
	}
	return r.output
}

// run starts a program on the machine that must keep running.
func (m *machine) run(name string, command ...string) *fleet.Process {
	m.p.t.Helper()
	name = m.name + "-" + name
	log := filepath.Join(m.p.dir, name+".log")
	process, err := fleet.Start(log, "nsenter", m.nsenter(command...)...)
	if err != nil {
		m.p.t.Fatal(err)
	}
	m.p.running[name] = process
	m.p.t.Cleanup(process.Kill)
	return process
}

// dial connects from the machine to an IP address.
func (m *machine) dial(ctx context.Context, network, addr string) (conn net.Conn, err error) {
	err = onOwnThread(func() (err error) {
		if err = unix.Setns(int(m.namespace.Fd()), unix.CLONE_NEWNET); err == nil {
			conn, err = new(net.Dialer).DialContext(ctx, network, addr)
		}
		return err
	})
	return conn, err
}

func (m *machine) read(name string) []byte {
	m.p.t.Helper()
	content, err := os.ReadFile(filepath.Join(m.root, name))
	if err != nil {
		m.p.t.Fatal(err)
	}
	return content
}

func (m *machine) write(name string, content []byte) {
	m.p.t.Helper()
	if err := os.MkdirAll(filepath.Dir(filepath.Join(m.root, name)), 0o700); err != nil {
		m.p.t.Fatal(err)
	}
	m.p.write(filepath.Join(m.name, name), content)
}
