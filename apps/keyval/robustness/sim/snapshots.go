package sim

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/raft"

	files "github.com/forkbikash/keyval/apps/keyval/internal/disk/snapshots"
	"github.com/forkbikash/keyval/core/node"
)

// snapshots is one process's view of a machine's snapshots. As with a mount, whatever the
// process writes after it is killed stays invisible.
type snapshots struct {
	store  raft.SnapshotStore
	killed atomic.Bool
}

var _ raft.SnapshotStore = (*snapshots)(nil)

// Create implements raft.SnapshotStore.
func (s *snapshots) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.store.Create(version, index, term, c, at, t)
	if err != nil {
		return nil, err
	}
	return &snapshotSink{sink, s}, nil
}

// List implements raft.SnapshotStore.
func (s *snapshots) List() ([]*raft.SnapshotMeta, error) { return s.store.List() }

// Open implements raft.SnapshotStore.
func (s *snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	return s.store.Open(id)
}

// Fence implements node.SnapshotPurger.
func (s *snapshots) Fence(index uint64) {
	if store, ok := s.store.(node.SnapshotPurger); ok {
		store.Fence(index)
	}
}

// Purge implements node.SnapshotPurger.
func (s *snapshots) Purge(index uint64) (done bool, err error) {
	if store, ok := s.store.(node.SnapshotPurger); ok && !s.killed.Load() {
		return store.Purge(index)
	}
	all, err := s.List()
	return len(all) > 0 && all[0].Index >= index, err
}

type snapshotSink struct {
	raft.SnapshotSink
	of *snapshots
}

// Close publishes the snapshot, unless its process was killed.
func (s *snapshotSink) Close() error {
	if s.of.killed.Load() {
		return s.Cancel()
	}
	return s.SnapshotSink.Close()
}

// newSnapshots returns the snapshot store for the machine's current incarnation.
func (c *cluster) newSnapshots(m *machine) raft.SnapshotStore {
	if c.config.SnapshotDir == "" {
		return new(node.MemorySnapshots)
	}
	dir, log := m.snapshotDir(), slog.New(slog.DiscardHandler)
	open := func() (raft.SnapshotStore, error) { return files.Open(dir, log) }
	if c.config.BareSnapshots {
		open = func() (raft.SnapshotStore, error) {
			return raft.NewFileSnapshotStoreWithLogger(dir, 2, node.RaftLogger(log))
		}
	}
	s, err := open()
	if err != nil {
		panic(err) // the test owns the directory
	}
	return s
}

func (m *machine) snapshotDir() string {
	return filepath.Join(m.sim.config.SnapshotDir, fmt.Sprint(m.id, "-", m.incarnation))
}

// mislabel flips a bit in the newest snapshot's metadata so that its index increases. It
// returns a description of the snapshot, or "" if there is no snapshot or the chosen bit
// does not increase the index.
func (m *machine) mislabel(r *rand.Rand) string {
	metas, err := m.snaps.List()
	if m.sim.config.SnapshotDir == "" || err != nil || len(metas) == 0 {
		return ""
	}
	file := filepath.Join(m.snapshotDir(), "snapshots", metas[0].ID, "meta.json")
	content, err := os.ReadFile(file)
	_, after, found := bytes.Cut(content, []byte(`"Index":`))
	if err != nil || !found {
		return ""
	}
	digit := &after[r.IntN(2)] // after aliases content
	flipped := *digit ^ 1<<r.IntN(4)
	if flipped <= *digit || flipped > '9' {
		return ""
	}
	*digit = flipped
	if err := os.WriteFile(file, content, 0o600); err != nil {
		return ""
	}
	return fmt.Sprintf("snapshot %s of %s", metas[0].ID, m.id)
}
