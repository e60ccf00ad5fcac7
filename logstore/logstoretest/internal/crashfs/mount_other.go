//go:build !linux

package crashfs

import (
	"errors"
)

// Mounted is what Mount returns on Linux.
type Mounted struct{}

// Mount returns an error.
func Mount(string) (*Mounted, error) {
	return nil, errors.New("FUSE on Linux is required")
}

// Attach is never called, because nothing is mounted.
func (*Mounted) Attach(string, *Disk) {}

// Remove is never called, because nothing is mounted.
func (*Mounted) Remove(string) {}

// DropCache is never called, because nothing is mounted.
func (*Mounted) DropCache(*Disk) {}

// AllowOwnAccess is never called, because nothing is mounted.
func (*Mounted) AllowOwnAccess() error { return nil }

// Refused is never called, because nothing is mounted.
func (*Mounted) Refused() string { return "" }

// Unmount is never called, because nothing is mounted.
func (*Mounted) Unmount() error { return nil }

// Detach has nothing to do where nothing can be mounted.
func Detach(string) error { return nil }
