//go:build !linux

package program_test

import "syscall"

func dieWithParent() *syscall.SysProcAttr { return nil }
