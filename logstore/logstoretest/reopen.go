package logstoretest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/internal/kit"
)

// errKeepsLock indicates a store that cannot be opened again after Close.
var errKeepsLock = errors.New("the store keeps its lock after Close")

// lockedError is an errKeepsLock that a child reported, with the child's text.
type lockedError string

func (e lockedError) Error() string { return string(e) }
func (lockedError) Unwrap() error   { return errKeepsLock }

// firstRule only opens, reads the bounds, closes and reopens, as nearly every rule does.
const firstRule = "empty-bounds"

// stops reports whether err, from checking r, would repeat itself in most other rules.
func (r Rule) stops(err error) bool {
	if err == nil {
		return false
	}
	neverOpens := strings.HasPrefix(err.Error(), "open: ") // errors reach this process as text
	return r.RequiredByRaft() && errors.Is(err, errKeepsLock) || r.Name == firstRule && (neverOpens || errors.Is(err, errCrashHang))
}

// tryReopening closes and reopens a store before long work that depends on it. It returns
// why that work cannot be done, or else nil. The children work in directories below tmp.
func tryReopening(l kit.Launch, open logstore.Opener, tmp string, o crashOrder) error {
	var children childPool
	defer children.close() //nolint:errcheck // the rules report how a child exits
	for _, r := range Rules() {
		if r.Name != firstRule && r.Name != "overwrite-reopened" {
			continue
		}
		o.Rule, o.Dir = r.Name, filepath.Join(tmp, r.Name)
		if os.Mkdir(o.Dir, 0o700) != nil {
			return nil // the work that follows reports it
		}
		if err := children.check(l, open, o); r.stops(err) {
			return err
		}
	}
	return nil
}

// opened is the result of an Opener.
type opened struct {
	store logstore.Store
	err   error
}

// inBackground calls open in a goroutine. If abandoned is closed before the result is
// received, it closes the store.
func inBackground(open func() (logstore.Store, error), abandoned <-chan struct{}) <-chan opened {
	result := make(chan opened)
	go func() {
		r := opened{err: errors.New("the opener ended its goroutine")}
		defer func() {
			if p := recover(); p != nil {
				r.err = panicError(p)
			}
			select {
			case result <- r:
			case <-abandoned:
				if r.err == nil && r.store != nil {
					_ = r.store.Close() // the check is over
				}
			}
		}()
		r.store, r.err = open()
	}()
	return result
}

// reopen opens a directory whose store was closed. If that fails or takes long, it opens a
// copy of the directory too. The copy needs the same work on the same machine, so if only
// the copy opens, the original is still locked.
func (l *lab) reopen(dir string, o logstore.Options) (logstore.Store, error) {
	abandoned := make(chan struct{})
	defer close(abandoned)
	original := inBackground(func() (logstore.Store, error) { return l.open(dir, o) }, abandoned)
	const fix = "although a copy of its directory opens: release every lock and file in Close"
	slow := min(2*time.Second, l.patience/4)
	select {
	case r := <-original:
		if r.err != nil && l.openCopy(dir, o) == nil {
			return nil, fmt.Errorf("%w: reopening fails (%w), %s", errKeepsLock, r.err, fix)
		}
		return r.store, r.err
	case <-time.After(slow):
	}
	began := time.Now()
	copied := inBackground(func() (logstore.Store, error) { return nil, l.openCopy(dir, o) }, abandoned)
	var overdue <-chan time.Time
	for {
		select {
		case r := <-original:
			return r.store, r.err
		case r := <-copied:
			if r.err == nil {
				const margin = 10 // for a machine whose load varies
				overdue = time.After(max(2*slow, margin*time.Since(began)))
			}
		case <-overdue:
			return nil, fmt.Errorf("%w: reopening hangs, %s", errKeepsLock, fix)
		}
	}
}

// openCopy opens and closes a copy of dir.
func (l *lab) openCopy(dir string, o logstore.Options) error {
	to, err := os.MkdirTemp("", "copy")
	if err != nil {
		return err
	}
	defer os.RemoveAll(to) //nolint:errcheck // it is temporary
	if err := copyFiles(to, dir); err != nil {
		return err
	}
	s, err := l.open(to, o)
	if err != nil {
		return err
	}
	return s.Close()
}
