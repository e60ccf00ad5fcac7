package sqlitestore

import (
	"database/sql"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/gofrs/flock"
	"modernc.org/sqlite"
	"modernc.org/sqlite/vfs"

	"github.com/forkbikash/keyval/logstore"
)

const (
	fileName  = "log.db"
	draftName = "new.db" // a database under construction

	// busyTimeout is how long a write waits for another program that has locked the
	// database.
	busyTimeout = 5 * time.Second

	// formatVersion is the user_version of the database.
	formatVersion = 1
)

// schema is the schema of a new database. Free pages are released only on request.
const schema = `
CREATE TABLE log (
	"index"     INTEGER PRIMARY KEY,
	term        INTEGER NOT NULL,
	type        TEXT NOT NULL,
	data        BLOB,
	extensions  BLOB,
	appended_at TEXT
);
CREATE TABLE stable (key PRIMARY KEY, value) WITHOUT ROWID;
PRAGMA user_version = 1;`

// Open opens the store in dir.
func Open(dir string, o logstore.Options) (logstore.Store, error) {
	checkpoint, err := parseArg(o.Arg)
	if err != nil {
		return nil, err
	}
	lock, err := acquire(dir, o.ReadOnly)
	if err != nil {
		return nil, err
	}
	s := &Store{dir: dir, readOnly: o.ReadOnly, release: lock.Close}
	if o.ReadOnly {
		err = s.openForReading(dir)
	} else {
		err = s.openForWriting(dir, checkpoint)
	}
	if err == nil {
		err = s.load()
	}
	if path := filepath.Join(dir, fileName); err == nil && !o.ReadOnly {
		err = s.noteFiles(path, path+"-wal")
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open SQLite log store in %s: %w", dir, err), s.close())
	}
	return s, nil
}

func (s *Store) openForWriting(dir string, checkpoint int64) error {
	// Where these are unsupported, SQLite keeps its defaults.
	_, _ = sqlite.OFDLocking(true)
	_, _ = sqlite.Fdatasync(true)
	path := filepath.Join(dir, fileName)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		if err := create(dir); err != nil {
			return err
		}
	} else if err != nil {
		return err
	}
	if err := rewrite(path + "-wal"); err != nil {
		return err
	}
	// Otherwise we could read data that a killed process left only in the page cache.
	if err := syncFiles(dir, path, path+"-wal"); err != nil {
		return err
	}
	s.db = connect(path, checkpoint)
	var mode string
	if err := s.db.QueryRow("PRAGMA journal_mode").Scan(&mode); err != nil {
		return err
	}
	if mode != "wal" {
		return fmt.Errorf("this file system does not support a write-ahead log: journal_mode is %s", mode)
	}
	// SQLite has created the write-ahead log. It syncs the directory too, but ignores an error.
	return syncFiles(dir)
}

// rewrite writes a file's contents back to it, if it exists. Pages that a sync failed to write stay
// readable until a reboot, but the next sync would leave them out.
func rewrite(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	_, err = io.Copy(io.NewOffsetWriter(f, 0), f)
	return errors.Join(err, f.Close())
}

// connect returns a database with a single, permanent connection.
func connect(path string, checkpoint int64) *sql.DB {
	const pageSize = 4096
	return open(path, url.Values{
		"_txlock":       {"immediate"},
		"_busy_timeout": {fmt.Sprint(busyTimeout.Milliseconds())},
		"_auto_vacuum":  {"INCREMENTAL"},
		"_journal_mode": {"WAL"},
		"_synchronous":  {"FULL"},
		"_pragma": {
			"cell_size_check(1)",
			"fullfsync(1)", // on macOS, a plain fsync leaves the data in the drive's cache
			fmt.Sprintf("wal_autocheckpoint(%d)", checkpoint/pageSize),
			fmt.Sprintf("journal_size_limit(%d)", checkpoint),
		},
	})
}

func open(path string, settings url.Values) *sql.DB {
	path = filepath.ToSlash(path)
	if filepath.VolumeName(path) != "" {
		path = "/" + path // file:///C:/...
	}
	name := (&url.URL{Path: path}).EscapedPath()
	db, err := sql.Open("sqlite", "file:"+name+"?"+settings.Encode())
	if err != nil {
		panic(err) // the driver is missing, although this package imports it
	}
	db.SetMaxOpenConns(1)
	return db
}

// create builds an empty database under a temporary name and renames it, so that a crash
// leaves no partial database.
func create(dir string) error {
	draft := filepath.Join(dir, draftName)
	for _, suffix := range []string{"", "-wal", "-shm", "-journal"} {
		if err := os.Remove(draft + suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	// SQLite would make the file world-readable. Its other files inherit these
	// permissions.
	if err := os.WriteFile(draft, nil, 0o600); err != nil {
		return err
	}
	db := connect(draft, 0)
	_, err := db.Exec(schema)
	if err == nil {
		// Close also checkpoints, but leaves the write-ahead log behind if that fails.
		_, err = db.Exec("PRAGMA wal_checkpoint(TRUNCATE)")
	}
	if err := errors.Join(err, db.Close()); err != nil {
		return err
	}
	if err := syncFiles(dir, draft); err != nil {
		return err
	}
	if err := os.Rename(draft, filepath.Join(dir, fileName)); err != nil {
		return err
	}
	return syncFiles(dir)
}

// load checks the format version and caches the bounds of the log.
func (s *Store) load() error {
	var version int
	if err := s.db.QueryRow("PRAGMA user_version").Scan(&version); err != nil {
		return err
	}
	if version != formatVersion {
		return fmt.Errorf("%s is not a log of this store, or is from a later version: its user_version is %d, want %d", fileName, version, formatVersion)
	}
	var first, last sql.NullInt64
	err := s.db.QueryRow(`SELECT (SELECT min("index") FROM log), (SELECT max("index") FROM log)`).Scan(&first, &last)
	s.first, s.last = uint64(first.Int64), uint64(last.Int64)
	return err
}

const (
	defaultCheckpoint = 4 // MiB
	maxCheckpoint     = 1024
)

// parseArg returns the checkpoint threshold in bytes.
func parseArg(arg string) (int64, error) {
	if arg == "" {
		return defaultCheckpoint << 20, nil
	}
	why := "is unknown"
	if size, ok := strings.CutPrefix(arg, "checkpoint="); ok {
		digits, hasUnit := strings.CutSuffix(size, "MiB")
		n, err := strconv.ParseUint(digits, 10, 64)
		if hasUnit && err == nil && n >= 1 && n <= maxCheckpoint {
			return int64(n) << 20, nil
		}
		why = "is out of range or not a whole number of MiB"
	}
	return 0, &logstore.ArgError{Reason: fmt.Sprintf("sqlite setting %q %s; it takes checkpoint=SIZE (1MiB to %dMiB)", arg, why, maxCheckpoint)}
}

// openForReading opens the database and its write-ahead log through a read-only file
// system.
func (s *Store) openForReading(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, fileName)); err != nil {
		return err
	}
	name, files, err := vfs.New(readOnlyFS(dir))
	if err != nil {
		return err
	}
	lock := s.release
	s.release = func() error { return errors.Join(files.Close(), lock()) }
	// With no concurrent writer, the write-ahead log's index can stay in memory.
	s.db = open(fileName, url.Values{"vfs": {name}, "mode": {"ro"}, "_pragma": {"locking_mode(EXCLUSIVE)", "cell_size_check(1)"}})
	return nil
}

// readOnlyFS is a directory in which the write-ahead log always appears to exist, because
// SQLite would otherwise create it.
type readOnlyFS string

func (dir readOnlyFS) Open(name string) (fs.File, error) {
	f, err := os.Open(filepath.Join(string(dir), name))
	if errors.Is(err, fs.ErrNotExist) && name == fileName+"-wal" {
		return emptyFile{}, nil
	}
	if err != nil {
		return nil, err
	}
	return f, nil
}

// emptyFile is its own fs.FileInfo.
type emptyFile struct{}

func (f emptyFile) Stat() (fs.FileInfo, error)            { return f, nil }
func (emptyFile) Read([]byte) (int, error)                { return 0, io.EOF }
func (emptyFile) Seek(offset int64, _ int) (int64, error) { return offset, nil }
func (emptyFile) Close() error                            { return nil }

func (emptyFile) Name() string       { return fileName + "-wal" }
func (emptyFile) Size() int64        { return 0 }
func (emptyFile) Mode() fs.FileMode  { return 0o400 }
func (emptyFile) ModTime() time.Time { return time.Time{} }
func (emptyFile) IsDir() bool        { return false }
func (emptyFile) Sys() any           { return nil }

// lockName is the lock file. It is never removed, because two processes could then each
// hold a lock on a different file.
const lockName = "store.lock"

// acquire locks dir for one writer or several readers, without blocking. SQLite's own
// locks still let other programs read alongside a writer. The lock is released when the
// process exits.
func acquire(dir string, readOnly bool) (*flock.Flock, error) {
	info, err := os.Stat(dir)
	if err != nil {
		return nil, fmt.Errorf("log store directory: %w", err)
	}
	if !info.IsDir() {
		return nil, fmt.Errorf("log store directory %s is a file", dir)
	}
	flag := os.O_CREATE | os.O_RDWR
	if readOnly {
		flag = os.O_RDONLY
	}
	lock := flock.New(filepath.Join(dir, lockName), flock.SetFlag(flag))
	try := lock.TryLock
	if readOnly {
		try = lock.TryRLock
	}
	ok, err := try()
	if readOnly && errors.Is(err, fs.ErrNotExist) {
		return lock, nil // there is no writer, or no store
	}
	if err == nil && !ok {
		err = fmt.Errorf("log store in %s is already open, here or in another process", dir)
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return lock, nil
}

// syncFiles syncs the paths that exist, and then dir.
func syncFiles(dir string, paths ...string) error {
	for _, path := range paths {
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	if runtime.GOOS == "windows" {
		return nil // Windows cannot sync a directory
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
