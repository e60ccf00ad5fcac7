package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/bbolt"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
)

// The layout of etcd's data directory, and what keyval adds to it.
const (
	etcdMember   = "member" // everything else is below it
	etcdWAL      = "wal"
	etcdSnap     = "snap"
	etcdDatabase = "db" // in etcdSnap

	nestedName = "keyval"
	keptName   = "etcd"
	guardName  = "keyval.wal" // in etcdWAL
)

// guardText is for the operator who wonders why etcd does not start. Only the file's name matters to
// etcd: it expects a log wherever a name ends in .wal, and exits when it finds none.
const guardText = "This data directory belongs to keyval. This file keeps etcd from starting here without any keys.\n"

// etcdLogName matches the files of etcd's log.
var etcdLogName = lazyregexp.New(`^[0-9a-f]{16}-[0-9a-f]{16}\.wal$`)

// exists also counts a file that cannot be reached, such as a link into an unmounted file system.
func exists(elem ...string) bool {
	_, err := os.Lstat(filepath.Join(elem...))
	return err == nil
}

func nested(dir string) string { return filepath.Join(dir, etcdMember, nestedName) }

// home returns the directory of the node's own files, given the one that the operator named.
func home(dir string) string {
	if !exists(dir, markerName) && exists(nested(dir)) {
		return nested(dir)
	}
	return dir
}

// etcdLogs returns the files of etcd's log below member, oldest first.
func etcdLogs(member string) (files []string, err error) {
	wal := filepath.Join(member, etcdWAL)
	entries, err := os.ReadDir(wal)
	if errors.Is(err, fs.ErrNotExist) && !exists(wal) || errors.Is(err, syscall.ENOTDIR) {
		return nil, nil
	}
	for _, e := range entries {
		if etcdLogName().MatchString(e.Name()) {
			files = append(files, filepath.Join(wal, e.Name()))
		}
	}
	return files, err
}

// hasEtcdKeys reports whether etcd's database below member may hold keys. etcd leaves an empty one
// each time that the guard stops it.
func hasEtcdKeys(member string) bool {
	name := filepath.Join(member, etcdSnap, etcdDatabase)
	if info, err := os.Stat(name); err != nil || info.Size() == 0 {
		return false
	}
	db, err := bbolt.Open(name, 0o400, &bbolt.Options{ReadOnly: true, Timeout: 5 * time.Second})
	if err != nil {
		return true
	}
	defer db.Close() //nolint:errcheck // it is only read
	found := false
	err = db.View(func(tx *bbolt.Tx) error {
		if keys := tx.Bucket([]byte("key")); keys != nil {
			first, _ := keys.Cursor().First()
			found = first != nil
		}
		return nil
	})
	return found || err != nil
}

func (d *Dir) member() string { return filepath.Join(d.root, etcdMember) }

// checkMember rejects a directory whose member folder holds data that the node would ignore, and
// reports whether it holds etcd's data to convert.
func (d *Dir) checkMember(o Options) (converts bool, err error) {
	source, err := d.findEtcd()
	switch {
	case err != nil:
		return false, err
	case !o.EtcdLayout && (source != nil || d.Converting()):
		return false, fmt.Errorf("%s holds etcd's data (%s): start keyval etcd with etcd's flags to convert it, "+
			"or use another directory and copy the keys with keyval import -from-etcd", d.root, etcdMember)
	}
	return source != nil, d.checkForeign()
}

// twoStates is the error for a directory that holds both a node's data and etcd's.
func (d *Dir) twoStates() error {
	if d.path == d.root {
		return fmt.Errorf("%s holds both a keyval node's data (%s) and other data in %s, as after a restore: "+
			"to start from the latter, move everything but %s out of the directory; to keep the node's data, move %s out of it",
			d.root, markerName, etcdMember, etcdMember, etcdMember)
	}
	return fmt.Errorf("%s holds both a keyval node's data (%s) and etcd's (%s and %s), as after a restore: "+
		"to start from etcd's, move %s and any folder %s out of it; to keep the node's, move %s and %s out of it",
		d.member(), nestedName, etcdSnap, etcdWAL, nestedName, keptName, etcdSnap, etcdWAL)
}

// checkForeign is checkContents for the directory around a member folder. As in etcd, any file may be
// there, except those of a node that has lost its marker.
func (d *Dir) checkForeign() error {
	if d.path == d.root || exists(d.path, markerName) {
		return nil
	}
	if exists(d.root, originalLog) || exists(d.root, lockName) && (exists(d.root, logName) || exists(d.root, snapshotsName)) {
		return (&Dir{root: d.root, path: d.root}).checkContents()
	}
	return nil
}

// guard keeps etcd from taking the directory for a new one.
func (d *Dir) guard() error {
	name := filepath.Join(d.member(), etcdWAL, guardName)
	if exists(name) {
		return nil
	}
	made, err := files.MkdirAll(filepath.Dir(name))
	d.made.dirs = append(d.made.dirs, made...)
	if err == nil {
		d.made.guard = name
		err = files.WriteFile(name, []byte(guardText))
	}
	if err != nil {
		return d.explain("cannot write to", err)
	}
	return nil
}

// convertingName exists from before etcd's first file is moved until the node has all of its data.
const convertingName = "converting"

// EtcdFiles are the files of an etcd member that a node is to start from.
type EtcdFiles struct {
	Database string
	Logs     []string // oldest first
	Moved    bool     // [Dir.KeepEtcd] has begun to move them
}

// FindEtcd returns the files of etcd that a node in dir has yet to convert, or nil. It changes nothing.
func FindEtcd(dir string) (*EtcdFiles, error) {
	d, err := at(dir)
	if err != nil {
		return nil, err
	}
	return d.findEtcd()
}

func (d *Dir) findEtcd() (*EtcdFiles, error) {
	member, kept := d.member(), d.keptDir()
	if !exists(member) {
		return nil, nil //nolint:nilnil // there is nothing to convert
	}
	logs, err := etcdLogs(member)
	if err != nil {
		return nil, (&Dir{path: member}).explain("cannot read", err)
	}
	inPlace := &EtcdFiles{Database: filepath.Join(member, etcdSnap, etcdDatabase), Logs: logs}
	keptDatabase := filepath.Join(kept, etcdSnap, etcdDatabase)
	keptLogs, _ := etcdLogs(kept) // if they are needed, their absence is reported
	if d.Converting() && !exists(keptDatabase) && len(keptLogs)+len(logs) > 0 {
		return d.partlyMoved(inPlace, keptLogs)
	}
	switch other := len(logs) > 0 || hasEtcdKeys(member); {
	case d.path == d.root && exists(d.root, markerName):
		if other || exists(nested(d.root), markerName) {
			return nil, d.twoStates()
		}
	case d.Converting() || d.hasCluster():
		if other {
			return nil, d.twoStates()
		}
		if d.Converting() && len(keptLogs) > 0 {
			return &EtcdFiles{Database: keptDatabase, Logs: keptLogs, Moved: true}, nil
		}
	case exists(keptDatabase):
		return nil, fmt.Errorf("%s is from an earlier conversion, but the node's data in %s is gone: restore that, "+
			"or move the former away to continue without it", kept, nested(d.root))
	case len(logs) > 0:
		if to, err := os.Readlink(filepath.Join(member, etcdWAL)); err == nil { // the files could not be renamed
			return nil, fmt.Errorf("%s is a link to %s, but keyval keeps its log beside its other files: replace the link with that directory", filepath.Join(member, etcdWAL), to)
		}
		return inPlace, nil
	case other:
		return nil, fmt.Errorf("%s holds etcd's data, but not its log (%s), which has the newest writes: put the log back, "+
			"or make a new directory with etcdutl snapshot restore", member, etcdWAL)
	}
	return nil, nil //nolint:nilnil // there is nothing to convert
}

// partlyMoved returns etcd's files after [Dir.KeepEtcd] was interrupted.
func (d *Dir) partlyMoved(inPlace *EtcdFiles, keptLogs []string) (*EtcdFiles, error) {
	if n := len(keptLogs); n > 0 && len(inPlace.Logs) > 0 && filepath.Base(keptLogs[n-1]) >= filepath.Base(inPlace.Logs[0]) {
		return nil, d.twoStates()
	}
	return &EtcdFiles{Database: inPlace.Database, Logs: slices.Concat(keptLogs, inPlace.Logs), Moved: true}, nil
}

// hasCluster reports whether the node may have founded, joined or promised to join a cluster.
func (d *Dir) hasCluster() bool {
	m, err := d.readMarker()
	return m.ClusterID != "" || err != nil && exists(d.path, markerName)
}

func (d *Dir) keptDir() string { return filepath.Join(d.member(), keptName) }

// KeptEtcd returns the directory with the files that etcd left before a conversion, or "" if there is
// none.
func (d *Dir) KeptEtcd() string {
	if !exists(d.keptDir()) {
		return ""
	}
	return d.keptDir()
}

// KeepEtcd moves etcd's files to [Dir.KeptEtcd], after which etcd does not start on the directory.
// [FindEtcd] returns them until [Dir.FinishConversion]. It can be repeated.
//
// If it is interrupted, etcd has either all that it needs or no usable log, because the guard comes
// first, the log moves from its oldest file on, and the database is last.
func (d *Dir) KeepEtcd() error {
	defer func() { d.made = createdFiles{} }() // Discard must not undo any of it
	if exists(d.keptDir(), etcdSnap, etcdDatabase) {
		return nil
	}
	if err := d.setFlag(convertingName, true); err != nil {
		return err
	}
	if err := d.guard(); err != nil {
		return err
	}
	for _, part := range []string{etcdWAL, etcdSnap} {
		from, to := filepath.Join(d.member(), part), filepath.Join(d.keptDir(), part)
		if err := moveFiles(from, to); err != nil {
			return fmt.Errorf("cannot move etcd's files from %s to %s: %w: move all but %s yourself, and start again", from, to, err, guardName)
		}
	}
	return nil
}

// moveFiles moves files one by one, because a directory that was renamed would for a moment leave
// etcd without a guard.
func moveFiles(from, to string) error {
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	if _, err := files.MkdirAll(to); err != nil {
		return err
	}
	var names []string
	for _, e := range entries {
		if name := e.Name(); name != etcdDatabase && name != "lost+found" && !strings.HasPrefix(name, guardName) {
			names = append(names, name)
		}
	}
	if exists(from, etcdDatabase) {
		names = append(names, etcdDatabase)
	}
	for _, name := range names {
		if err := os.Rename(filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			return errors.Unwrap(err)
		}
		if err := errors.Join(files.SyncDir(to), files.SyncDir(from)); err != nil {
			return err
		}
	}
	return nil
}

// Converting reports whether [Dir.KeepEtcd] was called, but not yet [Dir.FinishConversion].
func (d *Dir) Converting() bool { return exists(d.path, convertingName) }

// FinishConversion records that the node has etcd's data, and no longer needs etcd's files.
func (d *Dir) FinishConversion() error { return d.setFlag(convertingName, false) }

const forcedName = "forced-new-cluster"

// Forced reports whether the node has acted on etcd's flag --force-new-cluster, as recorded by
// [Dir.SetForced].
func (d *Dir) Forced() bool { return exists(d.path, forcedName) }

// SetForced records whether the node has acted on etcd's flag --force-new-cluster.
func (d *Dir) SetForced(forced bool) error { return d.setFlag(forcedName, forced) }

// setFlag durably creates or removes an empty file.
func (d *Dir) setFlag(name string, on bool) (err error) {
	switch {
	case on == exists(d.path, name):
	case on:
		err = files.WriteFile(d.file(name), nil)
	default:
		err = errors.Join(os.Remove(d.file(name)), files.SyncDir(d.path))
	}
	if err != nil {
		return d.explain("cannot write to", err)
	}
	return nil
}
