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

// Mounted serves disks, each in the directory of its name below the mount point. Disks
// can be added but not removed, except by unmounting.
type Mounted struct {
	dir    string
	server *fuse.Server
	tree   *tree
}

const fsName = "crashfs"

// Mount mounts at the directory dir. It needs /dev/fuse, and root or fusermount.
func Mount(dir string) (*Mounted, error) {
	if _, err := os.Stat("/dev/fuse"); err != nil {
		return nil, fmt.Errorf("FUSE is unavailable: %w", err)
	}
	t := newTree()
	server, err := fuse.NewServer(t, dir, &fuse.MountOptions{
		DirectMount:              true,
		FsName:                   fsName,
		Name:                     "crashfs",
		MaxWrite:                 1 << 20,
		DisableXAttrs:            true,
		DisableReadDirPlus:       true,
		Logger:                   slog.NewLogLogger(slog.DiscardHandler, 0), // go-fuse logs every killed process
		ExplicitDataCacheControl: true,                                      // all changes come through the kernel, which knows what it has
	})
	if err != nil {
		return nil, fmt.Errorf("mount FUSE: %w", err)
	}
	keepFromChildren()
	go server.Serve() // until Unmount, which waits for it
	if err := server.WaitMount(); err != nil {
		return nil, errors.Join(fmt.Errorf("mount FUSE: %w", err), server.Unmount())
	}
	return &Mounted{dir: dir, server: server, tree: t}, nil
}

// keepFromChildren marks the FUSE descriptor close-on-exec, which go-fuse does not. The
// kernel aborts a file system only when that descriptor is closed everywhere, so a child
// that inherited it and waits for a dead server could never be killed.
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

// Unmount unmounts the file system, or detaches it if a file stays open.
func (m *Mounted) Unmount() error { return m.unmount(unmountPatience) }

func (m *Mounted) unmount(patience time.Duration) error {
	for begun := time.Now(); m.server.Unmount() != nil; { // tries for a moment
		if time.Since(begun) > patience {
			return detach(m.dir)
		}
	}
	return nil
}

// Detach force-unmounts everything that [Mount] mounted below dir, for a process that
// must exit immediately.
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
		err = errors.Join(err, detach(fields[1]))
	}
	return err
}

func detach(dir string) error {
	if syscall.Unmount(dir, syscall.MNT_DETACH) == nil { // requires root
		return nil
	}
	return exec.Command("fusermount", "-u", "-z", dir).Run() //nolint:gosec // a directory of ours
}
