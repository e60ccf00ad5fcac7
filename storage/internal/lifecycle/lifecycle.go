// Package lifecycle synchronizes a log store's methods with its Close.
//
// The storage engines handle a call after Close differently: with an error, a panic, or a
// nil dereference when the two race. A [Gate] makes them behave alike. Every store in
// this module uses one.
package lifecycle

import (
	"errors"
	"fmt"
	"sync"
)

var (
	// ErrClosed is returned by every method after Close.
	ErrClosed = errors.New("log store is closed")

	// ErrReadOnly is returned by every write to a store opened for reading.
	ErrReadOnly = errors.New("log store is read-only")
)

// Gate admits calls while the store is open. The zero value is open for reading and
// writing.
type Gate struct {
	// ReadOnly is set before the first call and never changed.
	ReadOnly bool

	mu     sync.RWMutex
	closed bool
	broken error // why the engine could not be reopened
	err    error
}

// Enter admits a read. If it returned nil, Leave must follow.
func (g *Gate) Enter() error {
	g.mu.RLock()
	if g.closed {
		g.mu.RUnlock()
		return ErrClosed
	}
	if err := g.broken; err != nil {
		g.mu.RUnlock()
		return err
	}
	return nil
}

// EnterWrite admits a write. If it returned nil, Leave must follow.
func (g *Gate) EnterWrite() error {
	if err := g.Enter(); err != nil {
		return err
	}
	if g.ReadOnly {
		g.Leave()
		return ErrReadOnly
	}
	return nil
}

// Leave ends a call admitted by Enter or EnterWrite.
func (g *Gate) Leave() { g.mu.RUnlock() }

// Reopen waits for calls in progress, and blocks others while reopen replaces the engine.
// If that fails, all later calls except Close fail too.
func (g *Gate) Reopen(reopen func() error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.closed:
		return ErrClosed
	case g.ReadOnly:
		return ErrReadOnly
	case g.broken != nil:
		return g.broken
	}
	if err := reopen(); err != nil {
		g.broken = fmt.Errorf("reopen the log store: %w", err)
	}
	return g.broken
}

// Close waits for calls in progress and then runs release, the first time only. Every
// call returns the result of release.
func (g *Gate) Close(release func() error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return g.err
	}
	g.closed = true
	g.err = release()
	return g.err
}
