package walstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/forkbikash/keyval/storage"
	"github.com/forkbikash/keyval/storage/internal/dirlock"
	"github.com/forkbikash/keyval/storage/internal/lifecycle"
	"github.com/forkbikash/keyval/storage/internal/settings"
)

const (
	defaultSegment = 64 << 20
	minSegment     = 64 << 10
	maxSegment     = math.MaxInt32 &^ (1<<20 - 1) // raft-wal preallocates at most MaxInt32
)

// Open opens the store in dir.
func Open(dir string, o storage.Options) (storage.Store, error) {
	segmentSize := int64(defaultSegment)
	if err := settings.Parse("wal", o.Arg, settings.Size("segment", minSegment, maxSegment, &segmentSize)); err != nil {
		return nil, err
	}
	if o.ReadOnly {
		return openOn(readOnlyFS{}, dir, o, segmentSize)
	}
	return openOn(walfs.New(), dir, o, segmentSize)
}

// openOn opens the store in dir, whose segment files are reached through vfs.
func openOn(vfs types.VFS, dir string, o storage.Options, segmentSize int64) (storage.Store, error) {
	acquire := dirlock.Acquire
	if o.ReadOnly {
		acquire = dirlock.AcquireShared
	}
	lock, err := acquire(dir)
	if err != nil {
		return nil, err
	}
	meta := &metaStore{readOnly: o.ReadOnly, vfs: vfs}
	w, err := wal.Open(dir,
		wal.WithSegmentSize(int(segmentSize)),
		wal.WithLogger(hclogOf(o.Logger)),
		wal.WithMetaStore(meta),
		wal.WithSegmentFiler(segment.NewFiler(dir, vfs)),
	)
	if errors.Is(err, bolterrors.ErrTimeout) { // held by a program that knows nothing of our lock
		err = dirlock.InUse(dir)
	}
	if err == nil && !o.ReadOnly {
		// raft-wal syncs the directory with the first append to a segment that it
		// made, not to one that it found; a process killed in between leaves a
		// segment whose name only the page cache has.
		if err = dirlock.SyncDir(dir); err != nil {
			err = errors.Join(err, w.Close())
		}
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open wal log store in %s: %w", dir, err), meta.Close(), lock.Release())
	}
	return &Store{gate: lifecycle.Gate{ReadOnly: o.ReadOnly}, lock: lock, wal: w}, nil
}

// hclogOf passes what raft-wal logs to l; nil discards it.
func hclogOf(l *slog.Logger) hclog.Logger {
	if l == nil {
		return hclog.NewNullLogger()
	}
	// The logger itself writes nowhere; the sink gets each event, with its level
	// and arguments still apart.
	logger := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard, Level: hclog.Off})
	logger.RegisterSink(slogSink{l})
	return logger
}

type slogSink struct{ to *slog.Logger }

// Accept implements hclog.SinkAdapter.
func (s slogSink) Accept(_ string, level hclog.Level, msg string, args ...interface{}) {
	to := slog.LevelDebug
	switch level {
	case hclog.Error:
		to = slog.LevelError
	case hclog.Warn:
		to = slog.LevelWarn
	case hclog.Info:
		to = slog.LevelInfo
	}
	s.to.Log(context.Background(), to, msg, args...)
}

var (
	_ types.VFS          = readOnlyFS{}
	_ types.WritableFile = readOnlyFile{}
	_ types.WritableFile = emptyFile{}
)

var errReadOnlyFS = errors.New("segment file is open for reading only")

// readOnlyFS shows raft-wal the files of a directory and changes none.
type readOnlyFS struct{}

// ListDir shows nothing: raft-wal lists files only to remove those that its
// metadata does not name.
func (readOnlyFS) ListDir(string) ([]string, error) { return nil, nil }

// Create is called where the newest segment was listed but not yet made when
// its writer stopped; no entry was ever in it.
func (readOnlyFS) Create(_, _ string, _ uint64) (types.WritableFile, error) {
	return emptyFile{}, nil
}

func (readOnlyFS) Delete(_, _ string) error { return errReadOnlyFS }

func (readOnlyFS) OpenReader(dir, name string) (types.ReadableFile, error) {
	return os.Open(filepath.Join(dir, name))
}

// OpenWriter opens the newest segment, which raft-wal would append to.
func (readOnlyFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := os.Open(filepath.Join(dir, name))
	if err != nil {
		return nil, err
	}
	return readOnlyFile{f}, nil
}

type readOnlyFile struct{ *os.File }

func (readOnlyFile) WriteAt([]byte, int64) (int, error) { return 0, errReadOnlyFS }
func (readOnlyFile) Sync() error                        { return errReadOnlyFS }

type emptyFile struct{}

func (emptyFile) ReadAt([]byte, int64) (int, error)  { return 0, io.EOF }
func (emptyFile) WriteAt([]byte, int64) (int, error) { return 0, errReadOnlyFS }
func (emptyFile) Sync() error                        { return errReadOnlyFS }
func (emptyFile) Close() error                       { return nil }
