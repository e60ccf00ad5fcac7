package fleet

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// A Process is one run of a program.
type Process struct {
	Cmd    *exec.Cmd
	Exited <-chan struct{} // closed once it has exited and its output is complete

	log     string
	offset  int64 // where its output begins in the log
	mayExit atomic.Bool
}

// Start runs program and appends its output to the file log. On Linux it dies with its parent.
func Start(log, program string, args ...string) (*Process, error) {
	return StartCommand(log, command(program, args...))
}

func command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Env, cmd.SysProcAttr = environment(), attributes()
	return cmd
}

// StartCommand starts cmd, and appends its output to the file log. The writers that cmd already has
// get the output too.
func StartCommand(log string, cmd *exec.Cmd) (*Process, error) {
	file, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	cmd.Stdout, cmd.Stderr = tee(cmd.Stdout, file), tee(cmd.Stderr, file)
	ended, err := Launch(cmd)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	exited := make(chan struct{})
	go func() {
		<-ended          //nolint:errcheck // ProcessState has how
		_ = file.Close() // it is only a log
		close(exited)
	}()
	return &Process{Cmd: cmd, Exited: exited, log: log, offset: info.Size()}, nil
}

// tee returns a writer to both w and file. Without w, a process writes to the file directly.
func tee(w io.Writer, file *os.File) io.Writer {
	if w == nil {
		return file
	}
	return io.MultiWriter(w, file)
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
func (p *Process) PID() int { return p.Cmd.Process.Pid }

// Running reports whether the process has not exited yet.
func (p *Process) Running() bool {
	select {
	case <-p.Exited:
		return false
	default:
		return true
	}
}

// MayExit declares that an exit is no failure. Crash, Kill and Stop imply it.
func (p *Process) MayExit() { p.mayExit.Store(true) }

// Failed reports whether the process has exited without a call of [Process.MayExit].
func (p *Process) Failed() bool { return !p.Running() && !p.mayExit.Load() }

// Crash sends SIGKILL, and does not wait.
func (p *Process) Crash() {
	p.MayExit()
	_ = p.Cmd.Process.Kill() // it may have exited already
}

// Kill sends SIGKILL, and waits until the process has exited.
func (p *Process) Kill() {
	p.Crash()
	<-p.Exited
}

// Stop sends SIGTERM, and kills the process if it has not exited after grace.
func (p *Process) Stop(grace time.Duration) {
	p.MayExit()
	if p.Cmd.Process.Signal(syscall.SIGTERM) == nil {
		select {
		case <-p.Exited:
		case <-time.After(grace):
		}
	}
	p.Kill()
}

// Output returns what the log has gained since the process started, or why it cannot be read.
func (p *Process) Output() string {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(text[min(p.offset, int64(len(text))):])
}

// LastWords returns the first line of a panic or a race report, or else the last line of the output.
func (p *Process) LastWords() string {
	text := "\n" + p.Output()
	for _, sign := range []string{"\npanic: ", "\nfatal error: ", "\nWARNING: DATA RACE"} {
		if i := strings.LastIndex(text, sign); i >= 0 {
			line, _, _ := strings.Cut(text[i+1:], "\n")
			return line
		}
	}
	text = strings.TrimSpace(text)
	return cmp.Or(text[strings.LastIndexByte(text, '\n')+1:], "it printed nothing")
}

// CPU returns the processor time that the process has used, in Linux's 10 ms ticks. On other
// systems it returns 0 until the process has exited.
func (p *Process) CPU() time.Duration {
	if !p.Running() {
		return p.Cmd.ProcessState.UserTime() + p.Cmd.ProcessState.SystemTime()
	}
	return CPUOf(p.Cmd.Process.Pid)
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
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Cmd.Process.Pid))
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
