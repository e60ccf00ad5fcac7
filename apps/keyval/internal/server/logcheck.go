package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/logcheck"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/snapshots"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/storage/guard"
)

// openCheckedLog opens the log store in dir, unless the node would vote without what it has acknowledged.
func (s *server) openCheckedLog(dir *datadir.Dir) error {
	m := dir.Marker()
	snapshot, err := snapshots.Newest(dir.SnapshotBase())
	if err != nil {
		return err
	}
	recovers := s.cfg.EtcdLayout && s.cfg.ForceNewCluster && !dir.Forced() && snapshot > 0
	startsOver := snapshot == 0 && (len(s.joinAddrs()) > 0 || s.conversion != nil)
	if !recovers && !startsOver {
		if err := logcheck.CheckFiles(dir, s.cfg.Dir, s.plugs.IsBuiltin(m.LogStore)); err != nil {
			return err
		}
	}
	s.id.Volatile = (snapshot > 0 || m.Member) && s.isVolatile(dir)
	if s.id.Store, err = s.openGuarded(dir); err != nil {
		return err
	}
	s.closeStore = sync.OnceValue(s.id.Store.Close)
	s.onClose(s.closeStore)
	err = logcheck.Check(dir, s.cfg.Dir, s.id.Store)
	switch {
	case !errors.Is(err, logcheck.ErrLost):
		return err
	case recovers:
		s.lostLog = true
		s.log.Warn("this node's Raft log is gone, so --force-new-cluster continues from its snapshot, without the later writes", "dir", dir.LogDir())
	case s.id.Volatile:
		s.log.Warn("this log store keeps nothing when it is closed, so the node continues from its snapshot, and acknowledged writes may be lost", "log_store", m.LogStore)
	default:
		return err
	}
	return nil
}

// isVolatile reports whether the store in dir is a custom one that forgets what it holds when it is closed. The
// guard never opens such a store again.
func (s *server) isVolatile(dir *datadir.Dir) bool {
	const key = "keyval/Reopened"
	m := dir.Marker()
	if empty, _ := logcheck.IsEmpty(dir.LogDir()); !empty || s.plugs.IsBuiltin(m.LogStore) || guard.Mode(m.Guard) != guard.Off {
		return false
	}
	store, err := s.openStore(m.LogStore, dir.LogDir(), unguarded)
	if err != nil || cmp.Or(store.SetUint64([]byte(key), 1), store.Close()) != nil {
		return false
	}
	if store, err = s.openStore(m.LogStore, dir.LogDir(), unguarded); err != nil {
		return false
	}
	n, err := store.GetUint64([]byte(key))
	return store.Close() == nil && n == 0 && (err == nil || err.Error() == "not found") // as hashicorp/raft recognizes a missing key
}

// awaitLeader leaves a member without any state unchanged until a leader can admit it anew. Its log may be on a
// disk that is not mounted yet, and be needed for a quorum.
func (s *server) awaitLeader(ctx context.Context, addrs []string) error {
	lost := logcheck.Lost(s.id.Dir, s.cfg.Dir)
	if len(addrs) == 0 {
		return lost
	}
	s.log.Warn("this node joins as a new member once its cluster has a leader", "reason", lost)
	s.gate.wait(lost.Error())
	if err := s.ensureCertificate(ctx); err != nil {
		return err
	}
	if err := s.listenForPeers(); err != nil {
		return err
	}
	err := s.peers.Retry(ctx, addrs, func(addr string) error {
		status, err := s.peers.Status(ctx, addr)
		if err == nil && status.Leader == nil {
			return membership.ErrNoQuorum
		}
		return err
	})
	if membership.WasRemoved(err) { // its log is of no use then
		return nil
	}
	return err
}

// claimLog records whose the log is, so that no other can take its place.
func (s *server) claimLog(context.Context) error {
	if s.id.Dir == nil {
		return nil
	}
	if err := logcheck.Claim(s.id.Dir, s.id.Store); err != nil {
		return fmt.Errorf("record the owner of the log: %w", s.id.Dir.ExplainPermission(err))
	}
	return nil
}
