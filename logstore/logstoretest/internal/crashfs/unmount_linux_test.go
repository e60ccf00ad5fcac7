package crashfs

import (
	"errors"
	"os"
	"syscall"
	"testing"
)

func TestUnmountWhileBusy(t *testing.T) {
	dir := t.TempDir()
	m, err := Mount(dir)
	if err != nil {
		t.Skipf("needs FUSE: %v", err)
	}
	fd, err := syscall.Open(dir, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err := errors.Join(err, m.unmount(0), os.Remove(dir), syscall.Close(fd)); err != nil {
		t.Error(err)
	}
}
