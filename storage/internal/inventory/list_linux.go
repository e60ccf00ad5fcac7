package inventory

import (
	"bytes"
	"encoding/binary"
	"io/fs"
	"syscall"
)

// readInodes calls visit for the entries of dir, until there is an error. One system call returns
// hundreds of them. Package os does not reveal their inode numbers.
func readInodes(dir string, visit func(name []byte, inode uint64)) {
	const lengthAt, nameAt = 16, 19 // in a linux_dirent64; see getdents(2)
	fd, err := syscall.Open(dir, syscall.O_RDONLY|syscall.O_DIRECTORY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	defer syscall.Close(fd) //nolint:errcheck // it was only read
	buf := make([]byte, 8<<10)
	for {
		n, err := syscall.ReadDirent(fd, buf)
		if err != nil || n == 0 {
			return
		}
		for rest := buf[:n]; len(rest) > 0; rest = rest[binary.NativeEndian.Uint16(rest[lengthAt:]):] {
			name, _, _ := bytes.Cut(rest[nameAt:], []byte{0})
			visit(name, binary.NativeEndian.Uint64(rest))
		}
	}
}

func hasInode(info fs.FileInfo, inode uint64) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Ino == inode
}
