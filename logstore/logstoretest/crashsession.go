package logstoretest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/forkbikash/keyval/logstore/logstoretest/internal/crashfs"
)

// crashImpossible returns why no crash can be made here, or nil.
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

// crashSession is a mount with a child that works on it. A child that dies is
// followed by another.
type crashSession struct {
	child launch
	limit time.Duration
	dir   string
	mount *crashfs.Mounted
	disks int
	on    *crashProcess
}

// session hands one to do.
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
		err = errors.Join(err, s.on.end(false))
	}
	return errors.Join(err, m.Unmount(), os.Remove(dir))
}

// order has the child do o on disk, and hear called for all that it tells until
// it is done. What hear returns is whether the run shall end there. The last
// news is returned, and how the child ended if it did.
func (s *crashSession) order(disk *crashfs.Disk, o crashOrder, hear func(crashNews) bool) (last crashNews, err error) {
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
		_ = s.on.enc.Encode(send) // fails when the child has died, and hear knows how
		news, err := s.on.hear(s.limit)
		if err != nil {
			s.on = nil
			return last, err
		}
		last = news
		stop := hear(news)
		send = crashAnswer{Stop: stop}
		if news.Event == crashDone {
			return last, s.on.enc.Encode(send)
		}
	}
}

// crashTrial is a disk as a crash left it, and what should be on it.
type crashTrial struct {
	image  *crashfs.Image
	keep   crashfs.Keep
	order  crashOrder
	titled string
}

// sessionTrials bounds how many disks are held by one mount.
const sessionTrials = 50

// try checks each trial and returns what failed.
func (k *crashKit) try(trials []crashTrial) (failures []error) {
	for len(trials) > 0 {
		some := trials[:min(len(trials), sessionTrials)]
		trials = trials[len(some):]
		before := len(failures)
		err := k.session(func(s *crashSession) error {
			for _, trial := range some {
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
		if err := k.figure(len(some), len(failures)-before); err != nil {
			return append(failures, err)
		}
	}
	return failures
}

// mostHangs is how often a store may not answer before a part gives up.
const mostHangs = 2

// hung returns an error when that was once too often.
func (k *crashKit) hung(err error) error {
	if !errors.Is(err, errCrashHang) {
		return nil
	}
	if k.hangs++; k.hangs < mostHangs {
		return nil
	}
	return fmt.Errorf("given up after %d checks, since the store hung %d times", k.made, k.hangs)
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
		return fmt.Errorf("after a second cut, of the store that had recovered and was written to: %w", k.caused(s, c, err))
	}
	return nil
}

// check has a child look at what is left of the trial's image, and tells recovered, if it
// is not nil, what the store had once it was written to.
func (c crashTrial) check(s *crashSession, keep crashfs.Keep, recovered func(*crashfs.Disk, string)) error {
	disk := c.image.Disk(keep)
	news, err := s.order(disk, c.order, func(n crashNews) bool {
		if n.Event == crashRecovers && recovered != nil {
			recovered(disk, n.Has)
		}
		return false
	})
	if err == nil && news.Err != "" {
		err = errors.New(news.Err)
	}
	return err
}

func (k *crashKit) explain(c crashTrial, err error) error {
	_, _, inFlight := crashStates(c.order.Seed, c.order.Acked, c.order.Begun)
	return fmt.Errorf("%s, after %d operations, in flight %s: %w\n(%s=%d, script %d)",
		c.titled, c.order.Acked, inFlight, err, CrashSeedEnv, k.seed, c.order.Seed)
}

// mostCauses is how many failures of one part are looked into. Most have the same cause.
const mostCauses = 10

// caused adds to err, where it can be found out, what the store should have synced and did
// not: it looks what would have been there if all names had survived, and if all data had.
func (k *crashKit) caused(s *crashSession, c crashTrial, err error) error {
	if c.keep != (crashfs.Keep{}) || errors.Is(err, errCrashHang) || k.causes == mostCauses {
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
		return fmt.Errorf("%w\ncause: the name of %s was never synced: who makes a file must sync its directory, too", err, strings.Join(names, ", "))
	case len(data) > 0 && with(crashfs.Keep{Data: true}):
		return fmt.Errorf("%w\ncause: %s: %s", err, what, strings.Join(data, ", "))
	case len(names) > 0 && len(data) > 0 && with(crashfs.Keep{Names: true, Data: true}):
		return fmt.Errorf("%w\ncause: %s: %s, whose names were not synced either", err, what, strings.Join(data, ", "))
	}
	return err
}
