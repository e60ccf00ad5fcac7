package sim

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/storage/guard"
)

// disk is what a node keeps its log, its votes and the guard's mark on. It outlives
// processes, and of what was not synced a loss of power takes the end.
type disk struct {
	monotonic bool // it refuses a log with gaps
	lies      bool // it says that something is synced which is not

	takes atomic.Int64 // how long a sync takes at least, in nanoseconds
	fails atomic.Bool  // the next write to the log store does

	mu       sync.Mutex
	log      map[uint64]raft.Log
	first    uint64
	last     uint64
	values   map[string][]byte
	files    map[string][]byte
	whole    *raft.Log // the entry that is damaged, as it was
	unsynced []change
	changes  uint64
	hole     uint64 // the first change behind a write that failed; 0 if none did
}

// change is one that is not synced yet.
type change struct {
	file   string // the log store is one
	number uint64
	at     time.Time
	undo   func()
}

// flushed is when a disk that lies has written what it said was written.
const flushed = time.Second

const logFile = "log"

func newDisk(monotonic, lies bool) *disk {
	d := &disk{
		monotonic: monotonic, lies: lies,
		log: make(map[uint64]raft.Log), values: make(map[string][]byte), files: make(map[string][]byte),
	}
	d.takes.Store(int64(usualSync))
	return d
}

const usualSync = 500 * time.Microsecond

// sync makes durable what a file has, up to a change.
func (d *disk) sync(file string, upTo uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	left := d.unsynced[:0]
	for _, c := range d.unsynced {
		if c.file != file || c.number > upTo || d.behindHole(c) || d.lies && time.Since(c.at) < flushed {
			left = append(left, c)
		}
	}
	clear(d.unsynced[len(left):])
	d.unsynced = left
}

// losePower undoes the end of what each file has that was not synced.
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
	for i := len(d.unsynced) - 1; i >= 0; i-- {
		if !held[i] {
			d.unsynced[i].undo()
			lost++
		}
	}
	d.unsynced = nil
	return lost
}

// note records a change, which is made already. d is locked.
func (d *disk) note(file string, undo func()) uint64 {
	d.changes++
	d.unsynced = append(d.unsynced, change{file, d.changes, time.Now(), undo})
	return d.changes
}

// copy is what a killed process goes on with, where nobody sees it. Nothing in it
// is damaged. d is locked.
func (d *disk) copy() *disk {
	c := newDisk(d.monotonic, false)
	for i, l := range d.log {
		c.log[i] = l
	}
	for k, v := range d.values {
		c.values[k] = v
	}
	for k, v := range d.files {
		c.files[k] = bytes.Clone(v)
	}
	c.first, c.last = d.first, d.last
	if d.whole != nil && d.has(d.whole.Index) {
		c.log[d.whole.Index] = *d.whole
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

// damage changes a byte of an entry, and says of which.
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
	whole := l
	d.whole = &whole
	l.Data = bytes.Clone(l.Data)
	l.Data[len(l.Data)-1-r.IntN(min(len(l.Data), 8))] ^= 1 << r.IntN(8)
	d.log[index] = l
	return index
}

// wasDamaged says whether damage ever changed something.
func (d *disk) wasDamaged() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.whole != nil
}

// isDamaged says whether what damage changed is still there.
func (d *disk) isDamaged() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.whole != nil && d.has(d.whole.Index) && !bytes.Equal(d.log[d.whole.Index].Data, d.whole.Data)
}

var errSync = errors.New("sync: input/output error")

// fail takes back a write to the log store, all that was changed since the change
// before. A sync that fails may forget what it was to write, and the next one succeeds:
// that leaves a hole, and a log is read up to there when it is opened again, whatever
// was synced behind it. d is locked.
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

// endAtHole is what opening the log store again does to it.
func (d *disk) endAtHole() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.hole > 0 {
		d.undoSince(d.hole)
		d.hole = 0
	}
}

// undoSince undoes the changes to the log store from that one on. d is locked.
func (d *disk) undoSince(number uint64) {
	var left []change
	for _, c := range d.unsynced {
		if c.file != logFile || c.number < number {
			left = append(left, c)
		}
	}
	for i := len(d.unsynced) - 1; i >= 0; i-- {
		if c := d.unsynced[i]; c.file == logFile && c.number >= number {
			c.undo()
		}
	}
	d.unsynced = left
}
