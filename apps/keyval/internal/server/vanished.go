package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/client/api"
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
	started atomic.Bool                 // until then the node has served nothing, and exits as for any failure
	report  atomic.Pointer[api.Warning] // nil while the directory is there
	found   chan struct{}               // is closed after report is set
	once    sync.Once
}

// watchDir starts a task that halts the node when its data directory vanishes. It first calls leave,
// which must end the tasks that act as a member.
func (s *server) watchDir(ctx context.Context, start func(func()), leave func()) {
	if s.id.Dir == nil {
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
		_ = s.closeStore() // it has nothing left to save
		s.watchOthers(ctx)
	})
}

// watchOthers tells the halted node whenever its cluster has a leader. No leader calls a node that has
// been removed, so the node could not tell that from the loss of the cluster.
func (s *server) watchOthers(ctx context.Context) {
	var addrs []string
	for _, m := range s.node.Cluster().Members {
		if m.ID != s.id.NodeID {
			addrs = append(addrs, s.peers.AddrOf(node.Peer{RaftAddr: m.RaftAddr, HTTPAddr: m.HTTPAddr}))
		}
	}
	continues := func(r membership.Report) bool { return r.Removed || r.ClusterID == s.id.ClusterID && r.Leader != nil }
	for len(addrs) > 0 && tick.Wait(ctx, dirCheckInterval) {
		if slices.ContainsFunc(s.peers.Peek(ctx, addrs, 2*dirCheckInterval), continues) {
			s.node.NoteLeader()
		}
	}
}

// dirVanished checks the data directory, and reports whether it has vanished.
func (s *server) dirVanished() bool {
	w := &s.dir
	if !w.started.Load() || w.report.Load() != nil {
		return w.report.Load() != nil
	}
	lost := cmp.Or(s.monitors.Files.CheckFiles(), s.id.Dir.CheckMarker())
	if lost == nil {
		return false
	}
	w.once.Do(func() {
		s.timeline.Detach()
		reason := fmt.Sprintf("this node's data directory has vanished (%v), so it acknowledges no writes and does not vote", lost)
		advice := s.vanishedAdvice()
		s.log.Error(reason, "remedy", advice)
		s.cfg.Systemd.notify("STATUS=" + reason + ": " + advice)
		w.report.Store(&api.Warning{Code: api.WarningDataDirectory, Message: reason, Remedy: advice})
		close(w.found)
	})
	return true
}

func (s *server) vanishedAdvice() string {
	const repair = "stop it, and put its files back if they were only moved or unmounted; " +
		"otherwise run keyval rejoin -join ADDR DIR with the address of another member, before it starts again"
	if !s.node.CaughtUp() {
		return "it had not caught up with a leader, so it cannot write a backup; " + repair
	}
	return "unless the other members have a leader, its memory may hold the last copy of the data, so " +
		backupAdvice(s.security.URL(), s.node.Access().Enforced()) + "; then " + repair
}

// backupAdvice says how to take a backup from the halted node at url, where no user can log in.
func backupAdvice(url string, enforced bool) string {
	const deadline = " before this process stops or restarts"
	advice := "run keyval backup -stale -endpoints " + url + " FILE" + deadline
	switch host, plain := strings.CutPrefix(url, "http://"); {
	case !enforced:
		return advice
	case plain && !address.IsLoopback(host): // keyval's commands send no secret there
		return "run curl -f -u NAME -o FILE '" + url + "/backup?consistency=stale'" + deadline
	}
	return advice + ", with -user NAME if you are not logged in"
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
		return []node.Check{{Name: "data_directory", Reason: report.String()}}
	}
	return nil
}
