package doctor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/storage"
)

// LogSpeed is how long a log store takes on this machine until an entry is on disk.
type LogSpeed struct {
	LogStore  string  `json:"log_store"`
	InUse     bool    `json:"in_use"` // by the node whose data is there
	MedianMS  float64 `json:"median_ms"`
	SlowestMS float64 `json:"slowest_ms"`
	Writes    int     `json:"writes"`
}

func (s LogSpeed) median() time.Duration {
	return time.Duration(s.MedianMS * float64(time.Millisecond)).Round(10 * time.Microsecond)
}

const (
	// Each log store is tried with so many writes, or for so long if those take longer: a node
	// may need the disk.
	tryWrites = 50
	tryTime   = 250 * time.Millisecond
	tryBytes  = 256

	// hangs is how long one step may take.
	hangs = 3 * time.Second
	// leastToTry is the room that log stores may take before they are written to.
	leastToTry = 1 << 30
)

var errHangs = errors.New("the disk hangs")

// beside is a directory on the same disk as the log, which belongs to the log store alone.
func beside(dir, logDir string) (string, error) {
	if to, err := filepath.EvalSymlinks(logDir); err == nil {
		logDir = to
	}
	for _, place := range []string{dir, filepath.Dir(logDir)} {
		if sameDisk(place, logDir) {
			return place, nil
		}
	}
	return "", fmt.Errorf("the log in %s is on a separate disk that only its log store writes to", logDir)
}

// measure tries the log stores one after the other. Where a step hangs, it is left behind.
func measure(ctx context.Context, place string, stores map[string]storage.Opener) ([]LogSpeed, error) {
	type result struct {
		speeds []LogSpeed
		err    error
	}
	var moved atomic.Int64 // steps so far
	var at atomic.Value    // the log store that is tried
	done := make(chan result, 1)
	go func() {
		var r result
		for _, name := range slices.Sorted(maps.Keys(stores)) {
			if name == plugs.InMemory {
				continue
			}
			at.Store(name)
			speed, err := try(ctx, place, stores[name], func() { moved.Add(1) })
			if err != nil {
				r.err = errors.Join(r.err, fmt.Errorf("%s: %w", name, err))
				continue
			}
			speed.LogStore = name
			r.speeds = append(r.speeds, speed)
		}
		done <- r
	}()
	last := int64(-1)
	for {
		select {
		case r := <-done:
			return r.speeds, r.err
		case <-time.After(hangs):
		}
		if now := moved.Load(); now != last {
			last = now
			continue
		}
		return nil, fmt.Errorf("%w: a write to %v has not returned for %v", errHangs, at.Load(), hangs)
	}
}

// try measures a log store in a directory that is gone after it.
func try(ctx context.Context, place string, open storage.Opener, step func()) (speed LogSpeed, err error) {
	dir, err := os.MkdirTemp(place, ".doctor-")
	if err != nil {
		return speed, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	store, err := open(dir, storage.Options{})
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
