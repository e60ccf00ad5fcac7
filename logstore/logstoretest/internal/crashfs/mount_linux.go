package crashfs

import (
	"context"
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

// Mounted serves disks, each in the directory of its name below the mount point.
type Mounted struct {
	dir     string
	server  *fuse.Server
	tree    *tree
	served  chan struct{} // closed when the server has stopped
	dismiss func()        // ends the process that unmounts after this one has died
}

const fsName = "crashfs"

// Mount mounts at the directory dir. It needs /dev/fuse, and root or fusermount.
func Mount(dir string) (*Mounted, error) {
	if _, err := os.Stat("/dev/fuse"); err != nil {
		return nil, fmt.Errorf("FUSE is unavailable: %w", err)
	}
	m := &Mounted{dir: dir, tree: newTree(), served: make(chan struct{}), dismiss: unmountOnExit(dir)}
	server, err := fuse.NewServer(m.tree, dir, &fuse.MountOptions{
		DirectMount:              true,
		FsName:                   fsName,
		Name:                     "crashfs",
		MaxWrite:                 1 << 20,
		DisableSplice:            true, // the data is in memory, so a pipe would only add a copy
		DisableXAttrs:            true,
		DisableReadDirPlus:       true,
		Logger:                   slog.NewLogLogger(slog.DiscardHandler, 0), // go-fuse logs every killed process
		ExplicitDataCacheControl: true,                                      // all changes come through the kernel, which knows what it has
	})
	if err != nil {
		m.dismiss()
		return nil, fmt.Errorf("mount FUSE: %w", err)
	}
	keepFromChildren()
	go func() {
		defer close(m.served)
		server.Serve()
	}()
	m.server = server
	return m, nil
}

// AllowOwnAccess must be called before this process opens a file on the mount. Mount leaves it
// out, because a process that is killed while it waits for its own file system never ends.
func (m *Mounted) AllowOwnAccess() error { return m.server.WaitMount() }

// unmountOnExit starts a shell that unmounts and removes dir when this process ends, even by
// SIGKILL or a test's timeout. The shell has its own session, so Ctrl-C does not reach it.
func unmountOnExit(dir string) (dismiss func()) {
	const script = `read -r _; umount -l -c "$1" || fusermount3 -uz "$1" || fusermount -uz "$1"; rmdir "$1"`
	cmd := exec.Command("/bin/sh", "-c", script, "sh", dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if _, err := cmd.StdinPipe(); err != nil || cmd.Start() != nil {
		return func() {} // mounts work without a shell too
	}
	return func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // it reports the kill, and closes the pipe
	}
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

// Attach serves d in the directory name, which must not have served another disk.
func (m *Mounted) Attach(name string, d *Disk) { m.tree.attach(name, d) }

// Remove stops serving the disk of that name, and makes the kernel release it.
func (m *Mounted) Remove(name string) {
	m.tree.mu.Lock()
	delete(m.tree.disks, name)
	m.tree.mu.Unlock()
	m.server.EntryNotify(fuse.FUSE_ROOT_ID, name) // it fails if the kernel has forgotten the name
}

// DropCache makes the kernel forget the contents of d's files, so that reads reach the disk.
func (m *Mounted) DropCache(d *Disk) {
	var files []uint64
	m.tree.mu.Lock()
	for n, id := range m.tree.ids {
		if n.disk == d && !n.dir {
			files = append(files, id)
		}
	}
	m.tree.mu.Unlock()
	for _, id := range files {
		m.server.InodeNotify(id, 0, 0) // it fails if the kernel has forgotten the file
	}
}

// Refused names a feature that a process asked for and that the file system lacks, or
// returns "".
func (m *Mounted) Refused() string {
	m.tree.mu.Lock()
	defer m.tree.mu.Unlock()
	return m.tree.refused
}

// unmountPatience is for another process that has a file open, such as a search of all files.
const unmountPatience = 10 * time.Second

// Unmount unmounts the file system, or detaches it if a file stays open.
func (m *Mounted) Unmount() error { return m.unmount(unmountPatience) }

// unmount does not use the server's method, which waits for as long as another mount
// namespace has a copy of the mount. Removing the mount point ends such copies.
func (m *Mounted) unmount(patience time.Duration) error {
	defer m.dismiss()
	for begun := time.Now(); syscall.Unmount(m.dir, 0) != nil && fusermount("-u", m.dir) != nil; time.Sleep(10 * time.Millisecond) {
		if time.Since(begun) > patience {
			return detach(m.dir)
		}
	}
	select {
	case <-m.served:
	case <-time.After(time.Second):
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
	return fusermount("-u", "-z", dir)
}

func fusermount(args ...string) error {
	program := "fusermount3"
	if _, err := exec.LookPath(program); err != nil {
		program = "fusermount"
	}
	ctx, cancel := context.WithTimeout(context.Background(), unmountPatience)
	defer cancel()
	return exec.CommandContext(ctx, program, args...).Run()
}
