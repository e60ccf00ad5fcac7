package logstore

import (
	"io"
	"log/slog"

	"github.com/hashicorp/raft"
)

// Store is a Raft log store: the log, the vote, and a way to close both.
//
// Every Store must provide these guarantees, which hashicorp/raft relies on:
//   - A StoreLogs, DeleteRange, Set or SetUint64 that returned nil is durable:
//     it survives a crash of the process and a loss of power.
//   - GetLog of an index that does not exist returns exactly [raft.ErrLogNotFound].
//   - Get and GetUint64 of a key that does not exist return either the zero value and no
//     error, or an error whose text is exactly "not found".
//   - An empty store has FirstIndex and LastIndex 0, with no error.
//   - DeleteRange is inclusive at both ends.
//   - A *raft.Log passed to StoreLogs is shared with Raft: the store must not modify it.
//   - Methods may be called concurrently. One goroutine writes the tail of the log while
//     another may truncate its head, as Raft does after a snapshot.
//
// Raft does not rely on the following. keyval's stores provide it, and a store written for
// keyval should:
//   - Entries, keys and values of any content are read back exactly, including AppendedAt.
//     A missing key returns the error "not found", so it differs from an empty value.
//   - Any index and any range is a valid argument. A deleted entry cannot be read, and its
//     disk space is freed or reused.
//   - The store and its caller share no buffers.
//   - A store that is monotonic always says so, and rejects a batch with a gap.
//   - Close releases the directory and is safe to call twice; every other method
//     returns an error after it.
//
// A Store may also implement the optional interfaces of hashicorp/raft, such as
// [raft.MonotonicLogStore]. A wrapper forwards those of the store it wraps. Package
// logstoretest checks all of this.
type Store interface {
	raft.LogStore
	raft.StableStore
	io.Closer
}

// A Scrubber is a [Store] that can erase deleted entries from its files. keyval uses it
// after a purge; without it, purged values may stay in the store's files. A wrapper
// forwards it.
type Scrubber interface {
	// Scrub returns once no file of the store holds the data of an entry that was deleted
	// before the call. It changes no entry or value, even if it is interrupted by a
	// crash. It may run concurrently with other methods, and may be retried if it fails.
	Scrub() error
}

// A FileChecker is a [Store] that can tell whether its files are still in place. Writes to
// an open file succeed after another program has deleted it, so keyval checks before and
// after each write. Without it, keyval checks only the store's directory and its own file there.
type FileChecker interface {
	// CheckFiles returns an error if a file that the store needs was deleted, moved or
	// replaced, and not by the store. Any error takes the node out of its cluster. It must
	// be fast, and may run concurrently with other methods.
	CheckFiles() error
}

// Options are the settings that every log store takes. The zero value works.
type Options struct {
	// Arg is the text after the colon in -log-store=name:arg. The store defines its
	// syntax, and must reject an invalid value with an [ArgError] before it touches the
	// directory.
	Arg string

	// ReadOnly opens an existing store for reading: nothing in the directory
	// changes, and every write returns an error.
	ReadOnly bool

	// Logger receives the store's log messages. Nil discards them.
	Logger *slog.Logger
}

// An ArgError describes what is wrong with Options.Arg and which values are accepted. It
// lets a program tell a user error from a disk error.
type ArgError struct{ Reason string }

func (e *ArgError) Error() string { return e.Reason }

// Opener opens the log store in dir, creating it there unless o.ReadOnly is
// set. The directory exists, and belongs to the store alone. Opening one that
// is already open, in this process or another, is an error.
type Opener func(dir string, o Options) (Store, error)
