package guard

import (
	"errors"
	"fmt"
	"sync"
)

var errClosed = errors.New("log store is closed")

// failStop lets writes through until one fails, or an entry is damaged or unreadable.
type failStop struct {
	onFail func(error)

	mu     sync.Mutex
	first  error
	closed bool
	report sync.Once
}

func newFailStop(onFail func(error)) *failStop {
	if onFail == nil {
		onFail = func(error) {}
	}
	return &failStop{onFail: onFail}
}

// write runs do unless an earlier write failed. A write that was in progress when another
// failed is not acknowledged either.
func (f *failStop) write(what string, do func() error) error {
	if err := f.checkWritable(what); err != nil {
		return err
	}
	err := do()
	if err == nil {
		return f.checkNotFailed(what)
	}
	err = fmt.Errorf("%s: %w", what, err)
	if !continueAfterFailure() {
		f.fail(err)
	}
	return err
}

// fail stops writes because of err, and reports it if it is the first.
func (f *failStop) fail(err error) {
	if first := f.recordFailure(err); first != nil {
		f.report.Do(func() { f.onFail(first) }) // a second failure waits for the report of the first
	}
}

// failed reports whether writes are stopped.
func (f *failStop) failed() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.first != nil
}

func (f *failStop) checkWritable(what string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return fmt.Errorf("%s: %w", what, errClosed)
	}
	return f.stopped(what)
}

// checkNotFailed ignores a concurrent Close: a write that finished before it is still
// valid.
func (f *failStop) checkNotFailed(what string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.stopped(what)
}

func (f *failStop) stopped(what string) error {
	if f.first == nil {
		return nil
	}
	return fmt.Errorf("%s: log store refuses writes after an earlier failure: %w", what, f.first)
}

// recordFailure stores err if it is the first failure, and returns the first failure for
// reporting. It ignores errors after Close, which are not disk faults.
func (f *failStop) recordFailure(err error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return nil
	}
	if f.first == nil {
		f.first = err
	}
	return f.first
}

func (f *failStop) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
}
