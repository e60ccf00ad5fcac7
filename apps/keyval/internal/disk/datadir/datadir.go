package datadir

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/gofrs/flock"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
)

var (
	// ErrClosed is returned for a change of the marker after Close.
	ErrClosed = errors.New("the data directory is closed")

	// ErrReadOnly is returned for a change to a directory that was opened for reading.
	ErrReadOnly = errors.New("the data directory is open for reading only")

	// ErrInUse means that another node or command has the directory's lock.
	ErrInUse = errors.New("in use by another keyval")
)

// Dir is a data directory that this process has locked. It is safe for concurrent use. Methods that
// change the marker return once the change is durable.
type Dir struct {
	root     string // as the operator names it
	path     string // root, or a directory in its member folder
	made     createdFiles
	readOnly bool
	auditLog string // see [Options.AuditLog]

	beforeStep func() error // lets a test interrupt SetAside

	mu     sync.Mutex
	lock   *flock.Flock // nil once closed
	marker Marker
}

// Path returns the absolute path of the directory with the node's files. With [Options.EtcdLayout],
// that can be below the directory that was opened.
func (d *Dir) Path() string { return d.path }

// LogDir returns the log store's directory, as named in the marker. It exists.
func (d *Dir) LogDir() string { return d.file(d.Marker().logDir()) }

// ShadowDir returns the directory for the shadow log store. It holds nothing that the node needs,
// and may not exist.
func (d *Dir) ShadowDir() string { return d.file(shadowName) }

// TimelineDir returns the directory for the node's events and figures. It holds nothing that the
// node needs, and may not exist.
func (d *Dir) TimelineDir() string { return d.file(timelineName) }

// SnapshotsDir returns the directory of the snapshots. It may not exist.
func (d *Dir) SnapshotsDir() string { return d.file(snapshotsName) }

// SnapshotBase returns the base directory for raft.NewFileSnapshotStore.
func (d *Dir) SnapshotBase() string { return d.path }

// Marker returns the directory's current marker.
func (d *Dir) Marker() Marker {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.marker
}

// SetCluster records the node's cluster. Only Recover can move a member to another cluster.
func (d *Dir) SetCluster(id string) error {
	return d.change(func(m *Marker) error {
		if m.Member && m.ClusterID != id {
			return fmt.Errorf("%s belongs to cluster %s, not %s: to join that one, run keyval rejoin -join ADDR %s",
				d.path, m.ClusterID, id, shellword.Quote(d.root))
		}
		m.ClusterID = id
		return nil
	})
}

// Recover records that the node is the only member of a new cluster. Its snapshots must already
// belong to that cluster.
func (d *Dir) Recover(clusterID string) error {
	return d.change(func(m *Marker) error {
		m.ClusterID, m.Member, m.Joining = clusterID, true, false
		return nil
	})
}

// SetMember records whether the node is a member of its cluster, which must be set.
func (d *Dir) SetMember(member bool) error {
	return d.change(func(m *Marker) error {
		if member && m.ClusterID == "" {
			return fmt.Errorf("%s: a member needs a cluster id", d.path)
		}
		m.Member = member
		m.Joining = m.Joining && !member
		return nil
	})
}

// SetGuard records the log store's guard mode: on, strict or off.
func (d *Dir) SetGuard(guard string) error {
	return d.change(func(m *Marker) error {
		if !knownGuard(guard) {
			return fmt.Errorf("%s: guard %q is not on, strict or off", d.path, guard)
		}
		m.Guard = guard
		return nil
	})
}

// SetSharedSnapshots records whether snapshots share files, which older releases cannot read.
func (d *Dir) SetSharedSnapshots(shared bool) error {
	return d.change(func(m *Marker) error {
		m.SharedSnapshots = shared
		return nil
	})
}

// Renew prepares the directory to join a cluster as a new node: it generates a new incarnation and
// clears the membership. A non-empty nodeID renames the node; the caller must then have checked
// that there is no Raft state, whose votes would belong to the old node.
func (d *Dir) Renew(nodeID string) error {
	inc, err := newIncarnation()
	if err != nil {
		return err
	}
	return d.change(func(m *Marker) error {
		if m.Member && nodeID != "" && nodeID != m.NodeID {
			return fmt.Errorf("%s belongs to node %s, a member: give %s a new directory", d.path, m.NodeID, nodeID)
		}
		m.NodeID = cmp.Or(nodeID, m.NodeID)
		m.Incarnation = inc
		m.Member = false
		m.Joining = true
		return nil
	})
}

// Close unlocks the directory. It is safe to call twice.
func (d *Dir) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.lock == nil {
		return nil
	}
	err := d.lock.Close()
	d.lock = nil
	if err != nil {
		return fmt.Errorf("%s: unlock: %w", d.path, err)
	}
	return nil
}

// change applies f to a copy of the marker and stores it.
func (d *Dir) change(f func(*Marker) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.readOnly {
		return ErrReadOnly
	}
	if d.lock == nil {
		return ErrClosed
	}
	m := d.marker
	if err := f(&m); err != nil {
		return err
	}
	if m == d.marker {
		return nil
	}
	return d.store(m)
}

// store writes m to the marker file, and then updates the copy in memory.
func (d *Dir) store(m Marker) error {
	if err := files.WriteFile(d.file(markerName), encodeMarker(m)); err != nil {
		return d.explain("cannot write to", err)
	}
	d.marker = m
	return nil
}

func (d *Dir) file(name string) string { return filepath.Join(d.path, name) }

// ExplainPermission adds the fix to err if it is a permission error, as from opening the log or the
// snapshots. It returns other errors unchanged.
func (d *Dir) ExplainPermission(err error) error {
	if !errors.Is(err, fs.ErrPermission) || errors.As(err, new(explainedError)) {
		return err
	}
	return d.explain("cannot use", err)
}

// An explainedError already names the directory and the fix.
type explainedError struct{ error }

func (e explainedError) Unwrap() error { return e.error }

// explain wraps err with the operation that failed and the usual fix.
func (d *Dir) explain(what string, err error) error {
	// The operating system's errors repeat the path, which makes the line hard
	// to read.
	if p := (*fs.PathError)(nil); errors.As(err, &p) && p.Path == d.path {
		err = p.Err
	}
	fix := ""
	if errors.Is(err, fs.ErrPermission) {
		fix = ": for a service's directory, use sudo -u USER; otherwise make the user that runs keyval the owner of the directory and its contents, or use another directory"
	}
	if errors.Is(err, syscall.EROFS) {
		fix = ": use a writable directory; with the systemd unit add this one to ReadWritePaths, and in a container mount a volume"
	}
	return explainedError{fmt.Errorf("%s %s: %w%s", what, d.path, err, fix)}
}

func newIncarnation() (uint64, error) {
	for {
		var b [8]byte
		if _, err := rand.Read(b[:]); err != nil {
			return 0, fmt.Errorf("generate an incarnation: %w", err)
		}
		if inc := binary.BigEndian.Uint64(b[:]); inc != 0 {
			return inc, nil
		}
	}
}
