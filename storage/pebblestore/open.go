package pebblestore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/internal/dirlock"
	"github.com/forkbikash/keyval/storage/internal/inventory"
	"github.com/forkbikash/keyval/storage/internal/lifecycle"
	"github.com/forkbikash/keyval/storage/internal/settings"
)

const (
	// pebble's files live in a subdirectory, so that it can be created atomically.
	treeName  = "pebble"
	draftName = "pebble.new"

	// A larger memtable suits large entries, but slows down small ones.
	defaultMemtable = 1 << 20
	defaultCache    = 8 << 20

	// retryPause slows the retries of background work whose files are gone or damaged, until the store is closed.
	retryPause = 10 * time.Millisecond
)

// opener holds what is needed to open a tree again.
type opener struct {
	dir             string
	options         logstore.Options
	memtable, cache int64
	files           inventory.Files

	// first is the first index of the log, for tableEnd.
	first atomic.Uint64
	// notRemoved is why pebble last failed to remove an obsolete file. It tries again when it is opened.
	notRemoved atomic.Pointer[error]
	// damaged is the corruption that background work has met.
	damaged atomic.Pointer[error]
}

func (o *opener) open() (*pebble.DB, error) {
	if o.files.Lost() {
		return nil, errFilesLost
	}
	path := filepath.Join(o.dir, treeName)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) && !o.options.ReadOnly {
		if err := create(o.dir, treeOptions(o.options, o.memtable, o.cache)); err != nil {
			return nil, err
		}
	}
	opts := treeOptions(o.options, o.memtable, o.cache)
	opts.Experimental.SpanPolicyFunc = o.tableEnd
	opts.EventListener.TableDeleted = func(i pebble.TableDeleteInfo) { o.removed(i.Err) }
	opts.EventListener.WALDeleted = func(i pebble.WALDeleteInfo) { o.removed(i.Err) }
	opts.EventListener.DataCorruption = func(pebble.DataCorruptionInfo) {} // the read fails too; the default panics
	fatal := opts.EventListener.BackgroundError
	opts.EventListener.BackgroundError = func(err error) {
		switch {
		case o.files.Lost():
		case pebble.IsCorruptionError(err):
			o.damaged.Store(&err)
		default:
			fatal(err)
		}
		time.Sleep(retryPause)
	}
	if o.options.ReadOnly {
		return pebble.Open(path, opts)
	}
	if err := o.files.Scan(path, func(name string) bool { return name != "LOCK" }); err != nil {
		return nil, err
	}
	opts.FS = listedFS{vfs.Default, &o.files}
	opts.WithFSDefaults()
	return pebble.Open(path, opts)
}

func (o *opener) removed(err error) {
	if err != nil {
		o.notRemoved.Store(&err)
	}
}

// Open opens the store in dir.
func Open(dir string, o logstore.Options) (logstore.Store, error) {
	memtable, cache := int64(defaultMemtable), int64(defaultCache)
	err := settings.Parse("pebble", o.Arg,
		settings.Size("memtable", 1<<20, 1<<30, &memtable),
		settings.Size("cache", 1<<20, 1<<40, &cache))
	if err != nil {
		return nil, err
	}
	acquire := dirlock.Acquire
	if o.ReadOnly {
		acquire = dirlock.AcquireShared
	}
	lock, err := acquire(dir)
	if err != nil {
		return nil, err
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	tree := &opener{dir: dir, options: o, memtable: memtable, cache: cache}
	db, err := tree.open()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open pebble log store in %s: %w", dir, markOpenDamage(err)), lock.Release())
	}
	s := &Store{gate: lifecycle.Gate{ReadOnly: o.ReadOnly}, lock: lock, db: db, tree: tree, logger: slogLogger{o.Logger}}
	if s.bounds, err = s.readBounds(); err != nil {
		return nil, errors.Join(fmt.Errorf("open pebble log store in %s: %w", dir, markDamage(err)), s.Close())
	}
	if !o.ReadOnly {
		s.reclaimer = startReclaimer(s)
	}
	return s, nil
}

func treeOptions(o logstore.Options, memtable, cache int64) *pebble.Options {
	logger := slogLogger{o.Logger}
	opts := &pebble.Options{
		// Pinned rather than FormatNewest, because older programs cannot open a newer
		// format. This one includes FormatWALSyncChunks and checksums table footers.
		FormatMajorVersion: pebble.FormatTableFormatV6,
		MemTableSize:       uint64(memtable),
		CacheSize:          cache,
		Logger:             logger,
		EventListener:      &pebble.EventListener{BackgroundError: fatalOnError(logger)},
		ReadOnly:           o.ReadOnly,
	}
	// A flush writes one table, which leaves level 0 at once. pebble moves a single table without
	// rewriting it, but rewrites all that have gathered there when it compacts any of them.
	opts.TargetFileSizes[0], opts.L0CompactionFileThreshold = 2*memtable, 1
	if o.ReadOnly {
		opts.FS = unlockedFS{vfs.Default}
	}
	return opts
}

// create builds an empty tree under a temporary name and renames it, because pebble
// rejects a tree whose first open was interrupted.
func create(dir string, opts *pebble.Options) error {
	draft := filepath.Join(dir, draftName)
	if err := os.RemoveAll(draft); err != nil {
		return err
	}
	db, err := pebble.Open(draft, opts)
	if err != nil {
		return err
	}
	if err := db.Close(); err != nil {
		return err
	}
	return dirlock.Publish(dir, draftName, treeName)
}

// unlockedFS leaves pebble's lock file alone: pebble truncates it to lock it,
// which a reader must not. Our own lock keeps writers out meanwhile.
type unlockedFS struct{ vfs.FS }

func (unlockedFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

var _ pebble.Logger = slogLogger{}

type slogLogger struct{ to *slog.Logger }

func (l slogLogger) Infof(format string, args ...any) {
	l.to.Debug("pebble", "event", fmt.Sprintf(format, args...))
}

func (l slogLogger) Errorf(format string, args ...any) {
	l.to.Error("pebble", "event", fmt.Sprintf(format, args...))
}

// Fatalf must not return, because pebble would continue as if nothing had failed. It
// panics because only main may exit. See the package documentation.
func (l slogLogger) Fatalf(format string, args ...any) {
	reason := fmt.Sprintf(format, args...)
	l.to.Error("fatal pebble error: terminating the process", "reason", reason)
	panic("pebblestore: fatal error: " + reason)
}

// fatalOnError ends the process when pebble fails to write a table. Otherwise pebble would
// retry forever, blocking writes and Close.
func fatalOnError(l slogLogger) func(error) {
	return func(err error) {
		if !errors.Is(err, pebble.ErrClosed) {
			l.Fatalf("background work: %v", err)
		}
	}
}
