package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/tick"
)

// A node whose data directory is deleted, moved, replaced or unmounted could keep writing to its open
// files, and would acknowledge writes that no restart finds. So the log store checks its files around
// each write, and an idle node checks them periodically. The node then halts, but does not exit, because
// its memory may hold the last copy of the data.

// dirCheckInterval is how often a node checks that its data directory is still there.
const dirCheckInterval = time.Second

// errVanished is what the node tells other members and clients, which need not know its paths.
var errVanished = errors.New("this node's data directory has vanished (see keyval doctor)")

// dirWatch holds what the node knows about the loss of its data directory.
type dirWatch struct {
	started atomic.Bool            // until then the node has served nothing, and exits as for any failure
	report  atomic.Pointer[string] // "reason: advice"; nil while the directory is there
	found   chan struct{}          // is closed after report is set
	once    sync.Once
}

// watchDir starts a task that halts the node when its data directory vanishes. It first calls leave,
// which must end the tasks that act as a member.
func (s *server) watchDir(ctx context.Context, start func(func()), leave func()) {
	if s.id.dir == nil {
		return
	}
	s.dir.found = make(chan struct{})
	s.dir.started.Store(true)
	start(func() {
		for !s.dirVanished() {
			select {
			case <-time.After(tick.Until(dirCheckInterval)):
			case <-s.dir.found:
			case <-ctx.Done():
				return
			}
		}
		leave()
		s.node.Halt(errVanished)
		// An engine's background work must not touch a directory that has replaced its own.
		_ = s.id.closeStore() // it has nothing left to save
	})
}

// dirVanished checks the data directory, and reports whether it has vanished.
func (s *server) dirVanished() bool {
	w := &s.dir
	if !w.started.Load() || w.report.Load() != nil {
		return w.report.Load() != nil
	}
	lost := cmp.Or(s.id.monitors.Files.CheckFiles(), s.id.dir.CheckMarker())
	if lost == nil {
		return false
	}
	w.once.Do(func() {
		s.timeline.Detach()
		reason := fmt.Sprintf("this node's data directory has vanished (%v), so it acknowledges no writes and does not vote", lost)
		advice := s.vanishedAdvice()
		s.log.Error(reason, "remedy", advice)
		notify("STATUS=" + reason + ": " + advice)
		w.report.Store(new(reason + ": " + advice))
		close(w.found)
	})
	return true
}

func (s *server) vanishedAdvice() string {
	const repair = "stop it, and put its files back if they were only moved or unmounted; " +
		"otherwise start it with -join as a new member, after keyval rejoin DIR if any files are left"
	if !s.node.CaughtUp() {
		return "it had not caught up with a leader, so it cannot write a backup; " + repair
	}
	return fmt.Sprintf("unless the other members have a leader, its memory may hold the last copy of the data, "+
		"so run keyval backup -stale -endpoints %s FILE before this process stops or restarts; then %s", s.security.URL(), repair)
}

// failUnlessVanished is fail for errors that the loss of the data directory may have caused.
func (s *server) failUnlessVanished(err error) {
	if !s.dirVanished() {
		s.fail(err)
	}
}

// vanishedChecks returns the readiness check that fails once the data directory has vanished.
func (s *server) vanishedChecks() []node.Check {
	if report := s.dir.report.Load(); report != nil {
		return []node.Check{{Name: "data_directory", Reason: *report}}
	}
	return nil
}
