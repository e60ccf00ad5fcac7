//go:build long

package program_test

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// stubborn is a shell command that prints the signals that it receives, and keeps running.
const stubborn = `trap 'echo asked' TERM; echo $$; while :; do sleep 0.05; done`

// lock runs keyval lock with args, and waits until its command has printed its
// process id.
func (c *cluster) lock(args ...string) (p *process, pid int) {
	c.t.Helper()
	p = c.command(append([]string{"lock"}, args...)...)
	await(c.t, "the command under the lock", func() (err error) {
		if err := p.Ended(); err != nil {
			return err
		}
		first, _, _ := strings.Cut(p.Stdout.String(), "\n")
		pid, err = strconv.Atoi(first)
		return err
	})
	return p, pid
}

func awaitGone(t *testing.T, pid int) {
	t.Helper()
	await(t, fmt.Sprint("the end of process ", pid), func() error {
		if err := syscall.Kill(pid, 0); !errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("it is still there: %v", err)
		}
		return nil
	})
}

// Whatever happens to a lock or its holder, no command runs without the lock.
func TestLockCommand(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "inmem", 1)

	// A signal is forwarded to the command, and the next client waits until the command exits.
	first, _ := c.lock("job", "/bin/sh", "-c", `trap 'echo asked; exit 7' TERM; echo $$; while :; do sleep 0.05; done`)
	if r := runIn(t, c.dir, "lock", "-endpoints", c.nodes[0].HTTP, "-wait=0", "job", "/bin/true"); r.code != 3 || !strings.Contains(r.stderr, ", process ") {
		t.Errorf("another client held the lock, and is to be named: %+v", r)
	}
	next := c.command("lock", "job", "/bin/sh", "-c", "echo $KEYVAL_FENCING_TOKEN")
	await(t, "the waiter to name the holder", func() error {
		if said := next.Stderr.String(); !strings.Contains(said, "waiting, because another client holds the lock: ") {
			return fmt.Errorf("it said %q", said)
		}
		return nil
	})
	first.Signal(t, syscall.SIGTERM)
	if code := first.Code(t); code != 7 || !strings.HasSuffix(first.Stdout.String(), "asked\n") {
		t.Errorf("it exited with %d: %s", code, first.Tail())
	}
	if code := next.Code(t); code != 0 || len(next.Stdout.Lines()) != 1 {
		t.Errorf("the next ended with %d: %s", code, next.Tail())
	}

	// The lock is released if the command's keyval process is killed.
	orphaned, pid := c.lock("-ttl=5s", "job", "/bin/sh", "-c", "echo $$; exec sleep 1000")
	orphaned.Crash()
	awaitGone(t, pid)

	// If the cluster is lost, the command gets SIGTERM, and is killed a fifth of the TTL later.
	lost, pid := c.lock("-ttl=20s", "job", "/bin/sh", "-c", stubborn)
	kill9(c.nodes[0])
	if code := lost.Code(t); code != 1 || !strings.Contains(lost.Stderr.String(), "lost") || !strings.HasSuffix(lost.Stdout.String(), "asked\n") {
		t.Errorf("it exited with %d: %s", code, lost.Tail())
	}
	awaitGone(t, pid)
}

// workers starts one process that ignores SIGTERM and one that leaves the command's session, and prints
// their process IDs.
const workers = `
(trap '' TERM; exec sleep 1000) >/dev/null 2>&1 & echo $! >> pids
setsid sleep 1000 >/dev/null 2>&1 & echo $! >> pids
echo $$; `

// All of a command's child processes exit before another client gets the lock, however the
// command or keyval ended.
func TestLockKillsChildProcesses(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "inmem", 1)
	for _, test := range []struct {
		name, command string
		end           func(*testing.T, *process)
		code          int
	}{
		{"by itself", "exit 7", func(*testing.T, *process) {}, 7},
		{"when told to", "exec sleep 1000", func(t *testing.T, p *process) { p.Signal(t, syscall.SIGTERM) }, 128 + 15},
		{"its key deleted", "exec sleep 1000", func(*testing.T, *process) {
			c.keyval("del", "-prefix", "_locks/"+url.PathEscape("its key deleted")+"/")
		}, 1},
		{"keyval killed", "exec sleep 1000", func(_ *testing.T, p *process) { p.Crash() }, -1},
		{"the process behind it killed", "exec sleep 1000", func(t *testing.T, p *process) {
			for _, pid := range childrenOf(t, p.Cmd.Process.Pid) {
				if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
					t.Error(err)
				}
			}
		}, 128 + 9},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			p, _ := c.lock("-ttl=10s", test.name, "/bin/sh", "-c", "cd '"+dir+"';"+workers+test.command)
			test.end(t, p)
			if code := p.Code(t); code != test.code {
				t.Errorf("it exited with %d, want %d: %s", code, test.code, p.Tail())
			}
			if next := c.command("lock", test.name, "/bin/true"); next.Code(t) != 0 {
				t.Errorf("the next ended with %s", next.Tail())
			}
			b, err := os.ReadFile(filepath.Join(dir, "pids"))
			if err != nil {
				t.Fatal(err)
			}
			for pid := range strings.FieldsSeq(string(b)) {
				if cmdline, err := os.ReadFile("/proc/" + pid + "/cmdline"); err == nil && len(cmdline) > 0 {
					t.Errorf("process %s runs on beside the next holder: %q", pid, cmdline)
					exec.Command("kill", "-9", pid).Run() //nolint:errcheck // it may have exited already
				}
			}
		})
	}
}

func childrenOf(t *testing.T, parent int) (pids []int) {
	t.Helper()
	out, err := exec.Command("ps", "-o", "pid=", "--ppid", strconv.Itoa(parent)).Output()
	if err != nil {
		t.Fatal("ps: ", err)
	}
	for field := range strings.FieldsSeq(string(out)) {
		pid, err := strconv.Atoi(field)
		if err != nil {
			t.Fatal(err)
		}
		pids = append(pids, pid)
	}
	return pids
}

// As process 1 of a container, keyval inherits orphaned processes.
func TestLockAsInitProcess(t *testing.T) {
	t.Parallel()
	harness.NeedRoot(t)
	c := startCluster(t, "inmem", 1)
	const orphan = `orphan=$( (true & echo $!) ); while kill -0 $orphan 2>/dev/null; do sleep 0.05; done; echo $$ collected; exit 7`
	for _, proc := range []string{"--mount-proc", "--mount"} { // with the latter, /proc shows the processes outside
		p := startProcess(t, newCommand("/usr/bin/unshare", c.dir,
			[]string{"HOME=" + c.dir, "KEYVAL_ENDPOINTS=" + c.nodes[0].HTTP},
			"--pid", "--fork", "--kill-child", proc, binary, "lock", "job", "/bin/sh", "-c", orphan))
		if code := p.Code(t); code != 7 || !strings.HasSuffix(p.Stdout.String(), " collected\n") {
			t.Errorf("%s: it ended with %d: %s", proc, code, p.Tail())
		}
	}
}

// Deleting all keys reports whose locks were deleted, and stops their commands.
func TestDeletingAllKeysReleasesLocks(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "inmem", 1)
	holder, pid := c.lock("job", "/bin/sh", "-c", "echo $$; exec sleep 1000")
	deletion := runIn(t, c.dir, "del", "-endpoints", c.nodes[0].HTTP, "-o", "raw", "-all")
	if deletion.code != 0 || deletion.stdout != "1\n" || !strings.Contains(deletion.stderr, `has lost the lock "job"`) {
		t.Errorf("del: %+v", deletion)
	}
	if code := holder.Code(t); code != 1 || !strings.Contains(holder.Stderr.String(), "its key _locks/job/") || !strings.Contains(holder.Stderr.String(), " was deleted") {
		t.Errorf("the lock's command ended with %d: %s", code, holder.Tail())
	}
	awaitGone(t, pid)
}
