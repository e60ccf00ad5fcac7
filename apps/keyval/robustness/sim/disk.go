package sim

import (
	"bytes"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/storage/guard"
)

// disk stores a node's log, its votes and the guard's mark. It outlives processes. A power
// loss drops the tail of the unsynced changes.
type disk struct {
	monotonic bool // rejects gaps in the log
	lies      bool // acknowledges a sync before the data is durable

	delay atomic.Int64 // minimum duration of a sync, in nanoseconds
	fails atomic.Bool  // the next write to the log store fails

	resumes atomic.Pointer[time.Time] // no sync returns before then

	mu       sync.Mutex
	log      map[uint64]raft.Log
	first    uint64
	last     uint64
	values   map[string][]byte
	files    map[string][]byte
	original *raft.Log // the damaged entry, before the damage
	unsynced []change
	changes  uint64
	hole     uint64 // the first change after a failed write; 0 if none failed
	failing  int    // writes that have failed, but not returned yet
}

// change is a modification that has not been synced yet.
type change struct {
	file   string // the log store counts as one file
	number uint64
	at     time.Time
	undo   func()
}

// flushDelay is how long a lying disk takes to make a change durable.
const flushDelay = time.Second

const logFile = "log"

func newDisk(monotonic, lies bool) *disk {
	d := &disk{
		monotonic: monotonic, lies: lies,
		log: make(map[uint64]raft.Log), values: make(map[string][]byte), files: make(map[string][]byte),
	}
	d.delay.Store(int64(usualSync))
	return d
}

const usualSync = 500 * time.Microsecond

// pause makes syncs wait for at least the given time from now.
func (d *disk) pause(duration time.Duration) {
	until := time.Now().Add(duration)
	if old := d.resumes.Load(); old == nil || until.After(*old) {
		d.resumes.Store(&until)
	}
}

// awaitSync waits for as long as a sync takes.
func (d *disk) awaitSync() {
	time.Sleep(time.Duration(d.delay.Load()))
	for until := d.resumes.Load(); until != nil && time.Until(*until) > 0; until = d.resumes.Load() {
		time.Sleep(time.Until(*until))
	}
}

// sync makes the changes to a file durable, up to change number upTo.
func (d *disk) sync(file string, upTo uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	left := d.unsynced[:0]
	for _, c := range d.unsynced {
		if c.file != file || c.number > upTo || d.behindHole(c) || d.lies && time.Since(c.at) < flushDelay {
			left = append(left, c)
		}
	}
	clear(d.unsynced[len(left):])
	d.unsynced = left
}

// losePower undoes a random tail of each file's unsynced changes.
func (d *disk) losePower(r *rand.Rand) (lost int) {
	d.endAtHole()
	d.mu.Lock()
	defer d.mu.Unlock()
	keep := make(map[string]int)
	for _, c := range d.unsynced {
		keep[c.file]++
	}
	for _, file := range []string{logFile, guard.FileName} {
		keep[file] = r.IntN(keep[file] + 1)
	}
	held := make([]bool, len(d.unsynced))
	for i, c := range d.unsynced {
		keep[c.file]--
		held[i] = keep[c.file] >= 0
	}
	for i, v := range slices.Backward(d.unsynced) {
		if !held[i] {
			v.undo()
			lost++
		}
	}
	d.unsynced = nil
	return lost
}

// note records a change that was already made. The caller holds d.mu.
func (d *disk) note(file string, undo func()) uint64 {
	d.changes++
	d.unsynced = append(d.unsynced, change{file, d.changes, time.Now(), undo})
	return d.changes
}

// copy returns a private, undamaged copy for a killed process to continue on. The caller
// holds d.mu.
func (d *disk) copy() *disk {
	c := newDisk(d.monotonic, false)
	maps.Copy(c.log, d.log)
	maps.Copy(c.values, d.values)
	for k, v := range d.files {
		c.files[k] = bytes.Clone(v)
	}
	c.first, c.last = d.first, d.last
	if d.original != nil && d.has(d.original.Index) {
		c.log[d.original.Index] = *d.original
	}
	return c
}

func (d *disk) put(l raft.Log) (undo func()) {
	old, had := d.log[l.Index]
	first, last := d.first, d.last
	d.log[l.Index] = l
	if d.last == 0 || l.Index < d.first {
		d.first = l.Index
	}
	d.last = max(d.last, l.Index)
	return func() {
		delete(d.log, l.Index)
		if had {
			d.log[l.Index] = old
		}
		d.first, d.last = first, last
	}
}

func (d *disk) remove(low, high uint64) (undo func()) {
	first, last := d.first, d.last
	var gone []raft.Log
	for i := max(low, d.first); i <= min(high, d.last); i++ {
		if l, ok := d.log[i]; ok {
			gone = append(gone, l)
			delete(d.log, i)
		}
	}
	for len(d.log) > 0 && !d.has(d.first) {
		d.first++
	}
	for len(d.log) > 0 && !d.has(d.last) {
		d.last--
	}
	if len(d.log) == 0 {
		d.first, d.last = 0, 0
	}
	return func() {
		for _, l := range gone {
			d.log[l.Index] = l
		}
		d.first, d.last = first, last
	}
}

func (d *disk) has(index uint64) bool { _, ok := d.log[index]; return ok }

// damage flips a bit in an entry and returns its index, or 0 if it changed nothing.
func (d *disk) damage(r *rand.Rand) uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.last == 0 {
		return 0
	}
	index := d.last - r.Uint64N(min(20, d.last-d.first+1))
	l, ok := d.log[index]
	if !ok || len(l.Data) == 0 {
		return 0
	}
	original := l
	d.original = &original
	l.Data = bytes.Clone(l.Data)
	l.Data[len(l.Data)-1-r.IntN(min(len(l.Data), 8))] ^= 1 << r.IntN(8)
	d.log[index] = l
	return index
}

// wasDamaged reports whether damage ever changed an entry.
func (d *disk) wasDamaged() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.original != nil
}

// isDamaged reports whether the damaged entry is still in the log.
func (d *disk) isDamaged() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.original != nil && d.has(d.original.Index) && !bytes.Equal(d.log[d.original.Index].Data, d.original.Data)
}

var errSync = errors.New("sync: input/output error")

// fail undoes a write to the log store: all changes numbered above before. A failed sync
// may drop its data while the next sync succeeds, which leaves a hole. A reopened log ends
// at that hole, even if later changes were synced. The caller holds d.mu.
func (d *disk) fail(before uint64) error {
	d.undoSince(before + 1)
	if d.hole == 0 {
		d.hole = before + 1
	}
	return errSync
}

func (d *disk) behindHole(c change) bool {
	return d.hole > 0 && c.file == logFile && c.number >= d.hole
}

// endAtHole truncates the log store at the hole, as reopening it would.
func (d *disk) endAtHole() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.hole > 0 {
		d.undoSince(d.hole)
		d.hole = 0
	}
}

// undoSince undoes the log store's changes from the given number on. The caller holds
// d.mu.
func (d *disk) undoSince(number uint64) {
	var left []change
	for _, c := range d.unsynced {
		if c.file != logFile || c.number < number {
			left = append(left, c)
		}
	}
	for _, c := range slices.Backward(d.unsynced) {
		if c.file == logFile && c.number >= number {
			c.undo()
		}
	}
	d.unsynced = left
}
