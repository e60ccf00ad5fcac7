package childprocess

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
)

func forwarded() []os.Signal { return append(cmdline.StopSignals(), syscall.SIGQUIT) }

// job is a command in a job object, which also contains all its descendants. Windows kills them
// when this process exits for any reason.
type job struct {
	object windows.Handle
	ended  chan error
	gone   chan struct{}
}

func start(cmd *exec.Cmd, _ bool) (_ Process, err error) {
	object, err := newJobObject()
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, windows.CloseHandle(object))
		}
	}()
	// Start it suspended until it is in the job, so that no child it starts can escape.
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.CREATE_SUSPENDED}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	if err := assignToJob(object, uint32(cmd.Process.Pid)); err != nil {
		return nil, errors.Join(err, cmd.Process.Kill(), exitError(cmd.Wait()))
	}
	j := &job{object: object, ended: make(chan error, 1), gone: make(chan struct{})}
	go func() {
		j.ended <- exitError(cmd.Wait())
		for j.running() {
			time.Sleep(10 * time.Millisecond)
		}
		close(j.gone)
	}()
	return j, nil
}

func newJobObject() (windows.Handle, error) {
	object, err := windows.CreateJobObject(nil, nil)
	if err != nil {
		return 0, os.NewSyscallError("CreateJobObject", err)
	}
	var limits windows.JOBOBJECT_EXTENDED_LIMIT_INFORMATION
	limits.BasicLimitInformation.LimitFlags = windows.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE
	_, err = windows.SetInformationJobObject(object, windows.JobObjectExtendedLimitInformation,
		uintptr(unsafe.Pointer(&limits)), uint32(unsafe.Sizeof(limits)))
	if err != nil {
		return 0, errors.Join(os.NewSyscallError("SetInformationJobObject", err), windows.CloseHandle(object))
	}
	return object, nil
}

// assignToJob assigns a suspended process to a job and resumes it.
func assignToJob(object windows.Handle, pid uint32) error {
	process, err := windows.OpenProcess(windows.PROCESS_SET_QUOTA|windows.PROCESS_TERMINATE, false, pid)
	if err != nil {
		return os.NewSyscallError("OpenProcess", err)
	}
	defer windows.CloseHandle(process) //nolint:errcheck // nothing to do on failure
	if err := windows.AssignProcessToJobObject(object, process); err != nil {
		return os.NewSyscallError("AssignProcessToJobObject", err)
	}
	return resume(pid)
}

// resume resumes a new process, which has a single thread.
func resume(pid uint32) error {
	threads, err := windows.CreateToolhelp32Snapshot(windows.TH32CS_SNAPTHREAD, 0)
	if err != nil {
		return os.NewSyscallError("CreateToolhelp32Snapshot", err)
	}
	defer windows.CloseHandle(threads) //nolint:errcheck // read-only
	entry := windows.ThreadEntry32{Size: uint32(unsafe.Sizeof(windows.ThreadEntry32{}))}
	for err = windows.Thread32First(threads, &entry); err == nil; err = windows.Thread32Next(threads, &entry) {
		if entry.OwnerProcessID != pid {
			continue
		}
		thread, err := windows.OpenThread(windows.THREAD_SUSPEND_RESUME, false, entry.ThreadID)
		if err != nil {
			return os.NewSyscallError("OpenThread", err)
		}
		_, err = windows.ResumeThread(thread)
		return errors.Join(os.NewSyscallError("ResumeThread", err), windows.CloseHandle(thread))
	}
	return os.NewSyscallError("Thread32Next", err)
}

// accounting is JOBOBJECT_BASIC_ACCOUNTING_INFORMATION.
type accounting struct {
	userTime, kernelTime, periodUserTime, periodKernelTime int64
	pageFaults, processes, active, terminated              uint32
}

// running reports whether any process in the job is running.
func (j *job) running() bool {
	var now accounting
	err := windows.QueryInformationJobObject(j.object, windows.JobObjectBasicAccountingInformation,
		uintptr(unsafe.Pointer(&now)), uint32(unsafe.Sizeof(now)), nil)
	return err == nil && now.active > 0
}

func (j *job) Ended() <-chan error   { return j.ended }
func (j *job) Gone() <-chan struct{} { return j.gone }

// Forward kills the job, since Windows has no signals to forward.
func (j *job) Forward(os.Signal) { j.Kill() }

// Terminate kills the job, since Windows has no way to ask it to exit.
func (j *job) Terminate() { j.Kill() }

func (j *job) Kill() { _ = windows.TerminateJobObject(j.object, 1) } // it may have exited
