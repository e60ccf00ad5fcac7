package logstoretest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/logstoretest/internal/crashfs"
)

// faultOps is the number of operations in a run with a failing disk.
const faultOps = 60

// crashFault makes a disk fail.
type crashFault struct {
	label string
	errno syscall.Errno
	op    crashfs.Op
	nth   int   // of op, from 1; 0 for none
	limit int64 // bytes that fit; 0 for any
}

// crashCount counts a run's disk operations.
type crashCount struct {
	mu   sync.Mutex
	ops  map[crashfs.Op]int
	most int64 // bytes taken
}

func newCrashCount() *crashCount { return &crashCount{ops: make(map[crashfs.Op]int)} }

func (c *crashCount) add(op crashfs.Op) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ops[op]++
	return c.ops[op]
}

func (c *crashCount) get(op crashfs.Op) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ops[op]
}

// faults returns up to n errors, spread over the counted operations of one kind.
func (c *crashCount) faults(op crashfs.Op, n int) (all []crashFault) {
	for _, nth := range spread(n, c.get(op)) {
		all = append(all, c.fault(op, nth))
	}
	return all
}

func (c *crashCount) fault(op crashfs.Op, nth int) crashFault {
	name := []string{crashfs.OpWrite: "write", crashfs.OpName: "directory change", crashfs.OpSync: "sync", crashfs.OpSyncDir: "directory sync"}[op]
	return crashFault{label: fmt.Sprintf("EIO at %s %d of %d", name, nth, c.get(op)), errno: syscall.EIO, op: op, nth: nth}
}

// randomRun returns a run of random operations, from a seed that far from the kit's.
func (k *crashKit) randomRun(offset uint64) crashJob {
	return crashJob{crashOrder: crashOrder{Seed: k.seed + offset, Ops: faultOps}}
}

// diskErrors fails the n-th sync or write, once.
func (k *crashKit) diskErrors() []error {
	run := k.randomRun(2_000)
	count, err := k.count(run)
	if err != nil {
		return []error{err}
	}
	var faults []crashFault
	for op := range crashfs.OpSyncDir + 1 {
		tries := max(4, k.cutCount/12)
		switch op {
		case crashfs.OpName:
			tries /= 4
		case crashfs.OpSyncDir:
			tries = max(tries, k.cutCount/4) // each tends to be in different code
		default:
		}
		faults = append(faults, count.faults(op, tries)...)
	}
	return k.withFaults(run, faults)
}

// fullDisk lets only so many bytes fit.
func (k *crashKit) fullDisk() []error {
	run := k.randomRun(3_000)
	count, err := k.count(run)
	if err != nil {
		return []error{err}
	}
	var faults []crashFault
	for _, blocks := range spread(max(4, k.cutCount/12), int(count.most/4096)) {
		faults = append(faults, crashFault{
			label: fmt.Sprintf("disk full at %d of %d blocks", blocks, count.most/4096),
			limit: int64(blocks) * 4096,
		})
	}
	return k.withFaults(run, faults)
}

// spread returns up to n numbers between 1 and most, evenly.
func spread(n, most int) (all []int) {
	n = min(n, most)
	for i := range n {
		all = append(all, 1+i*most/n)
	}
	return all
}

// count runs the script on a healthy disk.
func (k *crashKit) count(run crashJob) (*crashCount, error) {
	disk, c := run.disk(), newCrashCount()
	if run.From == 0 {
		crashFault{}.arm(disk, c)
	}
	err := k.session(func(s *crashSession) error {
		return s.healthy(disk, run.crashOrder, func(n crashReport) bool {
			if n.Event == crashOpened {
				crashFault{}.arm(disk, c)
			}
			if n.Event == crashAcks && n.Op == run.Ops-1 && run.From > 0 {
				disk.Watch(nil) // few operations, so those of Close would get many of the faults
			}
			c.most = max(c.most, disk.Used())
			return false
		})
	})
	if err != nil {
		return nil, err
	}
	return c, nil
}

// withFaults runs the script on a disk with each fault, and checks the result on a
// healthy one.
func (k *crashKit) withFaults(run crashJob, faults []crashFault) (failures []error) {
	var trials []crashTrial
	err := k.session(func(s *crashSession) error {
		for _, f := range faults {
			more, err := k.withFault(s, run, f)
			if err != nil {
				k.made++
				failures = append(failures, fmt.Errorf("%s: %w", f.label, err))
				if err := k.hung(err); err != nil {
					return err
				}
				continue
			}
			trials = append(trials, more...)
		}
		return nil
	})
	if k.hangs >= maxHangs {
		return append(failures, err)
	}
	if err != nil {
		// The contract does not cover how a store closes after a fault.
		k.logf("after the last fault: %v", err)
	}
	return append(failures, k.try(trials)...)
}

// withFault returns a power cut at the end of the script. If the store tolerates a failed directory
// sync, it also returns one before the next, which would hide the failure.
func (k *crashKit) withFault(s *crashSession, run crashJob, f crashFault) ([]crashTrial, error) {
	disk, count := run.disk(), newCrashCount()
	if run.From == 0 {
		f.arm(disk, count)
	}
	run.Promises = k.promises
	r := &crashRecorder{disk: disk, acked: run.From, begun: run.From}
	var image *crashfs.Image
	var accepted []string
	var early []crashTrial
	ended := "the store tolerated it"
	cut := func() crashTrial {
		return crashTrial{
			image: image,
			order: run.at(r.acked, r.begun),
			label: fmt.Sprintf("%s (%s)", f.label, ended),
		}
	}
	_, err := s.order(disk, run.crashOrder, func(n crashReport) bool {
		r.note(n)
		switch n.Event {
		case crashOpened:
			f.arm(disk, count)
		case crashAccepted:
			accepted = append(accepted, n.Err)
		case crashFails:
			ended = "the store returned: " + n.Err
		case crashDone:
			return true
		}
		image = disk.Image() // the last image is taken before the store is closed
		if n.Event == crashAcks && f.op == crashfs.OpSyncDir && count.get(f.op) == f.nth {
			early = []crashTrial{cut()}
		}
		if n.Event == crashFails {
			disk.Watch(nil)
			disk.Limit(0)
		}
		return false
	})
	switch {
	case errors.Is(err, errCrashDeath):
		ended = "the process exited"
		image = disk.Image()
	case err != nil:
		return nil, err
	case len(accepted) > 0:
		return nil, fmt.Errorf("%s, but %w: %v", ended, errAccepted, accepted)
	}
	if count.get(f.op) == f.nth {
		early = nil // there was no next
	}
	trials := slices.Concat(early, []crashTrial{cut()})
	if k.promises&SafeRestart != 0 {
		restart := cut()
		restart.order.Restart = true
		restart.label += ", restarted"
		trials = append(trials, restart)
	}
	return trials, nil
}

// errAccepted marks a breach of FailStop.
var errAccepted = errors.New("later accepted")

// arm makes disk fail, and counts its operations in c.
func (f crashFault) arm(disk *crashfs.Disk, c *crashCount) {
	disk.Limit(f.limit)
	disk.Watch(func(op crashfs.Op) syscall.Errno {
		if n := c.add(op); op == f.op && n == f.nth {
			return f.errno
		}
		return 0
	})
}

// CrashDamage flips a random bit in the files of a store that lost power, and reopens it.
// The store must either report the damage, by failing an open or a read or by ending the
// process, or still have everything that was acknowledged. An entry that differs, is
// lost, or reads as not found is a failure. Deleted entries may reappear: Raft deletes
// before it acknowledges anything in their place, so to Raft that is just a deletion that
// has not happened yet.
//
// [logstore.Store] does not promise this, and a store without checksums fails. The count,
// the seed and the system requirements are the same as for [Crash].
func CrashDamage(t *testing.T, open logstore.Opener) {
	t.Helper()
	if k := startCrash(t, open); k != nil {
		k.runParts(t, k.damageParts())
	}
}

func (k *crashKit) damageParts() []crashPart {
	return []crashPart{{damagePart, k.flippedBits}}
}

// damageMoments is how many moments of a run are damaged.
const damageMoments = 10

func (k *crashKit) flippedBits() (failures []error) {
	seed := k.seed + 4_000
	// Far enough apart for the log to have something.
	moments, err := k.record(seed, 4*damageMoments, afterAck)
	if err != nil {
		return []error{err}
	}
	moments = moments[len(moments)-damageMoments:]
	found := 0
	for len(moments) > 0 {
		m := moments[0]
		moments = moments[1:]
		madeBefore, failedBefore := k.made, len(failures)
		err := k.session(func(s *crashSession) error {
			for range max(1, k.cutCount/damageMoments) {
				k.made++
				var where string
				flipped := func() *crashfs.Disk {
					disk := m.image.Disk(crashfs.Everything)
					where = disk.Flip(rand.New(rand.NewPCG(seed, uint64(k.made)))) //nolint:gosec // it is positive
					return disk
				}
				said, silent, err := k.damaged(s, flipped, crashOrder{Seed: seed, Acked: m.acked, Begun: m.begun})
				if err != nil {
					return err
				}
				if said {
					found++
				}
				if silent != "" {
					failures = append(failures, fmt.Errorf("flipped %s: not reported, and %s\n(%s=%d)", where, silent, CrashSeedEnv, k.seed))
				}
			}
			if s.on != nil {
				_ = s.on.end() // it may find the damage only now
				s.on = nil
			}
			return nil
		})
		if err == nil {
			err = k.figure(k.made-madeBefore, len(failures)-failedBefore)
		}
		if err != nil {
			return append(failures, err)
		}
	}
	k.logf("%d reported, %d harmless", found, k.made-found-len(failures))
	return failures
}

// damaged returns whether the store reported the damage, or else what it silently got
// wrong.
func (*crashKit) damaged(s *crashSession, flipped func() *crashfs.Disk, o crashOrder) (said bool, silent string, err error) {
	o.Damaged = true
	receive := func(crashReport) bool { return false }
	used := s.on != nil
	report, err := s.order(flipped(), o, receive)
	if used && errors.Is(err, errCrashDeath) {
		// The store may have died from damage it found in the background during the
		// previous check.
		report, err = s.order(flipped(), o, receive)
	}
	switch {
	case report.Event == crashDone:
		return report.Said, report.Err, nil // a later death doesn't matter
	case errors.Is(err, errCrashDeath):
		return true, "", nil
	}
	return false, "", err
}

// crashInspect opens a possibly damaged store. It returns whether the store reported the
// damage, or else what is wrong with its contents.
func crashInspect(open logstore.Opener, o crashOrder) (said bool, wrong error) {
	before, after, _ := crashStates(o)
	s, err := open(o.Dir, logstore.Options{})
	if err != nil {
		return true, nil
	}
	got, err := readCrashState(s)
	_ = s.Close() // errors from Close don't matter here
	switch {
	case errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, errCrashBounds):
		return false, err // Raft would not recognize this as damage
	case err != nil:
		return true, nil
	}
	got.forget(crashEverStored(o), before, after)
	return false, got.legal(before, after, true)
}

// crashEverStored returns each entry that the run stored, by index.
func crashEverStored(o crashOrder) map[uint64][]*raft.Log {
	ever := make(map[uint64][]*raft.Log)
	script := newCrashScript(o)
	for range o.Begun {
		script.next()
		for i, l := range script.state.logs {
			if !slices.Contains(ever[i], l) {
				ever[i] = append(ever[i], l)
			}
		}
	}
	return ever
}

// forget removes deleted entries that have reappeared unchanged.
func (s *crashState) forget(ever map[uint64][]*raft.Log, before, after *crashState) {
	for i, got := range s.logs {
		same := func(l *raft.Log) bool { return sameCrashEntry(got, l) }
		if before.logs[i] == nil && after.logs[i] == nil && slices.ContainsFunc(ever[i], same) {
			delete(s.logs, i)
		}
	}
}
