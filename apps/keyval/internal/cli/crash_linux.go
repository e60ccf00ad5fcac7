package cli

import "syscall"

// disableCoreDumps keeps a core dump, with all keys and values, from being written to a disk that may be
// full. A limit of 0 is not enough: when cores are piped to a program, as with systemd, the kernel
// honors only a limit of 1 (see core(5), and do_coredump in fs/coredump.c).
func disableCoreDumps() {
	var core syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_CORE, &core) == nil && core.Cur > 1 {
		core.Cur = 1
		_ = syscall.Setrlimit(syscall.RLIMIT_CORE, &core) // lowering a limit is always allowed
	}
}
