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
	draftName = "new.db" // one that is being made

	// busyTimeout is how long a write waits for another program that has the database.
	busyTimeout = 5 * time.Second

	// formatVersion is the user_version of the database.
	formatVersion = 1
)

// schema is what a new database gets. Free pages are given back only when asked for.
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
	s := &Store{readOnly: o.ReadOnly, release: lock.Close}
	if o.ReadOnly {
		err = s.openForReading(dir)
	} else {
		err = s.openForWriting(dir, checkpoint)
	}
	if err == nil {
		err = s.load()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open SQLite log store in %s: %w", dir, err), s.close())
	}
	return s, nil
}

func (s *Store) openForWriting(dir string, checkpoint int64) error {
	// Other platforms have only the settings that SQLite begins with.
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
	// What a process that was killed had not synced is read from memory otherwise.
	if err := syncFiles(dir, path, path+"-wal"); err != nil {
		return err
	}
	s.db = connect(path, checkpoint)
	var mode string
	if err := s.db.QueryRow("PRAGMA journal_mode").Scan(&mode); err != nil {
		return err
	}
	if mode != "wal" {
		return fmt.Errorf("this file system cannot have a write-ahead log: journal_mode is %s", mode)
	}
	return nil
}

// connect returns a database with one connection, which lives as long as it does.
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
		panic(err) // the driver is not there: this package imports it
	}
	db.SetMaxOpenConns(1)
	return db
}

// create makes an empty database beside its final name: cut short, there is none.
func create(dir string) error {
	draft := filepath.Join(dir, draftName)
	for _, suffix := range []string{"", "-wal", "-shm", "-journal"} {
		if err := os.Remove(draft + suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	// SQLite would let everybody read it. Its other files get the permissions of this one.
	if err := os.WriteFile(draft, nil, 0o600); err != nil {
		return err
	}
	db := connect(draft, 0)
	_, err := db.Exec(schema)
	if err == nil {
		// Close would do it too, and leave the write-ahead log behind where that fails.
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

// load reads what the store keeps in memory.
func (s *Store) load() error {
	var version int
	if err := s.db.QueryRow("PRAGMA user_version").Scan(&version); err != nil {
		return err
	}
	if version != formatVersion {
		return fmt.Errorf("%s is no log of this store, or of a later version: its user_version is %d, want %d", fileName, version, formatVersion)
	}
	var first, last sql.NullInt64
	err := s.db.QueryRow(`SELECT (SELECT min("index") FROM log), (SELECT max("index") FROM log)`).Scan(&first, &last)
	s.first, s.last = uint64(first.Int64), uint64(last.Int64) //nolint:gosec // StoreLogs takes no others
	return err
}

const (
	defaultCheckpoint = 4 // MiB
	maxCheckpoint     = 1024
)

// parseArg returns how many bytes the write-ahead log may get.
func parseArg(arg string) (int64, error) {
	if arg == "" {
		return defaultCheckpoint << 20, nil
	}
	why := "is not known"
	if size, ok := strings.CutPrefix(arg, "checkpoint="); ok {
		digits, hasUnit := strings.CutSuffix(size, "MiB")
		n, err := strconv.ParseUint(digits, 10, 64)
		if hasUnit && err == nil && n >= 1 && n <= maxCheckpoint {
			return int64(n) << 20, nil
		}
		why = "is out of range, or no whole number of MiB"
	}
	return 0, &logstore.ArgError{Reason: fmt.Sprintf("sqlite setting %q %s; it takes checkpoint=SIZE (1MiB to %dMiB)", arg, why, maxCheckpoint)}
}

// openForReading has SQLite read the database together with its write-ahead log, through a
// file system that cannot write.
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
	// Without a writer beside it, the index of the write-ahead log can be in memory.
	s.db = open(fileName, url.Values{"vfs": {name}, "mode": {"ro"}, "_pragma": {"locking_mode(EXCLUSIVE)", "cell_size_check(1)"}})
	return nil
}

// readOnlyFS is a directory in which each database has a write-ahead log: SQLite makes one
// where there is none.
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

// lockName is the file that carries the lock. It is never removed: a removed lock file is
// one that two can hold.
const lockName = "store.lock"

// acquire takes dir for one writer or for readers, and never waits. SQLite's own locks let
// other programs read beside a writer. The lock goes with the process.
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
		return lock, nil // nobody writes, or there is no store
	}
	if err == nil && !ok {
		err = fmt.Errorf("log store in %s is already open, here or in another process", dir)
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return lock, nil
}

// syncFiles makes those files that are there durable, then the names in dir.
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
		return nil // a directory cannot be synced there
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
