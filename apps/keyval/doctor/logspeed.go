package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/storecheck"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/syncprobe"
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
}

// check tries a custom store. The built-in ones have passed power cuts.
func (s *LogSpeed) check(ctx context.Context, place string, open logstore.Opener, step func()) {
	r, err := storecheck.Run(ctx, place, func(dir string, o logstore.Options) (logstore.Store, error) {
		store, err := open(dir, o)
		return steppingStore{store, step}, err
	}, "")
	switch {
	case errors.Is(err, storecheck.ErrTruncation):
		s.Doubt, s.unsafe = err.Error(), true
	case err != nil:
		s.Doubt = "was not checked: " + err.Error()
	case r.Outcome != syncprobe.SeemsToSync:
		s.Doubt, s.unsafe = r.String(), r.Outcome == syncprobe.SeemsNotToSync
	}
}

// steppingStore calls step before each append.
type steppingStore struct {
	logstore.Store
	step func()
}

func (s steppingStore) StoreLogs(logs []*raft.Log) error {
	s.step()
	return s.Store.StoreLogs(logs)
}

func (s LogSpeed) median() time.Duration {
	return time.Duration(s.MedianMS * float64(time.Millisecond)).Round(10 * time.Microsecond)
}

const (
	// Each log store gets tryWrites writes, or as many as fit in tryTime, since a running node may
	// need the disk.
	tryWrites = 50
	tryTime   = 250 * time.Millisecond
	tryBytes  = 256

	// hangTimeout is how long one step may take before the disk counts as hung.
	hangTimeout = 3 * time.Second
	// minFreeBytes is the free space needed to measure, since log stores may preallocate files.
	minFreeBytes = 1 << 30
)

var errHangs = errors.New("the disk is not responding")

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

// measure benchmarks the log stores one after another. If a step hangs, it abandons the goroutine.
func measure(ctx context.Context, place string, stores map[string]logstore.Opener) ([]LogSpeed, error) {
	type result struct {
		speeds []LogSpeed
		err    error
	}
	var moved atomic.Int64 // steps so far
	var at atomic.Value    // the log store being measured
	step := func() { moved.Add(1) }
	builtin := plugs.Table{LogStores: stores}.IsBuiltin
	done := make(chan result, 1)
	go func() {
		var r result
		for _, name := range slices.Sorted(maps.Keys(stores)) {
			if name == plugs.InMemory {
				continue
			}
			at.Store(name)
			speed, err := try(ctx, place, stores[name], step)
			if errors.Is(err, errors.ErrUnsupported) && builtin(name) { // wal on Windows
				continue
			}
			if err != nil {
				r.err = errors.Join(r.err, fmt.Errorf("%s: %w", name, err))
				continue
			}
			speed.LogStore = name
			if !builtin(name) {
				speed.check(ctx, place, stores[name], step)
			}
			r.speeds = append(r.speeds, speed)
		}
		done <- r
	}()
	last := int64(-1)
	for {
		select {
		case r := <-done:
			return r.speeds, r.err
		case <-time.After(hangTimeout):
		}
		if now := moved.Load(); now != last {
			last = now
			continue
		}
		return nil, fmt.Errorf("%w: a write to %v has not returned for %v", errHangs, at.Load(), hangTimeout)
	}
}

// try measures a log store in a temporary directory.
func try(ctx context.Context, place string, open logstore.Opener, step func()) (speed LogSpeed, err error) {
	dir, err := os.MkdirTemp(place, ".doctor-")
	if err != nil {
		return speed, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	store, err := open(dir, logstore.Options{})
	if err != nil {
		return speed, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	var took []time.Duration
	data := make([]byte, tryBytes)
	began := time.Now()
	for i := uint64(1); i <= tryWrites && (i == 1 || time.Since(began) < tryTime); i++ {
		if err := ctx.Err(); err != nil {
			return speed, err
		}
		step()
		wrote := time.Now()
		if err := store.StoreLogs([]*raft.Log{{Index: i, Term: 1, Data: data}}); err != nil {
			return speed, err
		}
		took = append(took, time.Since(wrote))
	}
	slices.Sort(took)
	ms := func(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
	return LogSpeed{MedianMS: ms(took[len(took)/2]), SlowestMS: ms(took[len(took)-1]), Writes: len(took)}, nil
}
