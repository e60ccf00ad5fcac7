//go:build unix && !linux

package childprocess

import "syscall"

// endWithParent does nothing: only Linux supports it.
func endWithParent(*syscall.SysProcAttr) {}
