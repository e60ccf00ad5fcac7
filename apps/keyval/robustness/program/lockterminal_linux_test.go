//go:build long

package program_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// terminal is a shell with job control, and its simulated user.
type terminal struct {
	t      *testing.T
	keys   *os.File
	screen harness.Output
	seen   int // bytes of the screen already matched
}

func openTerminal(t *testing.T, c *cluster) *terminal {
	t.Helper()
	return openTerminalWith(t, "HOME="+c.dir, "KEYVAL_ENDPOINTS="+c.nodes[0].HTTP)
}

func openTerminalWith(t *testing.T, env ...string) *terminal {
	t.Helper()
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal("/dev/ptmx: ", err)
	}
	term := &terminal{t: t, keys: os.NewFile(uintptr(fd), "/dev/ptmx")}
	number, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err = errors.Join(err, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0)); err != nil {
		t.Fatal(err)
	}
	tty, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	shell := exec.Command("/bin/sh", "-i")
	shell.Env = append([]string{"PS1=ready> ", "KEYVAL=" + binary}, env...)
	shell.Stdin, shell.Stdout, shell.Stderr = tty, tty, tty
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	err = shell.Start()
	_ = tty.Close() // the shell has its own copy
	if err != nil {
		t.Fatal(err)
	}
	read := make(chan struct{})
	go func() {
		_, _ = io.Copy(&term.screen, term.keys) // until it is closed
		close(read)
	}()
	t.Cleanup(func() {
		_ = shell.Process.Kill() // its children get SIGHUP from the terminal
		_ = shell.Wait()
		_ = term.keys.Close()
		<-read
	})
	return term
}

func (t *terminal) types(text string) {
	t.t.Helper()
	if _, err := t.keys.WriteString(text); err != nil {
		t.t.Fatal(err)
	}
}

// shows waits until the terminal shows text after the previous match.
func (t *terminal) shows(text string) {
	t.t.Helper()
	await(t.t, fmt.Sprintf("%q on the terminal", text), func() error {
		unseen := t.screen.String()[t.seen:]
		i := strings.Index(unseen, text)
		if i < 0 {
			return fmt.Errorf("it shows %q", unseen)
		}
		t.seen += i + len(text)
		return nil
	})
}

// A command under a lock behaves like any other: it reads from the terminal and receives Ctrl-C. It
// keeps the lock while it is suspended with Ctrl-Z.
func TestLockOnATerminal(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "inmem", 1)
	// The input is echoed too. It contains quotes, which distinguish it from the output.
	const command = `"$KEYVAL" lock -ttl=8s %s /bin/sh -c 'trap "echo inter\"\"rupted; exit 5" INT; echo star""ted; while read word; do echo got $word; done %s' %s`
	for _, test := range []struct{ name, from, stdin string }{
		{"terminal", "", ""},
		{"redirected", "</dev/tty", "</dev/null"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			term := openTerminal(t, c)
			term.shows("ready> ")
			term.types(fmt.Sprintf(command, test.name, test.from, test.stdin) + "\n")
			term.shows("started")
			term.types("this\n")
			term.shows("got this")
			term.types("\x1a") // Ctrl-Z
			term.shows("Stopped")
			if next := c.command("lock", "-wait=10s", test.name, "/bin/true"); next.Code(t) != 3 {
				t.Errorf("another client held the lock of a command that was stopped: %s", next.Tail())
			}
			term.types("fg\nthat\n")
			term.shows("got that")
			term.types("\x03") // Ctrl-C
			term.shows("interrupted")
			term.shows("ready> ")
			term.types("echo code $?\n")
			term.shows("code 5")
		})
	}
}
