package walstore

import (
	"sync"

	"github.com/hashicorp/raft-wal/types"
)

// deferringFS can postpone the removal of segments. raft-wal removes them while it blocks appends,
// and syncs the directory after each. That takes milliseconds per segment, and no append needs it:
// the segments are no longer listed, and the next open removes any that a crash leaves.
type deferringFS struct {
	types.VFS

	mu       sync.Mutex
	deferred *[]string // nil outside of collect
}

func (d *deferringFS) Delete(dir, name string) error {
	d.mu.Lock()
	if d.deferred == nil {
		d.mu.Unlock()
		return d.VFS.Delete(dir, name)
	}
	defer d.mu.Unlock()
	*d.deferred = append(*d.deferred, name)
	return nil
}

// collect calls f, and returns the names of the files that were to be removed meanwhile. Calls must
// not overlap.
func (d *deferringFS) collect(f func() error) (names []string, err error) {
	d.deferTo(&names)
	err = f()
	d.deferTo(nil)
	return names, err
}

func (d *deferringFS) deferTo(names *[]string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.deferred = names
}
