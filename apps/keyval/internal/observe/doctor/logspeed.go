package doctor

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/backend"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/syncprobe"
	"github.com/forkbikash/keyval/storage/storecheck"
)

// LogSpeed is the latency of a log store's durable writes on this machine.
type LogSpeed struct {
	LogStore  string  `json:"log_store"`
	InUse     bool    `json:"in_use"` // by the node that owns the directory
	MedianMS  float64 `json:"median_ms"`
	SlowestMS float64 `json:"slowest_ms"`
	Writes    int     `json:"writes"`

	// Doubt says why the writes of a custom store may not be durable. Such a store is never recommended.
	Doubt string `json:"doubt,omitempty"`

	unsafe bool // there is evidence for Doubt

	lowMS, highMS float64 // the first and third quartile
}

// check tries a custom store. The built-in ones have passed power cuts.
func (s *LogSpeed) check(ctx context.Context, place string, open logstore.Opener) {
	r, err := storecheck.Run(ctx, place, open, "")
	switch {
	case errors.Is(err, storecheck.ErrFails):
		s.Doubt, s.unsafe = err.Error(), true
	case errors.Is(err, context.DeadlineExceeded):
		s.Doubt = "was not checked in time, and may hang: use a longer -timeout"
	case err != nil:
		s.Doubt = "was not checked: " + err.Error()
	case r.Outcome != syncprobe.SeemsToSync:
		s.Doubt, s.unsafe = r.String(), r.Outcome == syncprobe.SeemsNotToSync
	}
}

// outruns reports whether s is at least twice as fast as other, and by more than the noise.
func (s LogSpeed) outruns(other LogSpeed) bool {
	return s.Writes >= minWrites && 2*s.MedianMS <= other.MedianMS && s.highMS < other.lowMS
}

func (s LogSpeed) median() time.Duration {
	return time.Duration(s.MedianMS * float64(time.Millisecond)).Round(10 * time.Microsecond)
}

const (
	// Each log store gets tryWrites writes, or as many as fit in tryTime per store, since a running
	// node may need the disk.
	tryWrites = 50
	tryTime   = 250 * time.Millisecond
	tryBytes  = 256

	// minWrites is how many writes a recommendation needs.
	minWrites = 10

	// hangTimeout is how long reading a directory may take before the disk counts as hung.
	hangTimeout = 3 * time.Second
	// stepTimeout is the same for a call to a log store, which may sync several times.
	stepTimeout = 4 * time.Second
	// minFreeBytes is the free space needed to measure, since log stores may preallocate files.
	minFreeBytes = 1 << 30
)

var (
	errHangs    = errors.New("the disk is not responding")
	errNoReturn = fmt.Errorf("a write has not returned for %v", stepTimeout)
)

// scratchDir returns a directory on the same disk as the log, but outside logDir, which belongs to the
// log store.
func scratchDir(dir, logDir string) (string, error) {
	if to, err := filepath.EvalSymlinks(logDir); err == nil {
		logDir = to
	} else if _, err := os.Lstat(logDir); errors.Is(err, fs.ErrNotExist) { // the next start creates it in dir
		return dir, nil
	}
	for _, place := range []string{dir, filepath.Dir(logDir)} {
		if sameDisk(place, logDir) {
			return place, nil
		}
	}
	return "", fmt.Errorf("the log in %s is on a separate disk that only its log store writes to", logDir)
}

// measure benchmarks the log stores, and then checks the custom ones.
func measure(ctx context.Context, place string, stores map[string]logstore.Opener) (speeds []LogSpeed, err error) {
	var all []*timedStore
	for _, name := range slices.Sorted(maps.Keys(stores)) {
		if name != backend.InMemory {
			all = append(all, &timedStore{name: name, opener: stores[name], custom: !backend.Table{LogStores: stores}.IsBuiltin(name)})
		}
	}
	if err := alternate(ctx, place, all); err != nil {
		return nil, err
	}
	for _, s := range all {
		switch {
		case errors.Is(s.err, errors.ErrUnsupported) && !s.custom: // wal on Windows
		case s.err != nil:
			err = errors.Join(err, fmt.Errorf("%s: %w", s.name, s.err))
		default:
			speed := s.speed()
			if s.custom {
				speed.check(ctx, place, s.opener)
			}
			speeds = append(speeds, speed)
		}
	}
	return speeds, err
}

// alternate writes to each store in turn, so that other load affects them equally. Errors of a store
// are left in it.
func alternate(ctx context.Context, place string, all []*timedStore) error {
	dir := filepath.Join(place, datadir.ScratchPrefix+rand.Text())
	var hung error
	each := func(step func(*timedStore) error) {
		for _, s := range all {
			if hung != nil || errors.Is(s.err, errNoReturn) {
				continue
			}
			err := bounded(func() error { return step(s) })
			s.err = cmp.Or(s.err, err)
			if errors.Is(err, errNoReturn) && (!s.custom || diskHangs(dir)) {
				hung = fmt.Errorf("%w: %s: %w", errHangs, s.name, err)
			}
		}
	}
	each(func(s *timedStore) error { return s.open(dir) })
	end := time.Now().Add(time.Duration(len(all)) * tryTime)
	for range tryWrites {
		each(func(s *timedStore) error { return s.write(ctx) })
		if time.Now().After(end) {
			break
		}
	}
	each((*timedStore).close)
	return cmp.Or(hung, bounded(func() error { return os.RemoveAll(dir) }))
}

// bounded returns the error or the panic of f. If f hangs, it abandons the goroutine.
func bounded(f func() error) error {
	done := make(chan error, 1)
	go func() {
		defer func() {
			if p := recover(); p != nil {
				done <- fmt.Errorf("panic: %v", p)
			}
		}()
		done <- f()
	}()
	select {
	case err := <-done:
		return err
	case <-time.After(stepTimeout):
		return errNoReturn
	}
}

// diskHangs tells a disk that hangs from a custom store that does.
func diskHangs(dir string) bool {
	return errors.Is(bounded(func() error {
		f, err := os.CreateTemp(dir, "raw")
		if err != nil {
			return err
		}
		_, err = f.Write(make([]byte, tryBytes))
		return errors.Join(err, f.Sync(), f.Close())
	}), errNoReturn)
}

// A timedStore is a temporary log store that is being measured.
type timedStore struct {
	name   string
	opener logstore.Opener
	custom bool
	err    error // the first

	// These fields belong to the running step, which may have been abandoned.
	store    logstore.Store
	writable bool
	took     []time.Duration
}

func (s *timedStore) open(parent string) error {
	dir := filepath.Join(parent, rand.Text())
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	store, err := s.opener(dir, logstore.Options{})
	if err != nil {
		return err
	}
	s.store = store
	last, err := store.LastIndex()
	if last != 0 { // the entries may be a node's
		return errors.New("a new store is not empty, so it keeps its log outside its directory")
	}
	s.writable = err == nil
	return err
}

func (s *timedStore) write(ctx context.Context) error {
	if !s.writable || ctx.Err() != nil {
		return ctx.Err()
	}
	s.writable = false // in case it panics
	logs := []*raft.Log{{Index: uint64(len(s.took)) + 1, Term: 1, Data: make([]byte, tryBytes)}}
	began := time.Now()
	err := s.store.StoreLogs(logs)
	s.took, s.writable = append(s.took, time.Since(began)), err == nil
	return err
}

func (s *timedStore) close() error {
	if s.store == nil {
		return nil
	}
	return s.store.Close()
}

func (s *timedStore) speed() LogSpeed {
	slices.Sort(s.took)
	ms := func(i int) float64 { return float64(s.took[i].Microseconds()) / 1000 }
	n := len(s.took)
	return LogSpeed{LogStore: s.name, MedianMS: ms(n / 2), SlowestMS: ms(n - 1), Writes: n, lowMS: ms(n / 4), highMS: ms(3 * n / 4)}
}
