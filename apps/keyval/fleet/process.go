package fleet

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Process is a program that runs. On Linux it ends with the one that started it.
type Process struct {
	cmd    *exec.Cmd
	log    string
	exited chan struct{}
}

// Start runs program. What it prints is added to the file log.
func Start(log, program string, args ...string) (*Process, error) {
	to, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer to.Close() //nolint:errcheck // the process has its own descriptor
	p := &Process{cmd: exec.Command(program, args...), log: log, exited: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = to, to
	p.cmd.Env = environment()
	p.cmd.SysProcAttr = attributes()
	ended, err := Launch(p.cmd)
	if err != nil {
		return nil, err
	}
	go func() {
		<-ended //nolint:errcheck // ProcessState has how
		close(p.exited)
	}()
	return p, nil
}

// environment is this process's, without the settings of a node that it may have.
func environment() []string {
	var env []string
	for _, e := range os.Environ() {
		if !strings.HasPrefix(e, "KEYVAL_") && !strings.HasPrefix(e, "ETCD_") {
			env = append(env, e)
		}
	}
	return env
}

// Exited is closed when the process has ended.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Kill ends the process as a crash would, and waits until it is gone.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill() // it may have ended by itself
	<-p.exited
}

// Stop asks the process to end, and kills it when it takes longer than grace.
func (p *Process) Stop(grace time.Duration) {
	if p.cmd.Process.Signal(syscall.SIGTERM) == nil {
		select {
		case <-p.exited:
			return
		case <-time.After(grace):
		}
	}
	p.Kill()
}

// lastWords is the last line that the process printed.
func (p *Process) lastWords() string {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	lines := bytes.Split(bytes.TrimSpace(text), []byte("\n"))
	return string(lines[len(lines)-1])
}

// CPU is the processor time that the process has used, in the steps of 10 ms that Linux
// counts in. Elsewhere it is known only of a process that has ended, and 0 before.
func (p *Process) CPU() time.Duration {
	select {
	case <-p.exited:
		return p.cmd.ProcessState.UserTime() + p.cmd.ProcessState.SystemTime()
	default:
	}
	return CPUOf(p.cmd.Process.Pid)
}

// CPUOf is the processor time that a process has used which runs, as [Process.CPU] has it.
func CPUOf(pid int) time.Duration {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0
	}
	return cpuIn(string(stat))
}

// cpuIn reads proc_pid_stat(5). The name of the program is in parentheses and may have
// anything in it.
func cpuIn(stat string) time.Duration {
	const user, system = 11, 12 // counted from what follows the name
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	if len(fields) <= system {
		return 0
	}
	var ticks int64
	for _, f := range []string{fields[user], fields[system]} {
		n, err := strconv.ParseInt(f, 10, 64)
		if err != nil {
			return 0
		}
		ticks += n
	}
	return time.Duration(ticks) * 10 * time.Millisecond
}

// Memory is the most memory that the process has had since its start, in bytes, while it
// runs and on Linux; 0 else.
func (p *Process) Memory() (bytes int64) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
	if err != nil {
		return 0
	}
	_, most, _ := strings.Cut(string(status), "VmHWM:")
	_, _ = fmt.Sscan(most, &bytes) // 0 if it is not there
	return bytes << 10
}

// Launch starts cmd and tells when it has ended, with what cmd.Wait returned. Where
// Linux is to end a child with its parent (SysProcAttr.Pdeathsig), it does so as soon
// as the thread that started it is gone, which therefore waits for the child.
func Launch(cmd *exec.Cmd) (ended <-chan error, err error) {
	started, done := make(chan error), make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			done <- cmd.Wait()
		}
	}()
	return done, <-started
}
