package childprocess

import (
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// job is a command that runs behind a front.
//
// If its standard input is a terminal, it joins the front's process group, as if the shell had
// started it, so the terminal and the shell stop, continue and interrupt both. Otherwise it has its
// own group, which receives every signal that the front receives, and gets the terminal when it
// needs it.
type job struct {
	*tree
	front  int  // the front's PID
	group  int  // the front's process group
	shared bool // the command is in that group too
	gone   chan struct{}
}

// Signals returns the signals to forward to a command.
func Signals(front *Front) []os.Signal {
	if front == nil {
		return forwarded()
	}
	return append(forwarded(), syscall.SIGTSTP, syscall.SIGCONT)
}

// Start starts a command. If terminal is true, the command can read from the terminal. With a
// front, this process must have no other children, and the command's outputs must be files.
func Start(cmd *exec.Cmd, front *Front, terminal bool) (Process, error) {
	if front == nil {
		return start(cmd, terminal)
	}
	group, err := syscall.Getpgid(front.PID)
	if err != nil {
		return nil, err // the front was killed
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if terminal {
		cmd.SysProcAttr.Pgid = group
	}
	// The command would inherit an ignored signal, but does not inherit a handler.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGTTOU)
	t, err := startTree(cmd)
	signal.Ignore(syscall.SIGTTOU)
	if err != nil {
		return nil, err
	}
	if terminal {
		leaveSession(group)
	}
	j := &job{tree: t, front: front.PID, group: group, shared: terminal, gone: make(chan struct{})}
	go j.manageTerminal()
	return j, nil
}

// leaveSession moves this process out of the shell's session. Otherwise, as the command's parent,
// it would look like a shell that will continue the command after a terminal stop, when there may
// be no such shell, as under ssh or in a container. A process group leader cannot leave its
// session, so it joins group first.
func leaveSession(group int) {
	if err := syscall.Setpgid(0, group); err == nil {
		_, _ = syscall.Setsid() // on failure it stays, which affects only that case
	}
}

func (j *job) Gone() <-chan struct{} { return j.gone }

func (j *job) Forward(sig os.Signal) {
	switch number, _ := sig.(syscall.Signal); {
	case !j.shared:
		j.signalGroup(number)
	case number == syscall.SIGINT, number == syscall.SIGQUIT, number == syscall.SIGTSTP, number == syscall.SIGCONT:
		// The terminal or the shell has sent it to the whole group.
	default:
		_ = j.root.Signal(sig) // it may have exited
	}
}

func (j *job) Terminate() {
	all := descendants(nil)
	if len(all) == 0 { // or /proc is unusable
		j.Forward(syscall.SIGTERM)
	}
	signalAll(all, syscall.SIGTERM, syscall.SIGCONT) // a stopped process would not handle SIGTERM
}

func (j *job) Kill() {
	if j.shared {
		_ = j.root.Kill() // it may have exited
	} else {
		j.signalGroup(syscall.SIGKILL) // all at once, so that none can fork
	}
	signalAll(descendants(nil), syscall.SIGKILL)
}

func (j *job) signalGroup(sig syscall.Signal) { _ = syscall.Kill(-j.root.Pid, sig) } // all may have exited

// manageTerminal closes gone when all processes have exited. Until then, it hands the terminal to a
// command that has its own group and needs the terminal.
func (j *job) manageTerminal() {
	defer close(j.gone)
	for {
		select {
		case sig := <-j.stopped:
			if !j.shared {
				j.onStop(sig)
			}
		case <-j.tree.gone:
			if !j.shared && foreground() == j.root.Pid {
				setForeground(j.group)
			}
			return
		}
	}
}

// onStop handles the command being stopped by a signal.
func (j *job) onStop(by syscall.Signal) {
	switch j.remedy(by, foreground(), underShell(j.front)) {
	case giveTerminal:
		setForeground(j.root.Pid)
		j.signalGroup(syscall.SIGCONT)
	case continueGroup:
		j.signalGroup(syscall.SIGCONT)
	case notifyShell:
		_ = syscall.Kill(j.front, syscall.SIGTSTP) // it may have exited
	}
}

type remedy int

const (
	doNothing remedy = iota
	giveTerminal
	continueGroup
	notifyShell
)

// remedy decides how to handle a stop by the signal by, where holder is the terminal's foreground
// group. A command that wants the terminal gets it if the front's group has it. Otherwise the shell
// must learn that its job was stopped, unless the signal came from the shell.
func (j *job) remedy(by syscall.Signal, holder int, shell bool) remedy {
	wanted := by == syscall.SIGTTIN || by == syscall.SIGTTOU
	switch {
	case holder == 0, by == syscall.SIGSTOP: // not caused by the terminal
		return doNothing
	case wanted && (holder == j.group || !shell):
		return giveTerminal
	case !shell, wanted && holder == j.root.Pid: // it has been given the terminal since
		return continueGroup
	case wanted, holder == j.root.Pid:
		return notifyShell
	}
	return doNothing
}

// foreground returns the terminal's foreground process group, or 0.
func foreground() (group int) {
	withTerminal(func(fd int) { group, _ = unix.IoctlGetInt(fd, unix.TIOCGPGRP) })
	return group
}

func setForeground(group int) {
	withTerminal(func(fd int) {
		_ = unix.IoctlSetPointerInt(fd, unix.TIOCSPGRP, group) // on failure the shell keeps it
	})
}

func withTerminal(do func(fd int)) {
	if fd, err := unix.Open("/dev/tty", unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC, 0); err == nil {
		do(fd)
		_ = unix.Close(fd) // nothing was written
	}
}
