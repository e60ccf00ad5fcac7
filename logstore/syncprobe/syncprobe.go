// Package syncprobe estimates whether a log store syncs its appends, where the power cannot be
// cut to find out.
//
// A store that skips the sync wins every benchmark, and loses acknowledged writes in a power
// failure. It gives itself away by appending faster than the disk can sync or, on Linux, by
// leaving its writes in the page cache. Neither is proof, and a store may be slow without syncing.
// Use a result to withhold a recommendation, never to stop a program or to certify a store.
package syncprobe

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

// An Outcome is what the measurements suggest.
type Outcome string

// The outcomes.
const (
	SeemsToSync    Outcome = "seems to sync"
	SeemsNotToSync Outcome = "seems not to sync"
	CannotTell     Outcome = "cannot tell" // as on tmpfs, or on a very fast disk
)

// A Result holds an outcome and the timings behind it.
type Result struct {
	Outcome Outcome       `json:"outcome"`
	Append  time.Duration `json:"append_ns"` // of a few small entries to the store
	Sync    time.Duration `json:"sync_ns"`   // of a write to a plain file; 0 on tmpfs

	// Reason is the evidence for SeemsNotToSync, unless that is the timings.
	Reason string `json:"reason,omitempty"`
}

// String describes the result in words that follow the store's name.
func (r Result) String() string {
	const unknown = "may or may not sync: "
	times := fmt.Sprintf("an append takes %d µs, and a raw sync %d µs", r.Append.Microseconds(), r.Sync.Microseconds())
	switch {
	case r.Reason != "":
		return fmt.Sprintf("%s: %s", r.Outcome, r.Reason)
	case r.Outcome == SeemsToSync:
		return fmt.Sprintf("%s, which only power cuts can confirm: %s", r.Outcome, times)
	case r.Outcome != CannotTell:
		return fmt.Sprintf("%s: %s", r.Outcome, times)
	case r.Sync == 0:
		return unknown + "the directory is in memory (tmpfs), where a sync does nothing"
	case r.Sync < minSync:
		return unknown + "the disk is too fast to tell (" + times + ")"
	default:
		return unknown + "the times are too close to tell (" + times + ")"
	}
}

const (
	entryBytes = 128
	maxBatch   = 3

	// Sampling ends after maxTurns, or after minTurns if it has taken longer than budget.
	turnOps  = 8
	minTurns = 2
	maxTurns = 25
	budget   = time.Second

	// maxCached allows for appends that are miscounted, as when the store switches to a new file.
	maxCached = 4

	// minSync is the fastest sync that stands out from the CPU time of an append.
	minSync = 50 * time.Microsecond
)

// Run compares a store's appends with raw syncs on the disk of dir. It opens a new store with o, in
// a temporary directory below dir that it removes again. It takes up to about a second.
//
// Pass the bare store: a wrapper that syncs a file of its own would hide that the store does not.
func Run(dir string, open logstore.Opener, o logstore.Options) (Result, error) {
	r, err := run(dir, open, o)
	if err != nil {
		return Result{}, fmt.Errorf("probe whether the log store syncs: %w", err)
	}
	if inMemory(dir) {
		r = Result{Outcome: CannotTell, Append: r.Append}
	}
	return r, nil
}

func run(dir string, open logstore.Opener, o logstore.Options) (_ Result, err error) {
	if dir, err = os.MkdirTemp(dir, "syncprobe"); err != nil {
		return Result{}, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	raw, err := os.Create(filepath.Join(dir, "raw"))
	if err != nil {
		return Result{}, err
	}
	defer func() { err = errors.Join(err, raw.Close()) }()

	storeDir := filepath.Join(dir, "store")
	if err := os.Mkdir(storeDir, 0o700); err != nil {
		return Result{}, err
	}
	store, err := open(storeDir, o)
	if err != nil {
		return Result{}, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()

	index, err := store.LastIndex()
	if err != nil {
		return Result{}, err
	}
	if index != 0 { // the entries may be a node's
		return Result{}, errors.New("a new store is not empty, so it keeps its log outside its directory")
	}
	data := make([]byte, entryBytes)
	size := 0
	appends, syncs, err := alternate(storeDir, func() error {
		size = size%maxBatch + 1 // a store may sync only single entries, or only batches
		logs := make([]*raft.Log, size)
		for i := range logs {
			index++
			logs[i] = &raft.Log{Index: index, Term: 1, Data: data, AppendedAt: time.Now()}
		}
		return store.StoreLogs(logs)
	}, func() error {
		// Overwriting allocates nothing, so no store's sync can be much cheaper.
		if _, err := raw.WriteAt(data, 0); err != nil {
			return err
		}
		return datasync(raw)
	})
	if err != nil {
		return Result{}, err
	}
	files, err := os.ReadDir(storeDir)
	if len(files) == 0 {
		appends.cached = 0 // another process may write for the store, such as a database server
	}
	return judge(appends, syncs), err
}

// samples are the measurements of one operation.
type samples struct {
	took []time.Duration

	// cached counts the operations during which nothing reached the disk: the process dirtied no
	// block, or all that it dirtied are still dirty. A sync leaves a page clean, so the next write
	// to it counts again.
	cached int
}

// alternate measures both operations in short turns, so that other load affects them equally.
func alternate(storeDir string, appendEntry, sync func() error) (appends, syncs samples, err error) {
	began := time.Now()
	inStore, none := func() int64 { return dirtyBlocks(storeDir) }, func() int64 { return 0 }
	// Raw syncs come first and last. Load that begins or ends meanwhile then cannot spare only the store.
	if err := syncs.turn(sync, none); err != nil {
		return appends, syncs, err
	}
	for turn := range maxTurns {
		err = errors.Join(appends.turn(appendEntry, inStore), syncs.turn(sync, none))
		if err != nil || turn+1 >= minTurns && time.Since(began) > budget {
			break
		}
	}
	return appends, syncs, err
}

func (s *samples) turn(op func() error, dirty func() int64) error {
	for range turnOps {
		// In this order, a concurrent write can only count in favor of the store.
		blocks, wasDirty, began := blocksWritten(), dirty(), time.Now()
		if err := op(); err != nil {
			return err
		}
		s.took = append(s.took, time.Since(began))
		if stillDirty := dirty() - wasDirty; blocksWritten()-blocks <= stillDirty {
			s.cached++
		}
	}
	return nil
}

// judge relies on other load only ever adding time and written blocks.
func judge(appends, syncs samples) Result {
	// Chance must not condemn a store, so a tenth of its appends have to beat every raw sync.
	// That still exposes a store that syncs only some of them.
	slices.Sort(appends.took)
	r := Result{Outcome: SeemsToSync, Append: appends.took[len(appends.took)/10], Sync: max(slices.Min(syncs.took), 1)}
	countsBlocks := syncs.cached == 0
	switch {
	case r.Sync >= minSync && r.Append < r.Sync/2:
		r.Outcome = SeemsNotToSync
	case countsBlocks && appends.cached > maxCached:
		r.Outcome = SeemsNotToSync
		r.Reason = fmt.Sprintf("%d of %d appends returned without writing to the disk", appends.cached, len(appends.took))
	case r.Sync < minSync, r.Append < r.Sync:
		r.Outcome = CannotTell
	}
	return r
}
