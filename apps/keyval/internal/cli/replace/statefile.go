package replace

import (
	"errors"
	"io"
	"sync"

	"github.com/forkbikash/keyval/core/fsm"
)

// WriteState writes a state as a backup.
func WriteState(to io.Writer, state *fsm.State) error {
	_, err := state.Backup().Drain(to)
	return err
}

// StateFile reads a state as a backup. It encodes the state anew for each pass, so that no second copy
// is in memory, and no plain text reaches a disk.
type StateFile struct {
	State   *fsm.State
	pass    *io.PipeReader // nil until it is read
	writing sync.WaitGroup
}

func (f *StateFile) Read(b []byte) (int, error) {
	if f.pass == nil {
		from, to := io.Pipe()
		f.pass = from
		f.writing.Go(func() { _ = to.CloseWithError(WriteState(to, f.State)) }) // always returns nil
	}
	return f.pass.Read(b)
}

// Seek can only return to the start.
func (f *StateFile) Seek(offset int64, whence int) (int64, error) {
	if offset != 0 || whence != io.SeekStart {
		return 0, errors.ErrUnsupported
	}
	return 0, f.Close()
}

// Close ends the current pass, if there is one.
func (f *StateFile) Close() (err error) {
	if f.pass != nil {
		err, f.pass = f.pass.Close(), nil
		f.writing.Wait()
	}
	return err
}
