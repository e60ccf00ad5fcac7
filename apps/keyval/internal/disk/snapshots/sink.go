package snapshots

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
)

// partial is the suffix of a snapshot's directory until the snapshot is complete.
const partial = PartialSuffix

// sink is a snapshot that is being written to dir. When the disk is full, hashicorp/raft leaves the
// partial snapshot, or removes it but keeps the file open (Cancel and Close in its
// file_snapshot.go), so the disk would stay full.
type sink struct {
	raft.SnapshotSink
	*sharing
	store store
	dir   string
	state files.SyncingWriter
	ended bool
}

func newSink(begun raft.SnapshotSink, store store, dir string) (*sink, error) {
	state, err := os.OpenFile(filepath.Join(dir, stateFile), os.O_WRONLY, 0)
	s := &sink{SnapshotSink: begun, sharing: &sharing{}, store: store, dir: dir, state: files.SyncingWriter{File: state}}
	if err != nil {
		return nil, errors.Join(err, s.Cancel())
	}
	s.sharing = store.shareWithNewest()
	return s, nil
}

// Close implements [raft.SnapshotSink]. Raft calls it again after the state machine has.
func (s *sink) Close() error {
	if s.ended {
		return s.SnapshotSink.Close()
	}
	if err := s.finish(); err != nil {
		return errors.Join(err, s.Cancel())
	}
	s.ended = true
	_ = s.release() // it was only read
	s.store.unsynced.Store(s.ID(), nil)
	if err := s.SnapshotSink.Close(); err != nil {
		// The directory may already have its final name, under which a kill must not leave half of it.
		final := strings.TrimSuffix(s.dir, partial)
		_ = os.Rename(final, s.dir)
		return errors.Join(err, s.remove(), os.RemoveAll(final))
	}
	s.store.unsynced.Delete(s.ID())
	s.store.written.Store(&blockIndex{s.ID(), s.parts, s.blocks})
	_ = s.state.File.Close() // nothing was written to it
	s.store.logCleanupError(s.store.reap(retained))
	s.store.logCleanupError(s.store.noteShared())
	return nil
}

// Cancel implements [raft.SnapshotSink]. It ignores errors from the abandoned snapshot.
func (s *sink) Cancel() error {
	s.ended = true
	_ = s.release() // it was only read
	_ = s.SnapshotSink.Cancel()
	return s.remove()
}

// remove frees the space even if the file is still open elsewhere. It is idempotent.
func (s *sink) remove() error {
	if s.state.File != nil {
		_ = s.state.File.Truncate(0) // it may be closed
		_ = s.state.File.Close()
	}
	return os.RemoveAll(s.dir)
}

// tidy removes partial snapshots that a killed node left below dir, and makes the rest private.
// hashicorp/raft relies on the permissions of the parent directory.
func tidy(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if _, _, ok := ParseName(strings.TrimSuffix(e.Name(), partial)); ok && strings.HasSuffix(e.Name(), partial) {
			if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
				return fmt.Errorf("remove a partial snapshot: %w", err)
			}
		}
	}
	return makePrivate(dir)
}

// makePrivate denies other users access to dir and everything below it.
func makePrivate(dir string) error {
	dir, err := filepath.EvalSymlinks(dir) // WalkDir does not follow links
	if err != nil {
		return err
	}
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil && e != nil && e.Name() == "lost+found" {
			return fs.SkipDir // belongs to the file system
		}
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err != nil || info.Mode().Perm()&0o077 == 0 || !e.IsDir() && !e.Type().IsRegular() {
			return err
		}
		if err := os.Chmod(path, info.Mode().Perm()&^0o077); !errors.Is(err, fs.ErrPermission) {
			return err
		}
		return nil // a volume's owner must protect it
	})
}

const (
	// shareFrom is the minimum size at which a snapshot may share files with the previous one.
	// Releases without shared files then refuse the data directory.
	shareFrom = 64 << 20

	// maxFiles limits the number of files in a snapshot.
	maxFiles = 16

	// A file is shared only if at least four fifths of it are needed, so a snapshot's files are at
	// most a quarter larger than its state.
	neededOf, needed = 5, 4
)

// pieceKey looks up a candidate piece, whose bytes are then compared.
type pieceKey struct {
	hash uint64
	size uint32
}

// sharing is the state of writing a snapshot that shares pieces with the previous one. In its
// pieces, file 0 is its own, and the previous snapshot's files are numbered from 1.
type sharing struct {
	parts
	own    int64  // bytes in its own file
	baseID string // the previous snapshot
	base   *state // nil if there is none to share with
	known  map[pieceKey]piece

	blocks, baseBlocks map[digest]int // see blockIndex
}

// shareWithNewest prepares to reuse the blocks of the newest snapshot, if its parts are known.
func (s store) shareWithNewest() *sharing {
	sh := &sharing{blocks: map[digest]int{}}
	all, err := s.List()
	if err != nil || len(all) == 0 {
		return sh
	}
	index := s.indexOf(all[0].ID)
	if index == nil {
		return sh
	}
	p := &index.parts
	if sh.base, err = openState(filepath.Join(s.dir, index.id), p); err != nil {
		return sh
	}
	sh.baseBlocks = index.blocks
	if s.note == nil || p.size < s.shareFrom {
		return sh // write the whole state again
	}
	sh.baseID, sh.known = all[0].ID, make(map[pieceKey]piece, len(p.pieces))
	for _, at := range p.pieces {
		sh.known[pieceKey{at.hash, at.size}] = at
	}
	return sh
}

// indexOf returns the index of a snapshot, or nil. One from the disk has only the parts.
func (s store) indexOf(id string) *blockIndex {
	if index := s.written.Load(); index != nil && index.id == id {
		return index
	}
	p, err := readParts(filepath.Join(s.dir, id))
	if err == nil && p == nil {
		p, err = readList(filepath.Join(s.dir, id, indexFile))
	}
	if err != nil || p == nil {
		return nil
	}
	return &blockIndex{id: id, parts: *p}
}

// has reports whether the previous snapshot contains b, and records where. It compares the bytes on
// disk, so that a damaged file is not reused.
func (sh *sharing) has(b []byte, hash uint64) bool {
	at, ok := sh.known[pieceKey{hash, uint32(len(b))}]
	if !ok {
		return false
	}
	if there, err := sh.base.read(at); err != nil || !bytes.Equal(there, b) {
		return false
	}
	at.file++
	sh.pieces = append(sh.pieces, at)
	return true
}

// Write implements [raft.SnapshotSink]. It writes p, or records where p is already stored. The
// state machine writes one block at a time, and unchanged blocks are identical. A snapshot from the
// network is split arbitrarily, so it is written in full.
func (s *sink) Write(p []byte) (written int, err error) {
	for piece := range slices.Chunk(p, maxPieceSize) {
		n, err := s.writePiece(piece)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

func (s *sink) writePiece(p []byte) (int, error) {
	hash := xxhash.Sum64(p)
	s.size += int64(len(p))
	if s.has(p, hash) {
		return len(p), nil
	}
	s.pieces = append(s.pieces, piece{0, s.own, uint32(len(p)), hash})
	return s.writeOwn(p)
}

func (s *sink) writeOwn(p []byte) (int, error) {
	before := s.own
	s.own += int64(len(p))
	if before < s.store.roomFrom && s.own >= s.store.roomFrom {
		s.store.logCleanupError(s.store.makeRoom())
	}
	n, err := s.SnapshotSink.Write(p)
	if err != nil {
		return n, err
	}
	return n, s.state.Wrote(n)
}

// finish links the files that the snapshot shares, and writes the list of its parts.
func (s *sink) finish() error {
	s.files = []string{stateFile}
	if s.base != nil {
		if err := s.linkFiles(); err != nil {
			return err
		}
	}
	var err error
	switch {
	case s.scattered():
		err = writeSynced(filepath.Join(s.dir, listFile), s.encode())
	case s.size >= s.store.shareFrom:
		err = writeSynced(filepath.Join(s.dir, indexFile), s.encode())
	}
	if err == nil {
		err = files.SyncDir(s.dir) // hashicorp/raft syncs only its parent
	}
	if err != nil || !s.scattered() {
		return err
	}
	return s.store.note(true)
}

// linkFiles links the previous snapshot's files that are mostly still needed, and copies the needed
// pieces from the others.
func (s *sink) linkFiles() error {
	used := make([]int64, len(s.base.files))
	for _, at := range s.pieces {
		if at.file > 0 {
			used[at.file-1] += int64(at.size)
		}
	}
	largest := make([]int, len(used))
	for i := range largest {
		largest[i] = i
	}
	slices.SortStableFunc(largest, func(a, b int) int { return cmp.Compare(used[b], used[a]) })
	number := make([]uint8, len(used)) // each file's number in this snapshot; 0 means copy
	for _, i := range largest {
		if used[i] == 0 || s.size < s.store.shareFrom || len(s.files) == maxFiles {
			break
		}
		info, err := s.base.open[i].Stat()
		if err != nil || used[i]*neededOf < info.Size()*needed {
			continue
		}
		name := linkName(s.baseID, s.base.files[i])
		if writtenBefore(name, s.store.fence.Load()) {
			continue // its unused blocks may hold purged versions
		}
		if os.Link(s.base.open[i].Name(), filepath.Join(s.dir, name)) != nil {
			continue // not every file system has hard links
		}
		number[i] = uint8(len(s.files))
		s.files = append(s.files, name)
	}
	return s.copyPieces(number)
}

// copyPieces copies the pieces whose files were not linked.
func (s *sink) copyPieces(number []uint8) error {
	for i, at := range s.pieces {
		if at.file == 0 {
			continue
		}
		at.file--
		if s.pieces[i].file = number[at.file]; number[at.file] > 0 {
			continue
		}
		b, err := s.base.read(at)
		if err != nil {
			return err
		}
		s.pieces[i].offset = s.own
		if _, err := s.writeOwn(b); err != nil {
			return err
		}
	}
	return nil
}

// release closes the previous snapshot.
func (sh *sharing) release() error {
	if sh.base == nil {
		return nil
	}
	base := sh.base
	sh.base = nil
	return base.Close()
}

// writeSynced creates a file with the contents b, and syncs it.
func writeSynced(name string, b []byte) error {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Sync(), f.Close())
}
