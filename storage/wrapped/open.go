package wrapped

import (
	"errors"
	"time"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/shadow"
	"github.com/forkbikash/keyval/storage/stall"
)

// Options select the wrappers of a store. The zero value adds only the guard.
type Options struct {
	// Guard configures the guard. Even [guard.Off] keeps the fail-stop.
	Guard guard.Options

	// StallTimeout is the time limit for each call to the store; 0 means no limit.
	StallTimeout time.Duration

	// SlowAfter and Stopping are as in [stall.Options].
	SlowAfter time.Duration
	Stopping  <-chan struct{}

	// OnStall is called when the first call hangs, and should end the process. It must
	// not wait for Raft or the store.
	OnStall func(error)

	// CheckFiles makes writes fail once the store's files are deleted, moved or replaced;
	// see [logstore.FileChecker].
	CheckFiles bool

	// Shadow, if not nil, mirrors the store to a candidate.
	Shadow *shadow.Options

	// Observe, if not nil, is called with the duration of each engine call.
	Observe func(c stall.Call, took time.Duration, err error)
}

// Monitors report on the health of a store.
type Monitors struct {
	Stall  *stall.Detector // nil without a StallTimeout
	Shadow *shadow.Shadow  // nil without a Shadow

	// Files checks the store's files and the guard's. It is nil without CheckFiles.
	Files logstore.FileChecker
}

// Open opens the log store in dir with its wrappers. The returned store implements the
// same optional hashicorp/raft interfaces as the underlying one, and closing it closes
// every layer.
func Open(open logstore.Opener, dir string, so logstore.Options, o Options) (logstore.Store, Monitors, error) {
	var m Monitors
	var files *checkedFiles
	below := func(dir string, so logstore.Options) (logstore.Store, error) {
		s, err := open(dir, so)
		if err != nil {
			return nil, err
		}
		if o.CheckFiles {
			s, files = checkFiles(s)
		}
		timing := stall.Options{Timeout: o.StallTimeout, SlowAfter: o.SlowAfter, Stopping: o.Stopping, Observe: o.Observe, OnFail: func(err error) {
			if o.OnStall != nil {
				o.OnStall(err)
			}
			if m.Shadow != nil { // a hung store is never closed, so the shadow would keep running
				m.Shadow.Stop("the primary hangs")
			}
		}}
		if o.Shadow != nil {
			if o.Observe != nil { // measure the engine, not the shadow's copying
				s, _ = stall.WrapWith(s, stall.Options{Observe: o.Observe})
				timing.Observe = nil
			}
			s, m.Shadow = shadow.Wrap(s, *o.Shadow)
		}
		if timing.Timeout > 0 || timing.Observe != nil {
			s, m.Stall = stall.WrapWith(s, timing)
		}
		return s, nil
	}
	if o.Guard.Track == nil {
		o.Guard.Track = func(name string, run func() error) error { return m.Stall.Do(name, run) }
	}
	s, err := guard.Opener(below, o.Guard)(dir, so)
	if err != nil || files == nil {
		return s, m, err
	}
	if err := files.scan(dir); err != nil {
		return nil, m, errors.Join(err, s.Close())
	}
	m.Files = files
	return s, m, nil
}
