package datadir

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/gofrs/flock"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
)

// Options describe the node that opens the directory.
type Options struct {
	// NodeID is the requested ID. If it is empty, the marker's is used, or DefaultNodeID in a new
	// directory.
	NodeID        string
	DefaultNodeID string

	// LogStore is the requested log store. If it is empty, the marker's is used, or DefaultLogStore
	// in a new directory.
	LogStore        string
	DefaultLogStore string

	// Guard is the guard mode for a new directory; empty means "on". An existing directory keeps
	// its mode until SetGuard.
	Guard string

	// EtcdLayout is for a node that was started with etcd's flags. A new node keeps its files in the
	// folder member and ignores all others, and etcd is kept from starting on the directory. If the
	// directory is etcd's, the caller must convert the files that [FindEtcd] returns.
	EtcdLayout bool

	// AuditLog is the path of the node's audit log, which a new directory may already hold.
	AuditLog string

	// HasState reports whether the log store and snapshots of m hold any Raft state. Open calls it
	// only if the requested node ID or log store differs from the marker's and m has files. If it
	// is nil, any such file counts as state.
	HasState func(m Marker, logDir, snapshotBase string) (bool, error)
}

// Open locks dir for this process, and creates it if necessary. Close unlocks it, and Discard
// undoes Open. On error, dir is unchanged.
func Open(dir string, o Options) (*Dir, error) {
	d, err := at(dir)
	if err != nil {
		return nil, err
	}
	d.auditLog = o.AuditLog
	if err := d.open(o); err != nil {
		return nil, errors.Join(err, d.Discard())
	}
	return d, nil
}

func at(dir string) (*Dir, error) {
	path, err := filepath.Abs(dir)
	if err != nil {
		return nil, fmt.Errorf("data directory %s: %w", dir, err)
	}
	return &Dir{root: path, path: home(path)}, nil
}

func (d *Dir) open(o Options) error {
	if info, err := os.Stat(d.root); o.EtcdLayout && !exists(d.root, markerName) && (err != nil || info.IsDir()) {
		d.path = nested(d.root)
	}
	if err := d.checkNotRejoining(); err != nil {
		return err
	}
	converts, err := d.checkMember(o)
	if err != nil {
		return err
	}
	if err := d.create(); err != nil {
		return err
	}
	// Check before creating the lock file, so that nothing is left in a foreign directory.
	if err := d.checkContents(); err != nil {
		return err
	}
	if err := d.acquire(); err != nil {
		return err
	}
	if err := d.syncDirs(); err != nil {
		return err
	}
	if err := d.load(o); err != nil || !o.EtcdLayout || converts {
		return err
	}
	return d.guard()
}

func (d *Dir) create() error {
	info, err := os.Stat(d.path)
	switch {
	case err == nil && !info.IsDir():
		return fmt.Errorf("%s is a file: name a directory", d.path)
	case exists(d.path, markerName):
		return nil
	case err == nil, errors.Is(err, fs.ErrNotExist): // an existing directory may not be durable yet
		d.made.dirs, err = files.MkdirAll(d.path)
	}
	if err != nil {
		return d.explain("cannot create", err)
	}
	return nil
}

// acquire takes the lock without waiting.
func (d *Dir) acquire() error {
	// Some network file systems lock only files that are open for writing.
	name := d.file(lockName)
	_, missing := os.Stat(name)
	lock := flock.New(name, flock.SetFlag(os.O_CREATE|os.O_RDWR), flock.SetPermissions(0o600))
	held, err := lock.TryLock()
	if err != nil {
		return d.explain("cannot lock", err)
	}
	if held && !isAt(lock, name) {
		err, held = lock.Close(), false // another process has just discarded the directory
	}
	if !held {
		return errors.Join(d.inUse(), err)
	}
	d.lock = lock
	d.made.lock = errors.Is(missing, fs.ErrNotExist)
	return nil
}

// syncDirs makes the names that this process finds durable. The previous one may have renamed or
// removed a file, such as the marker, and then failed to sync or been killed. A log store syncs its
// own directory.
func (d *Dir) syncDirs() error {
	dirs := []string{d.SnapshotsDir(), d.file(securityName), d.path}
	for _, part := range []string{etcdWAL, etcdSnap} {
		dirs = append(dirs, filepath.Join(d.keptDir(), part), filepath.Join(d.member(), part))
	}
	for _, dir := range dirs {
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			continue
		}
		if err := files.SyncDir(dir); err != nil && !files.SyncUnavailable(err) {
			return d.explain("cannot sync", err)
		}
	}
	return nil
}

// isAt reports whether name still refers to the locked file.
func isAt(lock *flock.Flock, name string) bool {
	locked, err := lock.Stat()
	if err != nil {
		return false
	}
	there, err := os.Stat(name)
	return err == nil && os.SameFile(locked, there)
}

// load reads the marker, or creates it in a new directory.
func (d *Dir) load(o Options) error {
	if err := os.Remove(d.file(markerName + tempSuffix)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return d.explain("cannot clean up", err)
	}
	b, err := os.ReadFile(d.file(markerName))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		// Check again under the lock: another program may have written here.
		if err := d.checkNew(); err != nil {
			return err
		}
		d.made.marker = true
		err = d.initialize(o)
	case err != nil:
		return d.explain("cannot read", err)
	default:
		err = d.adopt(b, o)
	}
	if err != nil {
		return err
	}
	missing := !exists(d.LogDir())
	if err := d.makeDir(d.Marker().logDir()); err != nil {
		return err
	}
	if missing { // a log that is moved back must not end up inside it
		d.made.dirs = append(d.made.dirs, d.LogDir())
	}
	return d.hide(d.LogDir(), d.ShadowDir())
}

// hide denies other users access to dirs, which may be links or have existed before. A directory
// that another user owns, such as a volume, is left for its owner to protect.
func (d *Dir) hide(dirs ...string) error {
	for _, dir := range dirs {
		info, err := os.Stat(dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			err = os.Chmod(dir, info.Mode().Perm()&^0o077)
		}
		if err != nil && !errors.Is(err, fs.ErrPermission) {
			return d.explain("cannot protect", err)
		}
	}
	return nil
}

func (d *Dir) initialize(o Options) error {
	m := Marker{
		NodeID:   cmp.Or(o.NodeID, o.DefaultNodeID),
		LogStore: cmp.Or(o.LogStore, o.DefaultLogStore),
		Guard:    cmp.Or(o.Guard, "on"),
	}
	var err error
	if m.Incarnation, err = newIncarnation(); err != nil {
		return err
	}
	return d.store(m)
}

// adopt takes over the directory whose marker is b, if o is compatible with it.
func (d *Dir) adopt(b []byte, o Options) error {
	m, err := d.parseMarker(b)
	if err != nil {
		return err
	}
	d.marker = m
	want := m
	want.NodeID = cmp.Or(o.NodeID, m.NodeID)
	want.LogStore = cmp.Or(o.LogStore, m.LogStore)
	if want.NodeID == unknown {
		want.NodeID = o.DefaultNodeID
	}
	if want.LogStore == unknown {
		want.LogStore = o.DefaultLogStore
	}
	if want == m {
		return nil
	}
	stateful, err := d.hasState(o)
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", d.path, err)
	case !stateful:
		return d.reassign(want)
	case want.NodeID != m.NodeID:
		return fmt.Errorf("%s belongs to node %s: start it with -id=%s or without -id, or give %s a new directory",
			d.path, m.NodeID, m.NodeID, want.NodeID)
	default:
		return fmt.Errorf("%s uses -log-store=%s, not %s: start without -log-store and KEYVAL_LOG_STORE, or move its log with keyval log migrate -to %s %s",
			d.path, m.LogStore, want.LogStore, want.LogStore, shellword.Quote(d.path))
	}
}

// parseMarker decodes b, and adds the file name and the fix to any error.
func (d *Dir) parseMarker(b []byte) (Marker, error) {
	m, err := decodeMarker(b)
	if errors.Is(err, ErrNewerFormat) {
		return Marker{}, fmt.Errorf("%s: %w", d.file(markerName), err)
	}
	if err != nil {
		return Marker{}, fmt.Errorf("%s %w, and it identifies this directory's node: restore it, or run keyval rejoin %s: %w",
			d.file(markerName), ErrDamagedMarker, shellword.Quote(d.root), err)
	}
	return m, nil
}

// reassign gives the directory, which holds no Raft state, the marker want.
func (d *Dir) reassign(want Marker) error {
	if want.LogStore != d.marker.LogStore {
		// Files left by an empty store would confuse the next one.
		if err := files.Empty(d.LogDir()); err != nil {
			return d.explain("cannot clear the log of", err)
		}
	}
	if want.NodeID != d.marker.NodeID {
		var err error
		if want.Incarnation, err = newIncarnation(); err != nil {
			return err
		}
	}
	return d.store(want)
}

// hasState reports whether the directory is bound to its node and log store. A member's always is,
// even if its log is gone, because the node may have voted.
func (d *Dir) hasState(o Options) (bool, error) {
	if d.marker.Member {
		return true, nil
	}
	files, err := anyFile(d.LogDir(), d.file(snapshotsName))
	if err != nil || !files || o.HasState == nil {
		return files, err
	}
	return o.HasState(d.marker, d.LogDir(), d.SnapshotBase())
}

func (d *Dir) makeDir(name string) error {
	err := os.Mkdir(d.file(name), 0o700)
	if errors.Is(err, fs.ErrExist) {
		if _, err := os.Stat(d.file(name)); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s is a link to a missing directory: mount its disk or, if that is lost, run keyval rejoin %s", d.file(name), shellword.Quote(d.root))
		}
		return nil
	}
	if err == nil {
		err = files.SyncDir(d.path)
	}
	if err != nil {
		return d.explain("cannot write to", err)
	}
	return nil
}

// OpenExisting locks an existing data directory for this process. It fails, and changes nothing,
// where Open would create something.
func OpenExisting(dir string) (*Dir, error) {
	d, err := openExisting(dir, func(d *Dir) error { return d.acquire() })
	if err != nil {
		return nil, err
	}
	if err := d.syncDirs(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// OpenForReading is a read-only OpenExisting. Other processes can read the directory at the same
// time, but no node can use it.
func OpenForReading(dir string) (*Dir, error) {
	return openExisting(dir, func(d *Dir) error {
		d.readOnly = true
		return d.share()
	})
}

// Inspect reads the directory's layout without locking it, so it works while the node runs. The
// result may become stale at any time, and need not be closed.
func Inspect(dir string) (*Dir, error) {
	d, err := at(dir)
	if err != nil {
		return nil, err
	}
	d.readOnly = true
	d.marker, err = d.readMarker()
	return d, err
}

func openExisting(dir string, lock func(*Dir) error) (*Dir, error) {
	d, err := at(dir)
	if err != nil {
		return nil, err
	}
	// Check before locking, so that no lock file is left in a directory that is not a node's.
	if _, err := d.readMarker(); err != nil {
		return nil, err
	}
	if err := lock(d); err != nil {
		return nil, err
	}
	// Read it again: the previous holder of the lock may have changed it.
	d.marker, err = d.readMarker()
	if err := cmp.Or(d.checkNotRejoining(), err); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func (d *Dir) readMarker() (Marker, error) {
	info, err := os.Stat(d.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return Marker{}, fmt.Errorf("there is no directory %s: name a node's data directory", d.path)
	case err != nil:
		return Marker{}, d.explain("cannot read", err)
	case !info.IsDir():
		return Marker{}, fmt.Errorf("%s is a file: name a node's data directory", d.path)
	}
	b, err := os.ReadFile(d.file(markerName))
	if logs, _ := etcdLogs(filepath.Join(d.path, etcdMember)); errors.Is(err, fs.ErrNotExist) && len(logs) > 0 {
		return Marker{}, fmt.Errorf("%s holds etcd's data, not a node's: start keyval etcd on it to convert it, with --force-new-cluster if the other members are lost", d.path)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return Marker{}, fmt.Errorf("%s is not a node's data directory: it has no %s: name another, or restore the marker",
			d.path, markerName)
	}
	if err != nil {
		return Marker{}, d.explain("cannot read", err)
	}
	return d.parseMarker(b)
}

// share takes a shared lock. If there is no lock file, as in a copied directory, no process can
// hold the lock.
func (d *Dir) share() error {
	lock := flock.New(d.file(lockName), flock.SetFlag(os.O_RDONLY))
	held, err := lock.TryRLock()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return d.explain("cannot lock", err)
	}
	if !held {
		return errors.Join(d.inUse(), lock.Close())
	}
	d.lock = lock
	return nil
}

func (d *Dir) inUse() error {
	return fmt.Errorf("%s is %w: stop that one, or use another directory", d.path, ErrInUse)
}

// createdFiles records what Open created, so that Discard can remove it.
type createdFiles struct {
	dirs   []string // outermost first
	lock   bool     // the lock file
	guard  string   // the file that stops etcd
	marker bool     // the directory was unclaimed, so everything in it is new
}

// Discard unlocks the directory. If the directory was unclaimed before Open, Discard also restores
// it to that state, so that a start that fails early does not constrain the next. Nothing may still
// be using its contents.
func (d *Dir) Discard() error {
	made := d.made
	d.made = createdFiles{}
	var errs []error
	remove := func(err error) {
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, fmt.Errorf("clean up: %w", err))
		}
	}
	if made.marker && d.stillMine() {
		// Remove the marker last: without it the rest would look like another program's files.
		remove(os.RemoveAll(d.LogDir()))
		remove(os.RemoveAll(d.file(snapshotsName)))
		remove(os.RemoveAll(d.ShadowDir()))
		remove(os.RemoveAll(d.file(securityName)))
		remove(os.Remove(d.file(forcedName)))
		remove(os.Remove(d.file(ownerName)))
		remove(os.Remove(d.file(markerName)))
	}
	if made.guard != "" {
		remove(os.Remove(made.guard))
	}
	if made.lock && isAt(d.lock, d.file(lockName)) {
		// Remove the file before unlocking, so that no other process locks a removed file. Windows
		// cannot remove an open file, but an empty lock file is harmless there.
		_ = os.Remove(d.file(lockName))
	}
	errs = append(errs, d.Close())
	for _, dir := range slices.Backward(made.dirs) {
		_ = os.Remove(dir) // fails if another process has put something there
	}
	return errors.Join(errs...)
}

// stillMine reports whether the path still holds what this process created, and nothing has been
// mounted or moved over it.
func (d *Dir) stillMine() bool {
	b, err := os.ReadFile(d.file(markerName))
	return err == nil && bytes.Equal(b, encodeMarker(d.marker)) && isAt(d.lock, d.file(lockName))
}
