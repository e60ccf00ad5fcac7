package snapshots

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
	"github.com/forkbikash/keyval/core/node"
)

// Open opens the snapshots below base, and creates their directory if necessary.
func Open(base string, log *slog.Logger) (raft.SnapshotStore, error) {
	return OpenShared(base, log, nil)
}

// OpenShared is like Open, but lets large snapshots share files. Other releases need to know that,
// so it calls note before a snapshot shares files, and again when none does any more.
func OpenShared(base string, log *slog.Logger, note func(shared bool) error) (raft.SnapshotStore, error) {
	inner, err := raft.NewFileSnapshotStoreWithLogger(base, keepAll, node.RaftLogger(log))
	if err != nil {
		return nil, fmt.Errorf("snapshots in %s: %w", base, err)
	}
	dir := filepath.Join(base, "snapshots")
	if err := errors.Join(tidy(dir), files.SyncDir(base)); err != nil { // dir may be new
		return nil, fmt.Errorf("snapshots in %s: %w", base, err)
	}
	return store{inner, dir, files.SameDir(base), log, note, new(atomic.Uint64), new(sync.Map), new(atomic.Pointer[blockIndex]), roomFrom, shareFrom}, nil
}

// store trusts the term and index in the name of a snapshot's directory. hashicorp/raft silently
// skips a snapshot whose meta.json it cannot read, and that file has no checksum, so a flipped
// digit would give the state the wrong index.
type store struct {
	*raft.FileSnapshotStore
	dir   string
	check func() error // fails once the directory around dir has vanished
	log   *slog.Logger
	note  func(shared bool) error // nil disables sharing
	fence *atomic.Uint64          // files of snapshots before this index are not shared

	// unsynced has the IDs of snapshots that may have their final names, but are not durable. They are
	// removed if that fails, so nothing may rely on them. Failed ones stay here, because a concurrent
	// List may have seen their files.
	unsynced *sync.Map

	written *atomic.Pointer[blockIndex] // of the snapshot that was completed last

	roomFrom, shareFrom int64 // default to the constants of the same names
}

// List returns the readable snapshots and any newer unreadable ones. Opening the latter fails, so a
// starting node learns what is missing.
func (s store) List() ([]*raft.SnapshotMeta, error) {
	metas, err := s.FileSnapshotStore.List()
	if err != nil {
		return nil, err
	}
	newest := uint64(0)
	for _, m := range metas {
		if term, index, ok := ParseName(m.ID); ok {
			m.Term, m.Index = term, index
		}
		if p, err := readParts(filepath.Join(s.dir, m.ID)); err == nil && p != nil {
			m.Size = p.size
		}
		newest = max(newest, m.Index)
	}
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if term, index, ok := ParseName(e.Name()); ok && e.IsDir() && index > newest {
			metas = append(metas, &raft.SnapshotMeta{ID: e.Name(), Term: term, Index: index})
		}
	}
	slices.SortStableFunc(metas, func(a, b *raft.SnapshotMeta) int {
		return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index))
	})
	return slices.DeleteFunc(metas, s.isUnsynced), nil
}

func (s store) isUnsynced(m *raft.SnapshotMeta) bool {
	_, ok := s.unsynced.Load(m.ID)
	return ok
}

// Open opens a snapshot whose metadata agrees with its name.
func (s store) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, rc, err := s.open(id)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", filepath.Join(s.dir, id), err)
	}
	term, index, ok := ParseName(id)
	if ok && (meta.Term != term || meta.Index != index || meta.ID != id) {
		_ = rc.Close() // nothing was written
		return nil, nil, fmt.Errorf("%s is damaged: it says that the snapshot is %s, of term %d and index %d",
			filepath.Join(s.dir, id, "meta.json"), meta.ID, meta.Term, meta.Index)
	}
	if err := checkSum(filepath.Join(s.dir, id), meta); err != nil {
		_ = rc.Close() // nothing was written
		return nil, nil, err
	}
	return meta, rc, nil
}

// open verifies a whole snapshot, and then opens it.
func (s store) open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	dir := filepath.Join(s.dir, id)
	p, err := readParts(dir)
	if err != nil {
		return nil, nil, err
	}
	if p != nil {
		return s.openParts(id, p)
	}
	// The hashes of the pieces are several times as fast as Raft's CRC-64. That still decides if
	// they do not match, because the index may be what is damaged.
	if p, _ = readList(filepath.Join(dir, indexFile)); p != nil {
		if info, err := os.Stat(filepath.Join(dir, stateFile)); err == nil && info.Size() == p.size {
			if meta, state, err := s.openParts(id, p); err == nil {
				return meta, state, nil
			}
		}
	}
	return s.FileSnapshotStore.Open(id)
}

// openParts verifies the pieces of a snapshot, and then opens it.
func (s store) openParts(id string, p *parts) (*raft.SnapshotMeta, io.ReadCloser, error) {
	all, err := s.FileSnapshotStore.List()
	if err != nil {
		return nil, nil, err
	}
	at := slices.IndexFunc(all, func(m *raft.SnapshotMeta) bool { return m.ID == id })
	if at < 0 {
		return nil, nil, errors.New("meta.json cannot be read")
	}
	state, err := openState(filepath.Join(s.dir, id), p)
	if err != nil {
		return nil, nil, err
	}
	if err := state.check(); err != nil {
		return nil, nil, errors.Join(err, state.Close())
	}
	all[at].Size = p.size
	return all[at], state, nil
}

// Newest returns the index of the newest snapshot below base, or 0. That snapshot may be damaged.
func Newest(base string) (newest uint64, err error) {
	_, newest, err = NewestNamed(filepath.Join(base, "snapshots"))
	return newest, err
}

// sumFile holds the checksum of a snapshot's metadata. hashicorp/raft checksums only the state, and
// trusts the cluster's members in meta.json.
const sumFile = "meta.sum"

// sumMeta returns the checksum of the metadata that Raft uses when it starts from a snapshot. It
// covers the values, not the file, which raft rewrites when the state is complete.
func sumMeta(m *raft.SnapshotMeta) string {
	text := fmt.Appendf(nil, "%d %d %d %d\n", m.Version, m.Index, m.Term, m.ConfigurationIndex)
	for _, s := range m.Configuration.Servers {
		text = fmt.Appendf(text, "%d %q %q\n", s.Suffrage, s.ID, s.Address)
	}
	return fmt.Sprintf("%x\n", sha256.Sum256(text))
}

// Create starts a snapshot. It writes the checksum first, so the checksum exists by the time the
// directory gets its final name.
func (s store) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration,
	membersIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	if err := s.check(); err != nil { // hashicorp/raft would create it again
		return nil, err
	}
	begun, err := s.FileSnapshotStore.Create(version, index, term, members, membersIndex, trans)
	if err != nil {
		return nil, errors.Join(err, s.removeUnbegun())
	}
	dir := filepath.Join(s.dir, begun.ID()+partial)
	sink, err := newSink(begun, s, dir)
	if err != nil {
		return nil, err
	}
	meta := raft.SnapshotMeta{Version: version, Index: index, Term: term, Configuration: members, ConfigurationIndex: membersIndex}
	if err := errors.Join(writeSynced(filepath.Join(dir, sumFile), []byte(sumMeta(&meta))), makePrivate(dir)); err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	return sink, nil
}

// checkSum verifies a snapshot's metadata. Snapshots from older releases have no checksum, and
// pass.
func checkSum(dir string, m *raft.SnapshotMeta) error {
	b, err := os.ReadFile(filepath.Join(dir, sumFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && string(b) != sumMeta(m) {
		err = fmt.Errorf("%s is damaged: it does not match its checksum in %s", filepath.Join(dir, "meta.json"), sumFile)
	}
	return err
}

const (
	// retained is how many snapshots a node keeps: the newest, and one
	// before it in case that one is damaged.
	retained = 2

	// keepAll leaves the removal of snapshots to this package. hashicorp/raft removes a snapshot's
	// files one by one, so a crash could leave one that looks damaged.
	keepAll = math.MaxInt

	// roomFrom is how much of a new snapshot is written before the oldest is removed. Three copies
	// of a large state would take too much disk space.
	roomFrom = 64 << 20
)

// remove removes a snapshot atomically, by renaming it. After a crash, [tidy] deletes the rest.
func (s store) remove(id string) error {
	dir := filepath.Join(s.dir, id)
	if err := os.Rename(dir, dir+partial); err != nil {
		return fmt.Errorf("remove an old snapshot: %w", err)
	}
	if err := os.RemoveAll(dir + partial); err != nil {
		return fmt.Errorf("remove an old snapshot: %w", err)
	}
	return nil
}

// removeUnbegun removes what hashicorp/raft leaves behind if the disk is too full to start a
// snapshot.
func (s store) removeUnbegun() error {
	entries, err := os.ReadDir(s.dir)
	for _, e := range entries {
		dir := filepath.Join(s.dir, e.Name())
		if !strings.HasSuffix(dir, partial) {
			continue
		}
		if _, there := os.Stat(filepath.Join(dir, stateFile)); errors.Is(there, fs.ErrNotExist) {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}
	return err
}

// reap removes snapshots that newer ones have replaced. A snapshot that is not durable yet, or has
// unreadable metadata, replaces none.
func (s store) reap(keep int) error {
	good, err := s.FileSnapshotStore.List()
	if err != nil || len(good) == 0 {
		return err
	}
	kept := make(map[string]bool)
	for _, m := range good {
		kept[m.ID] = keep > 0
		if !s.isUnsynced(m) {
			keep--
		}
	}
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if _, index, ok := ParseName(e.Name()); ok && e.IsDir() && !kept[e.Name()] && index <= good[0].Index {
			err = errors.Join(err, s.remove(e.Name()))
		}
	}
	return err
}

// makeRoom removes the older snapshots while a new one is written, if the newest is intact.
func (s store) makeRoom() error {
	all, err := s.List()
	if err != nil || len(all) < retained {
		return err
	}
	_, state, err := s.Open(all[0].ID) // verifies the whole snapshot
	if err != nil {
		return nil //nolint:nilerr // the older ones are needed
	}
	return errors.Join(state.Close(), s.reap(1))
}

// logCleanupError logs a failure to remove old snapshots. The current snapshot does not fail
// because of it, since the next one tries again.
func (s store) logCleanupError(err error) {
	if err != nil {
		s.log.Warn("cannot remove old snapshots", "error", err)
	}
}

// noteShared records that no snapshot shares files any more, if that is so.
func (s store) noteShared() error {
	if s.note == nil {
		return nil
	}
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if p, err := readParts(filepath.Join(s.dir, e.Name())); err != nil || p != nil {
			return err
		}
	}
	return s.note(false)
}
