package logstoretest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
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
	on    *crashProcess
}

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
	return errors.Join(err, m.Unmount(), os.Remove(dir))
}

// order makes the child execute o on disk, and calls receive for each report until the child
// is done. receive returns whether to stop the run. order returns the last report, and an
// error if the child ended.
func (s *crashSession) order(disk *crashfs.Disk, o crashOrder, receive func(crashReport) bool) (last crashReport, err error) {
	s.disks++
	name := fmt.Sprintf("disk%d", s.disks)
	s.mount.Attach(name, disk)
	o.Dir = filepath.Join(s.dir, name)
	o.Limit = s.limit
	if s.on == nil {
		if s.on, err = startCrashProcess(s.child); err != nil {
			return last, err
		}
	}
	var send any = o
	for {
		_ = s.on.Send(send) // fails if the child has died; receive reports the cause
		report, err := s.on.receive(s.limit)
		if err != nil {
			s.on = nil
			return last, err
		}
		last = report
		stop := receive(report)
		send = crashAnswer{Stop: stop}
		if report.Event == crashDone {
			return last, s.on.Send(send)
		}
	}
}

// crashTrial is a disk as a crash left it, and what should be on it.
type crashTrial struct {
	image *crashfs.Image
	keep  crashfs.Keep
	order crashOrder
	label string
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
				k.made++
				err := trial.run(s, k)
				if err != nil {
					failures = append(failures, k.explain(trial, err))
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
	return fmt.Errorf("gave up after %d checks because the store hung %d times", k.made, k.hangs)
}

func (c crashTrial) run(s *crashSession, k *crashKit) error {
	c.order.Check, c.order.Promises = true, k.promises
	var second *crashfs.Image
	err := c.check(s, c.keep, func(disk *crashfs.Disk, has string) {
		second = disk.Image()
		c.order.Want = has
	})
	if err != nil {
		return k.caused(s, c, err)
	}
	if second == nil {
		return nil
	}
	c.image, c.keep = second, crashfs.Keep{}
	if err := c.check(s, c.keep, nil); err != nil {
		return fmt.Errorf("after recovery, more writes and a second cut: %w", k.caused(s, c, err))
	}
	return nil
}

// check makes a child verify the trial's image. If recovered is not nil, it receives the
// store's state after the follow-up writes.
func (c crashTrial) check(s *crashSession, keep crashfs.Keep, recovered func(*crashfs.Disk, string)) error {
	disk := c.image.Disk(keep)
	report, err := s.order(disk, c.order, func(n crashReport) bool {
		if n.Event == crashRecovers && recovered != nil {
			recovered(disk, n.Has)
		}
		return false
	})
	if err == nil && report.Err != "" {
		err = errors.New(report.Err)
	}
	return err
}

func (k *crashKit) explain(c crashTrial, err error) error {
	_, _, inFlight := crashStates(c.order.Seed, c.order.Acked, c.order.Begun)
	return fmt.Errorf("%s, after %d operations, in flight: %s: %w\n(%s=%d, script %d)",
		c.label, c.order.Acked, inFlight, err, CrashSeedEnv, k.seed, c.order.Seed)
}

// maxCauses bounds how many failures of one part are analyzed. Most share a cause.
const maxCauses = 10

// caused tries to add to err what the store failed to sync. It rechecks the image once
// with all directory entries surviving, and once with all data surviving.
func (k *crashKit) caused(s *crashSession, c crashTrial, err error) error {
	if c.keep != (crashfs.Keep{}) || errors.Is(err, errCrashHang) || k.causes == maxCauses {
		return err
	}
	k.causes++
	names, data := c.image.Unsynced()
	what := "not synced in time"
	if c.order.Acked == c.order.Begun {
		what = "acknowledged without a sync"
	}
	with := func(keep crashfs.Keep) bool { return c.check(s, keep, nil) == nil }
	switch {
	case len(names) > 0 && with(crashfs.Keep{Names: true}):
		return fmt.Errorf("%w\ncause: the directory entry of %s was never synced: sync the directory after creating a file", err, strings.Join(names, ", "))
	case len(data) > 0 && with(crashfs.Keep{Data: true}):
		return fmt.Errorf("%w\ncause: %s: %s", err, what, strings.Join(data, ", "))
	case len(names) > 0 && len(data) > 0 && with(crashfs.Keep{Names: true, Data: true}):
		return fmt.Errorf("%w\ncause: %s: %s, whose directory entries were not synced either", err, what, strings.Join(data, ", "))
	}
	return err
}
