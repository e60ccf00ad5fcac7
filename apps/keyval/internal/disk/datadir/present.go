package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// CheckMarker returns an error if the marker is gone, or is that of another directory. A failure to read
// it proves neither, and is no error.
func (d *Dir) CheckMarker() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	name := d.file(markerName)
	b, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return fmt.Errorf("%s is gone", name)
	}
	if m, err := decodeMarker(b); err == nil && m.Incarnation != d.marker.Incarnation {
		return fmt.Errorf("%s was replaced", name)
	}
	return nil
}
