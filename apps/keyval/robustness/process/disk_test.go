//go:build linux && long

package process

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

func testDisk(t *testing.T) *disk {
	t.Helper()
	dir := t.TempDir()
	harness.Need(t, "a disk of its own", canMount(dir))
	d, err := newDisk(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.remove(); err != nil {
			t.Error(err)
		}
	})
	return d
}

// Other tests create mount namespaces, which copy the mounts of the disks.
func TestDiskReturnsDespiteAnotherNamespace(t *testing.T) {
	d := testDisk(t)
	other := exec.Command("sleep", "60")
	other.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if err := other.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = other.Process.Kill(), other.Wait() }() // Wait reports the kill
	for _, do := range []func() error{d.cutPower, d.unmount, d.mount} {
		if err := do(); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(d.at, "file"), nil, 0o600); err != nil {
		t.Error(err)
	}
}

func TestUnmountWaitsForOpenFiles(t *testing.T) {
	d := testDisk(t)
	child := exec.Command("sleep", "0.3")
	child.Dir = d.at
	for _, do := range []func() error{child.Start, d.unmount, child.Wait, d.mount} {
		if err := do(); err != nil {
			t.Error(err)
		}
	}
}

// Data that filled a disk must not reappear if the power is cut soon after its removal. The node would
// never have space again.
func TestDiskStaysEmptied(t *testing.T) {
	d := testDisk(t)
	empty, err := d.fill()
	if err != nil {
		t.Fatal(err)
	}
	for _, do := range []func() error{d.sync, empty, d.cutPower, d.unmount, d.mount} {
		if err := do(); err != nil {
			t.Fatal(err)
		}
	}
	var s unix.Statfs_t
	if err := unix.Statfs(d.at, &s); err != nil || s.Bfree < s.Blocks/2 {
		t.Errorf("%d of %d blocks are free, %v", s.Bfree, s.Blocks, err)
	}
}

// A node that outlived its disk could acknowledge a write that the disk has dropped.
func TestNodeDoesNotSeePowerCut(t *testing.T) {
	d := testDisk(t)
	for range 10 {
		writer := exec.Command("sh", "-c", "exec 3>>file; echo; while echo >&3; do :; done; echo failed")
		writer.Dir = d.at
		out, err := writer.StdoutPipe()
		if err := errors.Join(err, writer.Start()); err != nil {
			t.Fatal(err)
		}
		_, err = out.Read(make([]byte, 1))
		err = errors.Join(err, (&node{disk: d, Process: &fleet.Process{Cmd: writer}}).cutPower())
		seen, readErr := io.ReadAll(out)
		_ = writer.Wait() // reports the kill
		if err := errors.Join(err, readErr, d.unmount(), d.mount()); err != nil {
			t.Fatal(err)
		}
		if len(seen) > 0 {
			t.Fatal("the process saw its disk fail")
		}
	}
}
