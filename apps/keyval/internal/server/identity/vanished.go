package identity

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
func (m *Manager) watchDir(ctx context.Context, start func(func()), leave func()) {
	if m.self.Dir == nil {
		return
	}
	m.dir.found = make(chan struct{})
	m.dir.started.Store(true)
	start(func() {
		for !m.Vanished() {
			select {
			case <-time.After(tick.Until(dirCheckInterval)):
			case <-m.dir.found:
			case <-ctx.Done():
				return
			}
		}
		leave()
		m.node.Halt(errVanished)
		// An engine's background work must not touch a directory that has replaced its own.
		m.host.CloseStore()
		m.watchOthers(ctx)
	})
}

// watchOthers tells the halted node whenever its cluster has a leader. No leader calls a node that has
// been removed, so the node could not tell that from the loss of the cluster.
func (m *Manager) watchOthers(ctx context.Context) {
	var addrs []string
	for _, member := range m.node.Cluster().Members {
		if member.ID != m.self.NodeID {
			addrs = append(addrs, m.peers.AddrOf(node.Peer{RaftAddr: member.RaftAddr, HTTPAddr: member.HTTPAddr}))
		}
	}
	continues := func(r membership.Report) bool { return r.Removed || r.ClusterID == m.self.ClusterID && r.Leader != nil }
	for len(addrs) > 0 && tick.Wait(ctx, dirCheckInterval) {
		if slices.ContainsFunc(m.peers.Peek(ctx, addrs, 2*dirCheckInterval), continues) {
			m.node.NoteLeader()
		}
	}
}

// Vanished checks the data directory, and reports whether it has vanished.
func (m *Manager) Vanished() bool {
	w := &m.dir
	if !w.started.Load() || w.report.Load() != nil {
		return w.report.Load() != nil
	}
	lost := cmp.Or(m.host.CheckFiles(), m.self.Dir.CheckMarker())
	if lost == nil {
		return false
	}
	w.once.Do(func() {
		reason := fmt.Sprintf("this node's data directory has vanished (%v), so it acknowledges no writes and does not vote", lost)
		advice := m.vanishedAdvice()
		m.host.Vanished(reason + ": " + advice)
		m.log.Error(reason, "remedy", advice)
		w.report.Store(&api.Warning{Code: api.WarningDataDirectory, Message: reason, Remedy: advice})
		close(w.found)
	})
	return true
}

func (m *Manager) vanishedAdvice() string {
	const repair = "stop it, and put its files back if they were only moved or unmounted; " +
		"otherwise run keyval rejoin -join ADDR DIR with the address of another member, before it starts again"
	if !m.node.CaughtUp() {
		return "it had not caught up with a leader, so it cannot write a backup; " + repair
	}
	return "unless the other members have a leader, its memory may hold the last copy of the data, so " +
		backupAdvice(m.host.URL(), m.node.Access().Enforced()) + "; then " + repair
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

// DirWarning returns nil until [Manager.Vanished] has found the directory gone. It does not touch the disk.
func (m *Manager) DirWarning() *api.Warning { return m.dir.report.Load() }
