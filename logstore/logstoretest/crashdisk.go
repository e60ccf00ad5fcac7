package logstoretest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/forkbikash/keyval/logstore/logstoretest/internal/crashfs"
)

// crashImpossible returns an error if crashes cannot be simulated here.
func crashImpossible() error { return new(crashKit).mounted(func() {}) }

// mounted calls do while the kit has a file system for its disks.
func (k *crashKit) mounted(do func()) (err error) {
	if k.dir, err = os.MkdirTemp(k.tmp, "crash"); err != nil {
		return err
	}
	if k.mount, err = crashfs.Mount(k.dir); err == nil {
		do()
		err = k.mount.Unmount()
	}
	return errors.Join(err, os.Remove(k.dir))
}

// A fault happens at the nth operation of one kind in a step. The zero value is no fault.
type fault struct {
	op  crashfs.Op
	nth int

	// errno is what the operation returns. Without it and short, the process stops there.
	errno   syscall.Errno
	short   bool // a write takes only some of its bytes
	twice   bool // the next such operation on the file fails too
	lasting bool // later operations of the step fail too
}

func (f fault) stops() bool { return f.errno == 0 && !f.short }

// maxErrors ends a lasting fault, because a store may wait for the disk to recover.
const maxErrors = 50

// repeats reports whether the fault, which has happened, also fails a later operation.
func (f fault) repeats(op crashfs.Op) bool {
	if f.errno == syscall.ENOSPC || f.op >= crashfs.OpRead {
		return f.lasting && op == f.op
	}
	return f.lasting && op < crashfs.OpRead
}

func (f fault) describe(file string) string {
	what := fmt.Sprintf("%s %d (%s)", f.op, f.nth, file)
	switch {
	case f.stops():
		return ", interrupted before " + what
	case f.errno == 0:
		return ", with a short " + what
	case f.twice:
		what += " and the next"
	case f.lasting:
		return fmt.Sprintf(", with %q from %s on", f.errno, what)
	}
	return fmt.Sprintf(", with %q at %s", f.errno, what)
}

// A loss says what a power cut does to unsynced changes.
type loss int

const (
	loseAll loss = iota
	loseSome
	loseNothing
	loseData
	tornWrite
	flippedBit
)

// keep returns what survives of an image, and describes that.
func (l loss) keep(image *crashfs.Image, r *rand.Rand) (crashfs.Keep, string) {
	last, wrote := lastWrite(image)
	switch {
	case l == loseAll:
		return crashfs.Keep{}, "loses all unsynced data"
	case l == loseSome:
		return crashfs.Keep{Random: r}, "loses some unsynced sectors and names"
	case l == loseData:
		return crashfs.Keep{Names: true}, "keeps only the unsynced names"
	case l == tornWrite && wrote:
		k := crashfs.Keep{Until: last.Seq - 1, Zeros: r.IntN(3) == 0}
		k.Torn = min(pick(r, 1+r.IntN(4), 4+r.IntN(8), 8+r.IntN(24), 1+r.IntN(last.Bytes), max(1, last.Bytes-1-r.IntN(4))), last.Bytes-1)
		how := fmt.Sprintf("tears the last write at %d of %d bytes", k.Torn, last.Bytes)
		if k.Zeros {
			how += ", with zeros for the rest of a file that grew"
		}
		return k, how
	}
	return crashfs.Everything, "loses nothing"
}

func lastWrite(i *crashfs.Image) (last crashfs.Pending, ok bool) {
	for _, p := range i.Pending() {
		if p.Bytes > 1 {
			last, ok = p, true
		}
	}
	return last, ok
}

// A simulation is a simulated disk, and the child process whose store works on it.
// A nil simulation stands for the real disk, which has no faults.
type simulation struct {
	k     *crashKit
	child *crashProcess // nil until it is needed
	name  string
	disk  *crashfs.Disk

	spare   crashfs.Keep   // what every power cut keeps besides
	guarded bool           // all files are synced before a restart, as by keyval's guard
	lastCut *crashfs.Image // the disk before the last power cut that could lose something
	doubted bool           // whether a call was in doubt then
	damaged bool
	faults  atomic.Int32 // the operations that the fault of the current step has failed

	// explorer, if not nil, is told about every operation of the disk.
	explorer *explorer
}

// begin starts a run on a disk, on which p has been done.
func (sim *simulation) begin(p progress, disk *crashfs.Disk) *run {
	const reads = 100 // reading all of a large log would leave time for few checks
	r := &run{progress: p, ask: sim.ask, sim: sim, reads: reads}
	sim.lastCut, sim.damaged = nil, false
	sim.attach(r, disk)
	return r
}

// attach replaces the disk. The store must be closed.
func (sim *simulation) attach(r *run, disk *crashfs.Disk) {
	if sim.name != "" {
		sim.k.mount.Remove(sim.name)
	}
	sim.k.disks++
	sim.name, sim.disk = fmt.Sprintf("disk%d", sim.k.disks), disk
	sim.k.mount.Attach(sim.name, disk)
	r.dir = filepath.Join(sim.k.dir, sim.name)
}

func (sim *simulation) ask(q request) (a reply, err error) {
	const (
		openCost      = 1 << 20
		bytesPerLimit = 32 << 20 // for a disk of this size, a store gets its time limit once more
	)
	if sim.child == nil {
		if sim.child, err = startCrashProcess(sim.k.child); err != nil {
			return a, err
		}
		sim.k.spent += openCost
	}
	before := sim.disk.Traffic()
	report, err := sim.child.execute(crashOrder{Request: &q, Limit: sim.k.limit * time.Duration(1+sim.disk.Used()/bytesPerLimit)})
	if sim.k.spent += sim.disk.Traffic() - before; q.Open != "" {
		sim.k.spent += openCost
	}
	if err != nil {
		sim.child = nil
	}
	if errors.Is(err, errCrashHang) {
		sim.k.hangs++
	}
	return report.Reply, err
}

func (sim *simulation) kill() {
	if sim.child != nil {
		_ = sim.child.Kill() // it reports the kill
		sim.child = nil
	}
}

// abandon gets rid of the store of r. A child whose store has met an error is not used
// again, because it may exit later, or hold on to memory.
func (sim *simulation) abandon(r *run) {
	if r.state == running && !r.excused && sim.child != nil {
		if a, err := sim.ask(request{Close: true}); err == nil && a.Err == "" {
			r.state = closed
		}
	}
	if r.state != closed || r.excused {
		sim.kill()
	}
	r.state = closed
}

// cut cuts the power, and describes that.
func (sim *simulation) cut(r *run, s step) string {
	image, rng := sim.disk.Image(), rand.New(rand.NewPCG(s.seed, 5))
	sim.abandon(r)
	keep, how := s.loss.keep(image, rng)
	keep.Names, keep.SyncedNames = keep.Names || sim.spare.Names, sim.spare.SyncedNames
	keep.Data = sim.spare.Data && keep.Torn == 0 // no sync prevents a torn write
	disk := image.Disk(keep)
	if sim.damaged = s.loss == flippedBit; sim.damaged {
		how = "flips " + disk.Flip(rng)
	}
	if s.loss != loseNothing {
		sim.lastCut, sim.doubted = image, r.inDoubt()
	}
	sim.attach(r, disk)
	return "a power cut " + how
}

func (sim *simulation) fired() bool { return sim != nil && sim.faults.Load() > 0 }

// during calls do with the fault of a step. If the process stops meanwhile, the store may have
// what inFlight allows.
func (sim *simulation) during(r *run, s step, inFlight *model, do func() error) error {
	if sim == nil {
		return do()
	}
	f, counts := s.fault, make(map[crashfs.Op]int)
	var stopped *crashfs.Image
	var stoppedAt model
	var happened, failing string
	if f.nth > 0 && f.stops() {
		stoppedAt = inFlight.clone()
	}
	if f.op == crashfs.OpRead || sim.explorer.wantsReads(s) {
		sim.k.mount.DropCache(sim.disk)
	}
	if s.beside || sim.explorer != nil {
		sim.disk.Delay(time.Millisecond) // other goroutines get ahead of a sync
	}
	sim.explorer.begin(r, s, inFlight)
	sim.disk.Watch(func(op crashfs.Op, file string) syscall.Errno {
		counts[op]++
		sim.explorer.observe(op, counts[op], file)
		if op == f.op && counts[op] == f.nth {
			if happened, failing = f.describe(file), file; f.stops() {
				stopped = sim.disk.ImageLocked()
				return 0
			}
			if f.errno != 0 {
				sim.faults.Add(1)
			}
			if f.short {
				return crashfs.Short
			}
			return f.errno
		}
		if f.twice && op == f.op && file == failing {
			failing = ""
			return f.errno
		}
		if happened != "" && f.repeats(op) && sim.faults.Add(1) < maxErrors {
			return f.errno
		}
		return 0
	})
	said := len(r.history)
	what := r.history[said-1]
	err := do()
	sim.disk.Watch(nil)
	sim.disk.Delay(0)
	r.tolerates()
	sim.faults.Store(0)
	if happened != "" {
		r.history = append(r.history[:said-1:said-1], what+happened+r.history[said-1][len(what):])
		r.struck = true
	}
	if stopped != nil && err == nil {
		sim.abandon(r)
		sim.attach(r, stopped.Running())
		r.state, *inFlight = dead, stoppedAt
	}
	return err
}

// acknowledged is called when the calls of a step have returned.
func (sim *simulation) acknowledged(r *run) {
	if sim != nil {
		sim.explorer.acknowledged(r)
	}
}
