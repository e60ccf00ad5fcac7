package crashfs

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// Mounted serves disks, each in the directory of its name below the mount
// point. Names and disks can be many, but are never taken away: for that,
// unmount.
type Mounted struct {
	server *fuse.Server
	tree   *tree
}

const fsName = "crashfs"

// Mount mounts at the directory dir. It needs /dev/fuse, and root or fusermount.
func Mount(dir string) (*Mounted, error) {
	if _, err := os.Stat("/dev/fuse"); err != nil {
		return nil, fmt.Errorf("FUSE is not there: %w", err)
	}
	t := newTree()
	server, err := fuse.NewServer(t, dir, &fuse.MountOptions{
		DirectMount:              true,
		FsName:                   fsName,
		Name:                     "crashfs",
		MaxWrite:                 1 << 20,
		DisableXAttrs:            true,
		DisableReadDirPlus:       true,
		Logger:                   slog.NewLogLogger(slog.DiscardHandler, 0), // it tells of every process that was killed
		ExplicitDataCacheControl: true,                                      // all changes come through the kernel, which knows what it has
	})
	if err != nil {
		return nil, fmt.Errorf("FUSE cannot be mounted: %w", err)
	}
	keepFromChildren()
	go server.Serve() // until Unmount, which waits for it
	if err := server.WaitMount(); err != nil {
		return nil, errors.Join(fmt.Errorf("FUSE cannot be mounted: %w", err), server.Unmount())
	}
	return &Mounted{server: server, tree: t}, nil
}

// keepFromChildren has no child inherit the connection to the kernel, which go-fuse
// opens so that it would. The kernel gives up a file system once nobody holds that:
// a child that waits for a file of a process that died could never be killed.
func keepFromChildren() {
	const open = "/proc/self/fd"
	fds, err := os.ReadDir(open)
	if err != nil {
		return // a child is left over at worst
	}
	for _, e := range fds {
		if to, err := os.Readlink(filepath.Join(open, e.Name())); err == nil && to == "/dev/fuse" {
			if fd, err := strconv.Atoi(e.Name()); err == nil {
				syscall.CloseOnExec(fd)
			}
		}
	}
}

// Attach serves d in the directory name, which must be new.
func (m *Mounted) Attach(name string, d *Disk) { m.tree.attach(name, d) }

// unmountPatience is for another process that has a file open, such as a search of all files.
const unmountPatience = 10 * time.Second

// Unmount ends it. No file may be open.
func (m *Mounted) Unmount() error {
	for begun := time.Now(); ; {
		err := m.server.Unmount() // tries for a moment
		if err == nil || time.Since(begun) > unmountPatience {
			return err
		}
	}
}

// Detach takes away what [Mount] mounted below the directory dir, in use or not, for a
// process that must end at once.
func Detach(dir string) error {
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(mounts)) {
		fields := strings.Fields(line)
		if len(fields) < 2 || fields[0] != fsName || filepath.Dir(fields[1]) != dir {
			continue
		}
		if syscall.Unmount(fields[1], syscall.MNT_DETACH) != nil { // it takes root
			err = errors.Join(err, exec.Command("fusermount", "-u", "-z", fields[1]).Run()) //nolint:gosec // a directory of ours
		}
	}
	return err
}
