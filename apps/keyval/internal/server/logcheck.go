package server

import (
	"cmp"
	"errors"
	"sync"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/logcheck"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/snapshots"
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
	startsOver := snapshot == 0 && (len(s.cfg.joinAddrs()) > 0 || s.conversion != nil)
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
