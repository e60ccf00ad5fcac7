//go:build linux || darwin

package etcdcheck

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// InUse reports whether etcd has locked a file of its log, or whether it may have, because the file
// cannot be opened. etcd uses flock where the system has no locks for open files.
func InUse(log string) bool {
	f, err := os.Open(log)
	if err != nil {
		return true
	}
	defer f.Close() //nolint:errcheck // it is only read
	lock := unix.Flock_t{Type: unix.F_RDLCK}
	if unix.FcntlFlock(f.Fd(), unix.F_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK {
		return true
	}
	return errors.Is(unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB), unix.EWOULDBLOCK)
}

// CheckMovable returns an error if a conversion could not move etcd's files within a data directory.
func CheckMovable(dir string) error {
	var member unix.Stat_t
	for _, part := range []string{".", "wal", "snap"} {
		name := filepath.Join(dir, "member", part)
		var info unix.Stat_t
		switch err := errors.Join(unix.Stat(name, &info), unix.Access(name, unix.W_OK)); {
		case err != nil:
			return fmt.Errorf("cannot write to %s: run keyval as the user that runs etcd, on a writable file system", name)
		case part == ".":
			member = info
		case info.Dev != member.Dev:
			return fmt.Errorf("%s is on a file system of its own, from which keyval cannot move etcd's files: copy them into a plain directory of that name", name)
		}
	}
	return nil
}
