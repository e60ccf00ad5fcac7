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

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/node"
)

// Open opens the snapshots below base, and makes their directory.
func Open(base string, log *slog.Logger) (raft.SnapshotStore, error) {
	return OpenShared(base, log, nil)
}

// OpenShared is Open for a node whose large snapshots share files. Before one does, and
// when none does any longer, it calls note, since other releases must learn of it.
func OpenShared(base string, log *slog.Logger, note func(shared bool) error) (raft.SnapshotStore, error) {
	files, err := raft.NewFileSnapshotStoreWithLogger(base, keepAll, node.RaftLogger(log))
	if err != nil {
		return nil, fmt.Errorf("snapshots in %s: %w", base, err)
	}
	dir := filepath.Join(base, "snapshots")
	if err := tidy(dir); err != nil {
		return nil, fmt.Errorf("snapshots in %s: %w", base, err)
	}
	return store{files, dir, log, note, roomFrom, shareFrom}, nil
}

// store believes the name of a snapshot's directory, which has its term
// and index. hashicorp/raft passes over a snapshot whose meta.json it cannot
// read, as if it had never been, and that file has no checksum: a digit that
// flipped would label the state with another index.
type store struct {
	*raft.FileSnapshotStore
	dir  string
	log  *slog.Logger
	note func(shared bool) error // nil shares nothing

	roomFrom, shareFrom int64 // as the constants
}

// List lists, beside those that can be read, whatever is newer. To open that is
// an error, so whoever starts on these snapshots learns what is missing.
func (s store) List() ([]*raft.SnapshotMeta, error) {
	metas, err := s.FileSnapshotStore.List()
	if err != nil {
		return nil, err
	}
	newest := uint64(0)
	for _, m := range metas {
		if term, index, ok := parseName(m.ID); ok {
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
		if term, index, ok := parseName(e.Name()); ok && e.IsDir() && index > newest {
			metas = append(metas, &raft.SnapshotMeta{ID: e.Name(), Term: term, Index: index})
		}
	}
	slices.SortStableFunc(metas, func(a, b *raft.SnapshotMeta) int {
		return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index))
	})
	return metas, nil
}

// Open opens a snapshot whose metadata agrees with its name.
func (s store) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, rc, err := s.open(id)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", filepath.Join(s.dir, id), err)
	}
	term, index, ok := parseName(id)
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

// open reads a snapshot to its end, and opens it.
func (s store) open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	dir := filepath.Join(s.dir, id)
	p, err := readParts(dir)
	if err != nil {
		return nil, nil, err
	}
	if p == nil {
		return s.FileSnapshotStore.Open(id)
	}
	all, err := s.FileSnapshotStore.List()
	if err != nil {
		return nil, nil, err
	}
	at := slices.IndexFunc(all, func(m *raft.SnapshotMeta) bool { return m.ID == id })
	if at < 0 {
		return nil, nil, errors.New("meta.json cannot be read")
	}
	state, err := openState(dir, p)
	if err != nil {
		return nil, nil, err
	}
	if err := state.check(); err != nil {
		return nil, nil, errors.Join(err, state.Close())
	}
	all[at].Size = p.size
	return all[at], state, nil
}

// Newest is the index of the newest snapshot below base, 0 without one. It
// may be damaged.
func Newest(base string) (newest uint64, err error) {
	entries, err := os.ReadDir(filepath.Join(base, "snapshots"))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	for _, e := range entries {
		if _, index, ok := parseName(e.Name()); ok && e.IsDir() {
			newest = max(newest, index)
		}
	}
	return newest, err
}

// parseName reads TERM-INDEX-MILLISECONDS, as hashicorp/raft names a
// snapshot that is whole.
func parseName(name string) (term, index uint64, ok bool) {
	var at uint64
	n, err := fmt.Sscanf(name, "%d-%d-%d", &term, &index, &at)
	return term, index, n == 3 && err == nil && !strings.HasSuffix(name, partial)
}

// sumFile has the checksum of what a snapshot says about itself. hashicorp/raft has
// one for the state alone, and takes the members of the cluster from meta.json as
// they stand there.
const sumFile = "meta.sum"

// sumMeta is the checksum of what Raft goes by when it starts from a snapshot. It is
// of the values and not of the file, which raft writes anew when the state is whole.
func sumMeta(m *raft.SnapshotMeta) string {
	text := fmt.Appendf(nil, "%d %d %d %d\n", m.Version, m.Index, m.Term, m.ConfigurationIndex)
	for _, s := range m.Configuration.Servers {
		text = fmt.Appendf(text, "%d %q %q\n", s.Suffrage, s.ID, s.Address)
	}
	return fmt.Sprintf("%x\n", sha256.Sum256(text))
}

// Create begins a snapshot, whose directory gets its name when it is whole: the
// checksum is there from the beginning.
func (s store) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration,
	membersIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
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

// checkSum compares a snapshot's metadata with its checksum. One that was made before
// there were any has none.
func checkSum(dir string, m *raft.SnapshotMeta) error {
	b, err := os.ReadFile(filepath.Join(dir, sumFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && string(b) != sumMeta(m) {
		err = fmt.Errorf("%s is damaged: its checksum in %s does not fit", filepath.Join(dir, "meta.json"), sumFile)
	}
	return err
}

const (
	// retained is how many snapshots a node keeps: the newest, and one
	// before it in case that one is damaged.
	retained = 2

	// keepAll leaves it to this package to remove snapshots. hashicorp/raft removes the
	// files of one by one, and a crash in between leaves a snapshot that looks damaged.
	keepAll = math.MaxInt

	// roomFrom is how much of a snapshot is written beside two others. Three copies of a
	// large state would need too much of the disk.
	roomFrom = 64 << 20
)

// remove removes a snapshot in one step, after which [tidy] does the rest if need be.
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

// removeUnbegun removes what hashicorp/raft leaves of a snapshot that the disk had no room
// to begin.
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

// reap removes the snapshots that newer ones have replaced. One whose metadata cannot be
// read replaces none.
func (s store) reap(keep int) error {
	good, err := s.FileSnapshotStore.List()
	if err != nil || len(good) == 0 {
		return err
	}
	kept := make(map[string]bool)
	for _, m := range good[:min(keep, len(good))] {
		kept[m.ID] = true
	}
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if _, index, ok := parseName(e.Name()); ok && e.IsDir() && !kept[e.Name()] && index <= good[0].Index {
			err = errors.Join(err, s.remove(e.Name()))
		}
	}
	return err
}

// makeRoom removes the older snapshots while another is written, if the newest is whole.
func (s store) makeRoom() error {
	all, err := s.List()
	if err != nil || len(all) < retained {
		return err
	}
	_, state, err := s.Open(all[0].ID) // which reads it to its end
	if err != nil {
		return nil //nolint:nilerr // the older ones are needed
	}
	return errors.Join(state.Close(), s.reap(1))
}

// tried logs that old snapshots are still there. The next snapshot tries it
// again, so the one that is being written does not fail by it.
func (s store) tried(err error) {
	if err != nil {
		s.log.Warn("old snapshots take room", "error", err)
	}
}

// noteShared notes when no snapshot shares files any longer.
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
