package boltfile

import (
	"errors"
	"fmt"
	"sync"

	bolterrors "go.etcd.io/bbolt/errors"
)

// A Writer runs the write transactions of an open file, until one fails. The page cache may then have
// a commit that the disk lacks. bbolt would take the pages of the last durable commit for free ones and
// overwrite them, and a power failure during the next transaction would destroy the file.
//
// The guard cannot prevent that, because the next transaction may already be waiting for bbolt's lock.
type Writer struct {
	mu     sync.Mutex
	failed error
}

// Do calls transaction, unless an earlier one has failed. An invalid key is no such failure.
func (w *Writer) Do(transaction func() error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.failed != nil {
		return w.failed
	}
	err := transaction()
	if err != nil && !errors.Is(err, bolterrors.ErrKeyRequired) && !errors.Is(err, bolterrors.ErrKeyTooLarge) {
		w.failed = fmt.Errorf("the log must be opened again after a failed write: %w", err)
	}
	return err
}
