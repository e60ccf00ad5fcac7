package logstoretest

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/forkbikash/keyval/logstore/internal/kit"
	"github.com/forkbikash/keyval/logstore/logstoretest/internal/crashfs"
)

// crashImpossible returns an error if crashes cannot be simulated here.
func crashImpossible() error {
	dir, err := os.MkdirTemp("", "crash")
	if err != nil {
		return err
	}
	m, err := crashfs.Mount(dir)
	if err == nil {
		err = m.Unmount()
	}
	return errors.Join(err, os.Remove(dir))
}

// crashSession is a mount with a child that works on it. A child that dies is replaced.
type crashSession struct {
	child kit.Launch
	limit time.Duration
	dir   string
	mount *crashfs.Mounted
	disks int
	disk  *crashfs.Disk // the last one
	on    *crashProcess
	fails int // orders that failed
}

// failsPerChild is the number of failed orders after which a child is replaced. A store that
// fails to open may keep its memory, which added up to 9 GB for one engine.
const failsPerChild = 4

// session runs do with a new session.
func (k *crashKit) session(do func(*crashSession) error) error {
	dir, err := os.MkdirTemp(k.tmp, "crash")
	if err != nil {
		return err
	}
	m, err := crashfs.Mount(dir)
	if err != nil {
		return errors.Join(err, os.Remove(dir))
	}
	s := &crashSession{child: k.child, limit: k.limit, dir: dir, mount: m}
	err = do(s)
	if s.on != nil {
		err = errors.Join(err, s.on.end())
	}
	k.refused = cmp.Or(k.refused, m.Refused())
	return errors.Join(err, m.Unmount(), os.Remove(dir))
}

// order makes the child execute o on disk, and calls receive for each report until the child
// is done. receive returns whether to stop the run. order returns the last report, and an
// error if the child ended. Consecutive orders for one disk use the same directory.
func (s *crashSession) order(disk *crashfs.Disk, o crashOrder, receive func(crashReport) bool) (last crashReport, err error) {
	if disk != s.disk {
		s.disk = disk
		s.disks++
	}
	name := fmt.Sprintf("disk%d", s.disks)
	s.mount.Attach(name, disk)
	o.Dir = filepath.Join(s.dir, name)
	o.Limit = s.limit * time.Duration(1+disk.Used()/bytesPerLimit)
	if s.on == nil {
		if s.on, err = startCrashProcess(s.child); err != nil {
			return last, err
		}
	}
	var send any = o
	for {
		_ = s.on.Send(send) // fails if the child has died; receive reports the cause
		report, err := s.on.receive(o.Limit)
		if err != nil {
			s.on = nil
			return last, err
		}
		last = report
		stop := receive(report)
		send = crashAnswer{Stop: stop}
		if report.Event == crashDone {
			return last, errors.Join(s.on.Send(send), s.retire(report))
		}
	}
}

// retire ends the child if done reports one failure too many.
func (s *crashSession) retire(done crashReport) error {
	if done.Err == "" {
		return nil
	}
	if s.fails++; s.fails%failsPerChild != 0 {
		return nil
	}
	child := s.on
	s.on = nil
	return child.end()
}

// bytesPerLimit is the size of a disk for which a store gets its time limit once more.
const bytesPerLimit = 32 << 20

// healthy is order for a run on a disk without faults, where no operation may fail.
func (s *crashSession) healthy(disk *crashfs.Disk, o crashOrder, receive func(crashReport) bool) error {
	var failed error
	_, err := s.order(disk, o, func(n crashReport) bool {
		if n.Event == crashFails {
			_, _, doing := crashStates(o.at(n.Op, n.Op+1))
			failed = fmt.Errorf("%s, %s (operation %d of script %d): %s", onHealthyDisk, doing, n.Op+1, o.Seed, n.Err)
		}
		return receive(n)
	})
	if err != nil {
		return fmt.Errorf("%s (script %d): %w", onHealthyDisk, o.Seed, err)
	}
	return failed
}

// at returns the order to check what a run of o left at that point.
func (o crashOrder) at(acked, begun int) crashOrder {
	return crashOrder{Seed: o.Seed, Plan: o.Plan, Acked: acked, Begun: begun}
}

// crashTrial is a disk as a crash left it, and what should be on it.
type crashTrial struct {
	image *crashfs.Image
	keep  crashfs.Keep
	order crashOrder
	label string

	// scatter, if not 0, seeds the choice of unsynced changes that survive.
	scatter uint64
}

// sessionTrials bounds how many disks are held by one mount.
const sessionTrials = 50

// try checks each trial and returns what failed.
func (k *crashKit) try(trials []crashTrial) (failures []error) {
	for len(trials) > 0 {
		batch := trials[:min(len(trials), sessionTrials)]
		trials = trials[len(batch):]
		before := len(failures)
		err := k.session(func(s *crashSession) error {
			for _, trial := range batch {
				made, found := &k.made, &failures
				if trial.order.Restart && k.restarts != nil {
					made, found = &k.restarts.Checks, &k.restarts.Failures
				}
				*made++
				trial.order.Check, trial.order.Promises = true, k.promises
				failed, err := trial.run(s, crashfs.Keep{})
				if err != nil {
					*found = append(*found, k.explain(trial, trial.diagnose(s, failed, err)))
				}
				if err := k.hung(err); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return append(failures, err)
		}
		if err := k.figure(len(batch), len(failures)-before); err != nil {
			return append(failures, err)
		}
	}
	return failures
}

// maxHangs is the number of hangs after which a part gives up.
const maxHangs = 2

// hung counts a hang, and returns an error once there have been too many.
func (k *crashKit) hung(err error) error {
	if !errors.Is(err, errCrashHang) {
		return nil
	}
	if k.hangs++; k.hangs < maxHangs {
		return nil
	}
	return fmt.Errorf("%w: gave up after %d checks and %d hangs", errCrashHang, k.made, k.hangs)
}

// run checks the trial, cuts the power again after the recovery, and checks that too. Both cuts
// also keep what spare selects. If a check fails, run returns the image that it checked.
func (c crashTrial) run(s *crashSession, spare crashfs.Keep) (failed *crashfs.Image, err error) {
	keep := c.keep
	keep.Names, keep.SyncedNames = keep.Names || spare.Names, spare.SyncedNames
	keep.Data = spare.Data && keep.Torn == 0 // no sync prevents a torn write
	if c.scatter != 0 {
		keep.Random = rand.New(rand.NewPCG(c.scatter, 5))
	}
	var cuts []crashTrial
	err = c.check(s, keep, func(disk *crashfs.Disk, has string) {
		cuts = append(cuts, crashTrial{image: disk.Image(), order: crashOrder{Want: has}})
	})
	if err != nil {
		return c.image, err
	}
	for i, cut := range cuts {
		switch err := cut.check(s, spare, nil); {
		case err == nil:
		case !c.order.Restart:
			return cut.image, fmt.Errorf("after recovery, more writes and a second cut: %w", err)
		case i == 0:
			return cut.image, fmt.Errorf("%w: %w", errFoundNotDurable, err)
		default:
			return cut.image, fmt.Errorf("after more writes and a power cut: %w", err)
		}
	}
	return nil, nil
}

// check makes a child verify the trial's image. If recovered is not nil, it receives each
// state of the store that must be durable.
func (c crashTrial) check(s *crashSession, keep crashfs.Keep, recovered func(*crashfs.Disk, string)) error {
	var disk *crashfs.Disk
	if c.order.Restart {
		disk = c.image.Running()
	} else {
		disk = c.image.Disk(keep)
	}
	opening := c.order.Want == "" // a comparison sends no report when the store has opened
	report, err := s.order(disk, c.order, func(n crashReport) bool {
		opening = false
		if n.Event == crashRecovers && recovered != nil {
			recovered(disk, n.Has)
		}
		return false
	})
	switch {
	case opening && errors.Is(err, errCrashDeath):
		return fmt.Errorf("%s: %w", failedToOpen, err)
	case err == nil && report.Err != "":
		return errors.New(report.Err)
	}
	return err
}

func (k *crashKit) explain(c crashTrial, err error) error {
	_, _, inFlight := crashStates(c.order)
	return fmt.Errorf("%s, after %d operations, in flight: %s: %w\n(%s=%d, script %d)",
		c.label, c.order.Acked, inFlight, err, CrashSeedEnv, k.seed, c.order.Seed)
}
