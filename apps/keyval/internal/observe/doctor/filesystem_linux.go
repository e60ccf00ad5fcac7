package doctor

import "golang.org/x/sys/unix"

// fileSystems lists the file systems that are unsuitable for a log.
var fileSystems = map[uint32]fileSystem{
	unix.TMPFS_MAGIC:      {"volatile-disk", "tmpfs"},
	unix.RAMFS_MAGIC:      {"volatile-disk", "ramfs"},
	unix.NFS_SUPER_MAGIC:  {"network-disk", "NFS"},
	unix.CIFS_SUPER_MAGIC: {"network-disk", "CIFS"},
	unix.SMB2_SUPER_MAGIC: {"network-disk", "SMB"},
	unix.V9FS_MAGIC:       {"network-disk", "9P"},
}

func fileSystemOf(dir string) fileSystem {
	var disk unix.Statfs_t
	if unix.Statfs(dir, &disk) != nil {
		return fileSystem{}
	}
	return fileSystems[uint32(disk.Type)]
}

// clockUnsynced reports whether the kernel considers the clock unsynchronized.
func clockUnsynced() bool {
	state, err := unix.Adjtimex(new(unix.Timex)) // read-only query
	return err == nil && state == unix.TIME_ERROR
}
