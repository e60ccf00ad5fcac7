//go:build unix

package childprocess

import (
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

// group is a command and its process group. On a terminal it is only the command, which must share
// this process's group to be able to read from the terminal.
type group struct {
	command *os.Process
	own     bool
	ended   chan error
	gone    chan struct{}
	killed  chan struct{} // signaled by Kill
}

// reapTimeout is how long to wait for killed processes to be reaped. A zombie that is never reaped
// stays in the group, although it no longer runs.
const reapTimeout = time.Second

func start(cmd *exec.Cmd, terminal bool) (Process, error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: !terminal}
	endWithParent(cmd.SysProcAttr)
	waited, err := fleet.Launch(cmd)
	if err != nil {
		return nil, err
	}
	g := &group{
		command: cmd.Process, own: !terminal,
		ended: make(chan error, 1), gone: make(chan struct{}), killed: make(chan struct{}, 1),
	}
	go func() {
		g.ended <- exitError(<-waited)
		g.awaitGroup()
		close(g.gone)
	}()
	return g, nil
}

// awaitGroup blocks until the process group is empty.
func (g *group) awaitGroup() {
	var timeout <-chan time.Time
	poll := time.NewTicker(10 * time.Millisecond)
	defer poll.Stop()
	for g.own && syscall.Kill(-g.command.Pid, 0) == nil {
		select {
		case <-g.killed:
			if timeout == nil {
				timeout = time.After(reapTimeout)
			}
		case <-timeout:
			return
		case <-poll.C:
		}
	}
}

func (g *group) Ended() <-chan error   { return g.ended }
func (g *group) Gone() <-chan struct{} { return g.gone }

func (g *group) Forward(sig os.Signal) {
	// The terminal has already sent SIGINT and SIGQUIT to a command that shares our group.
	if g.own || sig != os.Interrupt && sig != syscall.SIGQUIT {
		g.signal(sig)
	}
}

func (g *group) Terminate() {
	g.signal(syscall.SIGTERM)
	g.signal(syscall.SIGCONT) // a stopped process would not handle SIGTERM
}

func (g *group) Kill() {
	g.signal(syscall.SIGKILL)
	select {
	case g.killed <- struct{}{}:
	default:
	}
}

func (g *group) signal(sig os.Signal) {
	if number, known := sig.(syscall.Signal); known && g.own {
		_ = syscall.Kill(-g.command.Pid, number) // all may have exited
		return
	}
	_ = g.command.Signal(sig)
}
