package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/backend"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/logcheck"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/snapshots"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/features"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/identity"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/syncprobe"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/shadow"
	"github.com/forkbikash/keyval/storage/stall"
	"github.com/forkbikash/keyval/storage/storecheck"
	"github.com/forkbikash/keyval/storage/wrapped"
)

// openStorage opens the data directory and the log store in it.
func (s *server) openStorage(context.Context) (err error) {
	if s.cfg.InMemory() {
		return s.openMemory()
	}
	dir, err := datadir.Open(s.cfg.Dir, datadir.Options{
		NodeID: s.cfg.ID, DefaultNodeID: s.cfg.defaultID(),
		LogStore: s.cfg.LogStore.Name, DefaultLogStore: s.plugs.DefaultLogStore(),
		Guard:    string(s.cfg.LogGuard),
		HasState: s.hasState, EtcdLayout: s.cfg.EtcdLayout, AuditLog: s.cfg.AuditFile(),
	})
	if err != nil {
		return err
	}
	defer func() { err = dir.ExplainPermission(err) }()
	opened := false
	s.onClose(func() error {
		if !opened || s.conversion != nil && !dir.Converting() && dir.Marker().ClusterID == "" {
			return dir.Discard() // a new directory must not record a log store that never opened, and etcd's stays as it was
		}
		return dir.Close()
	})
	m := dir.Marker()
	s.id, s.logStore = identity.Self{NodeID: m.NodeID, ClusterID: m.ClusterID, Incarnation: m.Incarnation, Dir: dir}, m.LogStore
	if err := s.openCheckedLog(dir); err != nil {
		return err
	}
	if s.id.Snapshots, err = snapshots.OpenShared(dir.SnapshotBase(), s.log, dir.SetSharedSnapshots); err != nil {
		return err
	}
	s.id.Stateful, err = node.HasState(s.id.Store, s.id.Snapshots)
	opened = err == nil
	return err
}

func (s *server) openMemory() error {
	store, err := s.openStore(backend.InMemory, "", unguarded)
	if err != nil {
		return err
	}
	s.onClose(store.Close)
	s.logStore = backend.InMemory
	s.id = identity.Self{
		NodeID: cmp.Or(s.cfg.ID, s.cfg.defaultID()), Incarnation: 1 + rand.Uint64N(math.MaxUint64),
		Store: store, Snapshots: new(node.MemorySnapshots),
	}
	return nil
}

func (s *server) openStore(name, dir string, wrap func(logstore.Opener) logstore.Opener) (logstore.Store, error) {
	open, ok := s.plugs.LogStores[name]
	if !ok {
		return nil, fmt.Errorf("%s holds a log store %q, which this binary does not have", s.cfg.Dir, name)
	}
	o := logstore.Options{Logger: s.log.With("log_store", name)}
	if name == s.cfg.LogStore.Name {
		o.Arg = s.cfg.LogStore.Arg
	}
	store, err := wrap(open)(dir, o)
	if err != nil {
		return nil, logStoreError("-log-store", name, err)
	}
	return store, nil
}

// hasState reports whether a directory whose marker disagrees with the flags holds Raft state.
func (s *server) hasState(m datadir.Marker, logDir, snapshotBase string) (has bool, err error) {
	store, err := s.openStore(m.LogStore, logDir, unguarded)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	snaps, err := snapshots.Open(snapshotBase, s.log)
	if err != nil {
		return false, err
	}
	return node.HasState(store, snaps)
}

// unguarded returns open unchanged.
func unguarded(open logstore.Opener) logstore.Opener { return open }

// openGuarded opens the log store in dir with all its wrappers. The guard mode can change at any
// start. The marker is updated before the guard is turned on, and after it is turned off, because a
// guarded store that is opened unguarded would forget its last vote.
func (s *server) openGuarded(dir *datadir.Dir) (logstore.Store, error) {
	m := dir.Marker()
	mode := cmp.Or(s.cfg.LogGuard, guard.Mode(m.Guard))
	if was := guard.Mode(m.Guard); was != mode {
		s.log.Info("changing the log store's guard mode", "from", was, "to", mode)
	}
	if mode != guard.Off {
		if err := s.checkExtensions(dir); err != nil {
			return nil, err
		}
		if err := dir.SetGuard(string(mode)); err != nil {
			return nil, err
		}
	}
	snapshot, err := snapshots.Newest(dir.SnapshotBase())
	if err != nil {
		return nil, err
	}
	store, err := s.openStore(m.LogStore, dir.LogDir(), s.wrappedBy(wrapped.Options{
		Guard: guard.Options{
			Mode: mode, OnFail: s.failLog,
			AlsoSync: []string{dir.Path(), dir.SnapshotsDir()}, // the latter may be a link
			Snapshot: snapshot,
		},
		StallTimeout: s.cfg.StallTimeout, SlowAfter: s.cfg.SlowAfter, Stopping: s.stopping, OnStall: s.failHung,
		Shadow: s.shadowOptions(dir.ShadowDir()), Observe: s.logCalls(m.LogStore), CheckFiles: true,
	}))
	if err != nil || mode != guard.Off {
		return store, err
	}
	if err := dir.SetGuard(string(mode)); err != nil {
		return nil, errors.Join(err, store.Close())
	}
	return store, nil
}

// checkExtensions refuses to begin guarding a custom log store that would lose the guard's checksums. It
// would seem to work until its entries are read again, and then look damaged.
func (s *server) checkExtensions(dir *datadir.Dir) error {
	name, arg := dir.Marker().LogStore, ""
	open, ok := s.plugs.LogStores[name]
	if _, err := os.Stat(filepath.Join(dir.LogDir(), guard.FileName)); err == nil || !ok || s.plugs.IsBuiltin(name) {
		return nil
	}
	if name == s.cfg.LogStore.Name {
		arg = s.cfg.LogStore.Arg
	}
	watched := func(dir string, o logstore.Options) (logstore.Store, error) {
		store, err := open(dir, o)
		if err == nil && s.cfg.StallTimeout > 0 {
			store, _ = stall.Wrap(store, s.cfg.StallTimeout, s.failHung)
		}
		return store, err
	}
	if storecheck.DropsExtensions(dir.Path(), watched, arg) {
		return fmt.Errorf("log store %q does not keep the Extensions of entries, where the guard stores their checksums: make the store save every field of raft.Log, or start with -log-guard=off", name)
	}
	return nil
}

// wrappedBy returns a function that adds the wrappers to an opener and saves their monitors.
func (s *server) wrappedBy(wrappers wrapped.Options) func(logstore.Opener) logstore.Opener {
	return func(open logstore.Opener) logstore.Opener {
		return func(dir string, o logstore.Options) (store logstore.Store, err error) {
			store, s.monitors, err = wrapped.Open(s.checkingFeatures(open), dir, o, wrappers)
			return store, err
		}
	}
}

// checkingFeatures returns an opener that notes what a custom log store lacks, which its wrappers hide.
func (s *server) checkingFeatures(open logstore.Opener) logstore.Opener {
	return func(dir string, o logstore.Options) (logstore.Store, error) {
		store, err := open(dir, o)
		if err == nil && !s.plugs.IsBuiltin(s.logStore) {
			s.storeWarnings = features.CheckLogStore(s.logStore, store, s.cfg.AutoRejoin)
		}
		return store, err
	}
}

// shadowOptions returns the options of the shadow log store in dir, or nil if there is none.
func (s *server) shadowOptions(dir string) *shadow.Options {
	c := s.cfg.Shadow
	if c.Name == "" {
		return nil
	}
	log := s.log.With("shadow_log_store", c.Name)
	return &shadow.Options{
		Logger: log,
		Open: func() (logstore.Store, error) {
			if err := files.Empty(dir); err != nil {
				return nil, err
			}
			if err := s.tryShadow(dir); err != nil {
				return nil, err
			}
			return s.plugs.LogStores[c.Name](dir, logstore.Options{Arg: c.Arg, Logger: log})
		},
	}
}

// tryShadow checks a shadow log store that has not passed keyval's power cuts. If it skipped syncs, it
// would show no differences and the better latency.
func (s *server) tryShadow(dir string) error {
	c := s.cfg.Shadow
	if s.plugs.IsBuiltin(c.Name) && c.Name != backend.InMemory {
		return nil
	}
	s.shadowSync.Store(new("has not been checked"))
	r, err := storecheck.RunIn(context.Background(), dir, s.plugs.LogStores[c.Name], c.Arg)
	if errors.Is(err, storecheck.ErrFails) {
		return fmt.Errorf("it %w", err)
	}
	text := r.String()
	if err != nil {
		text = "was not checked: " + err.Error()
	}
	s.shadowSync.Store(&text)
	if err != nil || r.Outcome != syncprobe.SeemsToSync {
		s.log.Warn("the shadow log store may not be durable", "shadow_log_store", c.Name, "sync", text)
	}
	return nil
}

// shadowStatus returns nil if there is no shadow log store.
func (s *server) shadowStatus() *api.Shadow {
	if s.monitors.Shadow == nil {
		return nil
	}
	r := s.monitors.Shadow.Report()
	status := &api.Shadow{
		LogStore: s.cfg.Shadow.Name,
		On:       r.Off == "", Reason: r.Off,
		Writes: r.Writes, Reads: r.Reads, Skipped: r.Skipped,
		Differences: r.Differences, Examples: r.Examples,
		Waiting: r.Waiting,
		Latency: make(map[string]api.ShadowLatency),
	}
	if text := s.shadowSync.Load(); text != nil {
		status.Sync = *text
	}
	for name, p := range map[string]shadow.Pair{
		"append": r.Appends, "truncate": r.Truncations, "vote": r.Votes, "read": r.ReadTimes,
	} {
		status.Latency[name] = api.ShadowLatency{Primary: wireLatency(p.Primary), Shadow: wireLatency(p.Candidate)}
	}
	return status
}

func wireLatency(l shadow.Latency) api.Latency {
	ms := func(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
	return api.Latency{Count: l.Count, P50: ms(l.P50), P99: ms(l.P99)}
}

// failHung stops the node without waiting for anything that is blocked on the log store, such as
// Raft.
func (s *server) failHung(err error) {
	if s.identity.DirWarning() != nil { // checking again might hang too
		return
	}
	err = fmt.Errorf("%w: this node is stopping: check its disk, and restart it", err)
	s.timeline.SyncFailed(err)
	s.fail(err)   // first, or the process could exit before the cause is logged
	s.hung <- err // it is called once
}

func isStall(err error) bool { return errors.As(err, new(*stall.Error)) }

// openUnlessHung calls open, which writes to the log, and gives up if the log store stalls.
// Whatever open holds by then is released when the process exits.
func (s *server) openUnlessHung(ctx context.Context) error {
	opened := make(chan error, 1)
	go func() { opened <- s.open(ctx) }()
	select {
	case err := <-opened:
		return err
	case err := <-s.hung:
		return err
	}
}

// checks returns the readiness checks that package node does not know about.
func (s *server) checks() []node.Check {
	if vanished := s.identity.DirWarning(); vanished != nil {
		return []node.Check{{Name: "data_directory", Reason: vanished.String()}}
	}
	checks := append(s.formed(), s.hasKey()...)
	if s.monitors.Stall == nil {
		return checks
	}
	if err := s.checkLogStore(); err != nil {
		return append(checks, node.Check{Name: "log_store", Reason: err.Error()})
	}
	return append(checks, node.Check{Name: "log_store", OK: true})
}

// hasKey is a readiness check that fails while a joining node fetches the CA key, so that an
// operator does not remove the only node that has it. The check applies only during startup, because a
// node can serve without the key.
func (s *server) hasKey() []node.Check {
	select {
	case <-s.served:
	default:
		if s.security.AwaitsKey() {
			return []node.Check{{Name: "ca_key", Reason: "this node is joining, and does not have the cluster's CA key yet"}}
		}
	}
	return nil
}

// checkLogStore returns an error while a call to the log store hangs.
func (s *server) checkLogStore() error {
	if detector := s.monitors.Stall; detector != nil {
		return detector.Err()
	}
	return nil
}

// listenersGrace limits how long a node with a stalled log store waits for its listeners to close.
const listenersGrace = time.Second

// listeners are the servers through which others reach the node. If the log store stalls, the node
// closes only these: everything else waits for Raft, which waits for the log store. Exiting is not
// enough, because the process may block on the disk in the kernel. Its sockets would stay open, and
// clients and peers would hang on them.
type listeners struct {
	mu  sync.Mutex
	all []func() error
}

func (l *listeners) add(closeOne func() error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, closeOne)
}

// close returns when all listeners are closed, or after listenersGrace.
func (l *listeners) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	var closing sync.WaitGroup
	for _, closeOne := range l.all {
		closing.Go(func() { _ = closeOne() }) // the stall is the error to report
	}
	done := make(chan struct{})
	go func() {
		closing.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(listenersGrace):
	}
}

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
