package program_test

import (
	"syscall"
	"testing"
)

// unprivileged skips the test on Windows, which does not use the permissions that the test sets.
func unprivileged(t *testing.T, _ string) *syscall.SysProcAttr {
	t.Helper()
	t.Skip("the mode of a directory does not keep anyone out here")
	return nil
}
