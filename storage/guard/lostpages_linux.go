package guard

import (
	"io"
	"math"
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// evictLostPages drops a synced file from the page cache if that holds data which the disk lacks.
//
// After a failed sync, ext4 may leave new blocks marked as unwritten on the disk, but not in the cache.
// Writes to those pages and their syncs then succeed, and read as zeros after a reboot. Without the pages,
// the store finds what a power cut would have left. Other files stay cached, so that a restart is quick.
func evictLostPages(f *os.File) error {
	for _, e := range unwrittenExtents(f) {
		if hasData(io.NewSectionReader(f, e.offset, e.length)) {
			return os.NewSyscallError("fadvise", unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
		}
	}
	return nil
}

// hasData reports whether r has a byte other than zero. It leaves read errors to the store.
func hasData(r io.Reader) bool {
	buf := make([]byte, 64<<10)
	for {
		n, err := r.Read(buf)
		if found := slices.ContainsFunc(buf[:n], func(b byte) bool { return b != 0 }); found || err != nil {
			return found
		}
	}
}

// fiemap and extent are the structures of linux/fiemap.h.
type fiemap struct {
	start, length       int64
	_, mapped, count, _ uint32
	extents             [64]extent
}

type extent struct {
	offset, _, length, _, _ int64
	flags, _, _, _          uint32
}

// unwrittenExtents returns the parts of f that are allocated and read as zeros from the disk, if its file
// system can tell.
func unwrittenExtents(f *os.File) (all []extent) {
	const ioctlFiemap, flagUnwritten = 0xc020660b, 0x800
	for start := int64(0); ; {
		m := &fiemap{start: start, length: math.MaxInt64 - start}
		m.count = uint32(len(m.extents))
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), ioctlFiemap, uintptr(unsafe.Pointer(m))) // package unix has no wrapper
		if errno != 0 {
			return all
		}
		for _, e := range m.extents[:m.mapped] {
			if start = e.offset + e.length; e.flags&flagUnwritten != 0 {
				all = append(all, e)
			}
		}
		if m.mapped < m.count {
			return all
		}
	}
}
