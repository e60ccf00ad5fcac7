//go:build linux

package process

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// disk is a node's own ext4 file system, backed by a file. It can simulate a power loss.
type disk struct{ image, at string }

// diskSize is more than a run writes. The backing file is sparse.
const diskSize = 512 << 20

// newDisk creates a disk and mounts it under dir.
func newDisk(dir string) (*disk, error) {
	d := &disk{image: filepath.Join(dir, "disk.ext4"), at: filepath.Join(dir, "disk")}
	f, err := os.Create(d.image)
	if err != nil {
		return nil, err
	}
	err = errors.Join(f.Truncate(diskSize), f.Close())
	if err == nil {
		err = run("mkfs.ext4", "-q", "-F", d.image)
	}
	if err == nil {
		err = d.mount()
	}
	return d, err
}

func run(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return nil
}

func (d *disk) mount() error {
	if err := os.Mkdir(d.at, 0o700); err != nil {
		return err
	}
	return run("mount", "-o", "loop", d.image, d.at)
}

// unmount also removes the mount point, which detaches the copies of the mount in other mount
// namespaces. They would keep the file system alive, and the next mount would find it still shut down.
func (d *disk) unmount() error {
	// A child that another goroutine has forked holds copies of our descriptors until it calls exec.
	err := unix.Unmount(d.at, 0)
	for began := time.Now(); errors.Is(err, unix.EBUSY) && time.Since(began) < 10*time.Second; {
		time.Sleep(10 * time.Millisecond)
		err = unix.Unmount(d.at, 0)
	}
	if err != nil {
		return fmt.Errorf("unmount %s: %w", d.at, err)
	}
	return os.Remove(d.at)
}

// cutPower makes the file system drop all unsynced data. It is unusable until it is
// mounted again.
func (d *disk) cutPower() error {
	const (
		shutdown   = 0x8004587d // EXT4_IOC_SHUTDOWN
		noLogFlush = 2
	)
	f, err := os.Open(d.at)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // it was only read
	return unix.IoctlSetPointerInt(int(f.Fd()), shutdown, noLogFlush)
}

// fill allocates all remaining space and returns a function that frees it.
func (d *disk) fill() (empty func() error, err error) {
	path := filepath.Join(d.at, "full")
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // nothing was written
	end := int64(0)
	for size := int64(diskSize); size >= 4096; size /= 2 {
		for unix.Fallocate(int(f.Fd()), 0, end, size) == nil {
			end += size
		}
	}
	return func() error { return errors.Join(os.Remove(path), d.sync()) }, nil
}

// sync makes changes to the disk's root directory survive a power cut.
func (d *disk) sync() error {
	f, err := os.Open(d.at)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func (d *disk) remove() error { return errors.Join(d.unmount(), os.Remove(d.image)) }

// canMount returns an error if this machine cannot provide disks.
func canMount(dir string) error {
	if os.Geteuid() != 0 {
		return errors.New("only root can mount a file system")
	}
	try := filepath.Join(dir, "try")
	if err := os.Mkdir(try, 0o700); err != nil {
		return err
	}
	d, err := newDisk(try)
	if err == nil {
		err = errors.Join(d.cutPower(), d.unmount())
	}
	return errors.Join(err, os.RemoveAll(try))
}
