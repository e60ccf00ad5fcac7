//go:build long

package crashfs

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestKilledProcessLeavesNoMount(t *testing.T) {
	const dirEnv = "KEYVAL_TEST_MOUNT"
	if dir := os.Getenv(dirEnv); dir != "" {
		if _, err := Mount(dir); err != nil {
			t.Skip(err)
		}
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		select {}
	}
	dir := filepath.Join(t.TempDir(), "a mount")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), dirEnv+"="+dir)
	if child.Run() == nil {
		t.Skip("needs FUSE")
	}
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		if _, err := os.Lstat(dir); errors.Is(err, os.ErrNotExist) {
			return
		}
		if time.Since(began) > time.Minute {
			t.Fatalf("%s is still there; unmounting it: error %v", dir, detach(dir))
		}
	}
}

func TestUnmountWhileAnotherNamespaceHasACopy(t *testing.T) {
	dir := t.TempDir()
	m, err := Mount(dir)
	if err != nil {
		t.Skipf("needs FUSE: %v", err)
	}
	other := exec.Command("sleep", "3600")
	other.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	started := other.Start()
	if err := m.Unmount(); err != nil {
		t.Error(err)
	}
	if started != nil {
		t.Skipf("needs root: %v", started)
	}
	_, _ = other.Process.Kill(), other.Wait()
	if mounts, err := os.ReadFile("/proc/self/mounts"); err != nil || strings.Contains(string(mounts), dir) {
		t.Errorf("%s is still mounted, error %v", dir, err)
	}
}
