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
)

// Options say which node the directory is opened for.
type Options struct {
	// NodeID is the id that was asked for. Empty takes the marker's, or
	// DefaultNodeID in a new directory.
	NodeID        string
	DefaultNodeID string

	// LogStore is the log store that was asked for. Empty takes the marker's, or
	// DefaultLogStore in a new directory.
	LogStore        string
	DefaultLogStore string

	// Guard is how the log store of a new directory is guarded; empty means "on". One
	// that is there keeps its own until SetGuard.
	Guard string

	// HasState says whether the log store and the snapshots of m hold any Raft
	// state. It is asked, before Open returns, only when another node id or log
	// store is wanted than the one in the marker and there are files of m's. Nil
	// takes any such file for state.
	HasState func(m Marker, logDir, snapshotBase string) (bool, error)
}

// Open makes dir the running process's alone, and creates it if need be. Close
// gives it back, and Discard undoes it. An error leaves dir as it was.
func Open(dir string, o Options) (*Dir, error) {
	d, err := at(dir)
	if err != nil {
		return nil, err
	}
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
	return &Dir{path: path}, nil
}

func (d *Dir) open(o Options) error {
	if err := d.create(); err != nil {
		return err
	}
	// Looked at before the lock file is made, so that nothing is left behind in a
	// directory that is not ours.
	if err := d.checkContents(); err != nil {
		return err
	}
	if err := d.acquire(); err != nil {
		return err
	}
	return d.load(o)
}

func (d *Dir) create() error {
	info, err := os.Stat(d.path)
	switch {
	case err == nil && !info.IsDir():
		return fmt.Errorf("%s is a file: name a directory", d.path)
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrNotExist):
		d.made.dirs, err = mkdirAllSync(d.path)
	}
	if err != nil {
		return d.explain("cannot create", err)
	}
	return nil
}

// acquire takes the lock, at once or not at all.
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
		err, held = lock.Close(), false // the other one has just discarded the directory
	}
	if !held {
		return errors.Join(d.inUse(), err)
	}
	d.lock = lock
	d.made.lock = errors.Is(missing, fs.ErrNotExist)
	return nil
}

// isAt says whether the file of that name is the one that was locked.
func isAt(lock *flock.Flock, name string) bool {
	locked, err := lock.Stat()
	if err != nil {
		return false
	}
	there, err := os.Stat(name)
	return err == nil && os.SameFile(locked, there)
}

// load reads the marker, or writes that of a new directory.
func (d *Dir) load(o Options) error {
	if err := os.Remove(d.file(markerName + tempSuffix)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return d.explain("cannot clean up", err)
	}
	b, err := os.ReadFile(d.file(markerName))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		// The other process may have been a program of another kind.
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
	if err := d.makeDir(d.Marker().logDir()); err != nil {
		return err
	}
	return d.hide(d.LogDir(), d.ShadowDir())
}

// hide lets no other user into dirs, which may have been there before, or be links. One
// that is somebody else's, such as a volume's, is for its owner to protect.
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

// adopt takes the directory as the marker b describes it, as far as o lets it.
func (d *Dir) adopt(b []byte, o Options) error {
	m, err := d.understand(b)
	if err != nil {
		return err
	}
	d.marker = m
	want := m
	want.NodeID = cmp.Or(o.NodeID, m.NodeID)
	want.LogStore = cmp.Or(o.LogStore, m.LogStore)
	if want == m {
		return nil
	}
	stateful, err := d.hasState(o)
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", d.path, err)
	case !stateful:
		return d.become(want)
	case want.NodeID != m.NodeID:
		return fmt.Errorf("%s belongs to node %s: start it with -id=%s or without -id, or use an empty directory for %s",
			d.path, m.NodeID, m.NodeID, want.NodeID)
	default:
		return fmt.Errorf("%s was made with -log-store=%s: start without -log-store, or move its log with keyval log migrate -to %s %s",
			d.path, m.LogStore, want.LogStore, d.path)
	}
}

// understand is the marker that b holds.
func (d *Dir) understand(b []byte) (Marker, error) {
	m, err := decodeMarker(b)
	if errors.Is(err, ErrNewerFormat) {
		return Marker{}, fmt.Errorf("%s: %w", d.file(markerName), err)
	}
	if err != nil {
		return Marker{}, fmt.Errorf("%s cannot be read and says whose directory this is: restore it, or join again with an empty directory: %w",
			d.file(markerName), err)
	}
	return m, nil
}

// become makes the directory, which holds no Raft state, that of want.
func (d *Dir) become(want Marker) error {
	if want.LogStore != d.marker.LogStore {
		// What an empty store left would confuse the next.
		if err := Empty(d.LogDir()); err != nil {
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

// hasState says whether the directory is bound to its node and log store. A
// member is, even when its log is gone: it may have voted.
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
		return nil
	}
	if err == nil {
		err = SyncDir(d.path)
	}
	if err != nil {
		return d.explain("cannot write to", err)
	}
	return nil
}

// OpenExisting makes dir, which belongs to a node, the running process's alone.
// Where Open would make something it is an error, and nothing is changed.
func OpenExisting(dir string) (*Dir, error) {
	return openExisting(dir, func(d *Dir) error { return d.acquire() })
}

// OpenForReading is OpenExisting for who changes nothing: others may read the
// directory meanwhile, and none may use it.
func OpenForReading(dir string) (*Dir, error) {
	return openExisting(dir, func(d *Dir) error {
		d.readOnly = true
		return d.share()
	})
}

// Look is for who only wants to know what is where, also while the node runs. What it sees may
// change at any time, and there is nothing to close.
func Look(dir string) (*Dir, error) {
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
	// Before the lock, so that nothing is left behind where no node is.
	if _, err := d.readMarker(); err != nil {
		return nil, err
	}
	if err := lock(d); err != nil {
		return nil, err
	}
	// Once more: the one that had the lock may have changed it.
	if d.marker, err = d.readMarker(); err != nil {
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
	if errors.Is(err, fs.ErrNotExist) {
		return Marker{}, fmt.Errorf("%s is not a node's data directory: it has no %s: name another, or restore the marker",
			d.path, markerName)
	}
	if err != nil {
		return Marker{}, d.explain("cannot read", err)
	}
	return d.understand(b)
}

// share takes the lock together with other readers. Where there is no lock file,
// as in a copy that somebody made, nobody can hold it.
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
	return fmt.Errorf("%s is in use by another keyval: stop that one, or use another directory", d.path)
}

// traces are what Open made and Discard takes away.
type traces struct {
	dirs   []string // that were not there, from the outermost on
	lock   bool     // the lock file
	marker bool     // the directory was nobody's; so is whatever is in it now
}

// Discard gives the directory back, and when it was nobody's before Open, also
// leaves it as Open found it: a start that fails on its first steps must not
// decide what the next one is. Nothing may use what is in it any more.
func (d *Dir) Discard() error {
	made := d.made
	d.made = traces{}
	var errs []error
	remove := func(err error) {
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, fmt.Errorf("clean up: %w", err))
		}
	}
	if made.marker && d.stillMine() {
		// The marker goes last: without it the rest would be taken for another program's.
		remove(os.RemoveAll(d.LogDir()))
		remove(os.RemoveAll(d.file(snapshotsName)))
		remove(os.RemoveAll(d.ShadowDir()))
		remove(os.RemoveAll(SecurityDir(d.path)))
		remove(os.Remove(d.file(markerName)))
	}
	if made.lock && isAt(d.lock, d.file(lockName)) {
		// Before it is unlocked, so that nobody has locked what is removed. Windows
		// keeps an open file; an empty lock file is no harm there.
		_ = os.Remove(d.file(lockName))
	}
	errs = append(errs, d.Close())
	for _, dir := range slices.Backward(made.dirs) {
		_ = os.Remove(dir) // fails where others have put something meanwhile
	}
	return errors.Join(errs...)
}

// stillMine says whether what lies at the path is what this process made there,
// and nothing that was mounted or put over it since.
func (d *Dir) stillMine() bool {
	b, err := os.ReadFile(d.file(markerName))
	return err == nil && bytes.Equal(b, encodeMarker(d.marker)) && isAt(d.lock, d.file(lockName))
}
