//go:build unix

package program_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// unprivileged returns the attributes that run a process as a user who is subject to file permissions,
// and gives that user access to dir. Unless the test runs as root, that is the test's own user.
func unprivileged(t *testing.T, dir string) *syscall.SysProcAttr {
	t.Helper()
	attr := harness.Command(binary).SysProcAttr
	if os.Geteuid() != 0 {
		return attr
	}
	const nobody = 65534
	chmod(t, filepath.Dir(dir), 0o755) // which t.TempDir made private
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		return errors.Join(err, os.Lchown(path, nobody, nobody))
	})
	if err != nil {
		t.Fatal(err)
	}
	attr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
	return attr
}
