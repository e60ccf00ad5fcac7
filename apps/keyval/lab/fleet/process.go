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

// Process is a running program. On Linux it dies with its parent.
type Process struct {
	cmd    *exec.Cmd
	log    string
	exited chan struct{}
}

// Start runs program and appends its output to the file log.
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

// environment returns this process's environment without any node settings.
func environment() []string {
	var env []string
	for _, e := range os.Environ() {
		if !strings.HasPrefix(e, "KEYVAL_") && !strings.HasPrefix(e, "ETCD_") {
			env = append(env, e)
		}
	}
	return env
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Exited returns a channel that is closed when the process has exited.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Kill kills the process, as in a crash, and waits for it to exit.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill() // it may have exited already
	<-p.exited
}

// Stop sends SIGTERM, and kills the process if it has not exited after grace.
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

// lastLine returns the last line that the process printed.
func (p *Process) lastLine() string {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	lines := bytes.Split(bytes.TrimSpace(text), []byte("\n"))
	return string(lines[len(lines)-1])
}

// CPU returns the processor time that the process has used, in Linux's 10 ms ticks. On other
// systems it returns 0 until the process has exited.
func (p *Process) CPU() time.Duration {
	select {
	case <-p.exited:
		return p.cmd.ProcessState.UserTime() + p.cmd.ProcessState.SystemTime()
	default:
	}
	return CPUOf(p.cmd.Process.Pid)
}

// CPUOf returns the processor time of a running process: see [Process.CPU].
func CPUOf(pid int) time.Duration {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0
	}
	return cpuIn(string(stat))
}

// cpuIn parses proc_pid_stat(5). The program's name is in parentheses and may contain
// anything.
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

// Memory returns the peak resident memory of a running process on Linux, in bytes, and 0
// otherwise.
func (p *Process) Memory() int64 { return p.statusBytes("VmHWM:") }

// UnmappedMemory is like [Process.Memory] for the current resident memory, without mapped files.
func (p *Process) UnmappedMemory() int64 { return p.statusBytes("RssAnon:") }

func (p *Process) statusBytes(field string) (bytes int64) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
	if err != nil {
		return 0
	}
	_, most, _ := strings.Cut(string(status), field)
	_, _ = fmt.Sscan(most, &bytes) // 0 if it is not there
	return bytes << 10
}

// Launch starts cmd and returns a channel that receives the result of cmd.Wait. With
// SysProcAttr.Pdeathsig, Linux kills the child as soon as the thread that started it exits, so
// that thread waits for the child.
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
