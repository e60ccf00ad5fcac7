package snapshots

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
)

// File is one snapshot in a data directory, in hashicorp/raft's layout. Raft's own store cannot
// read a snapshot without writing: it creates the directory and a test file.
type File struct {
	ID    string
	Index uint64 // from the directory's name, as in Open
	Term  uint64
	Size  int64
	Meta  raft.SnapshotMeta // valid if Err is nil
	Err   error             // why it cannot be read
	dir   string
	parts *parts // if it shares files with another
}

// Files are the snapshots of a directory, newest first.
type Files []File

// NewestGood returns the index of the newest readable snapshot, or 0.
func (files Files) NewestGood() uint64 {
	for _, f := range files {
		if f.Err == nil {
			return f.Index
		}
	}
	return 0
}

// Read reads and verifies all snapshots below base.
func Read(base string) (all Files, err error) {
	dir := filepath.Join(base, "snapshots")
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		term, index, ok := ParseName(e.Name())
		if !ok || !e.IsDir() {
			continue
		}
		f := File{ID: e.Name(), Index: index, Term: term, dir: filepath.Join(dir, e.Name())}
		f.Err = f.read()
		all = append(all, f)
	}
	slices.SortFunc(all, func(a, b File) int {
		return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index), cmp.Compare(b.ID, a.ID))
	})
	return all, nil
}

func (f *File) read() error {
	sum, err := f.readMeta()
	if err != nil {
		return fmt.Errorf("%s: %w", filepath.Join(f.dir, "meta.json"), err)
	}
	parts, err := readParts(f.dir)
	if err != nil {
		return err
	}
	if parts != nil {
		f.Size, f.Meta.Size, f.parts = parts.size, parts.size, parts
		state, err := openState(f.dir, parts)
		if err != nil {
			return err
		}
		return errors.Join(state.check(), state.Close())
	}
	r, err := os.Open(filepath.Join(f.dir, stateFile))
	if err != nil {
		return err
	}
	hash := crc64.New(crc64.MakeTable(crc64.ECMA))
	f.Size, err = io.Copy(hash, r)
	if err := errors.Join(err, r.Close()); err != nil {
		return err
	}
	switch {
	case f.Size != f.Meta.Size:
		return fmt.Errorf("%s has %d bytes, not %d", r.Name(), f.Size, f.Meta.Size)
	case !bytes.Equal(hash.Sum(nil), sum):
		return fmt.Errorf("%s is damaged: checksum mismatch", r.Name())
	}
	return nil
}

// State opens the state.
func (f *File) State() (io.ReadCloser, error) {
	if f.parts == nil {
		return os.Open(filepath.Join(f.dir, stateFile))
	}
	return openState(f.dir, f.parts)
}

// readMeta reads the metadata, and returns the state's checksum.
func (f *File) readMeta() ([]byte, error) {
	b, err := os.ReadFile(filepath.Join(f.dir, "meta.json"))
	if err != nil {
		return nil, err
	}
	var meta struct {
		raft.SnapshotMeta
		CRC []byte
	}
	if err := json.Unmarshal(b, &meta); err != nil {
		return nil, err
	}
	if meta.ID != f.ID || meta.Index != f.Index || meta.Term != f.Term {
		return nil, fmt.Errorf("it says that the snapshot is %s, of term %d and index %d", meta.ID, meta.Term, meta.Index)
	}
	if err := checkSum(f.dir, &meta.SnapshotMeta); err != nil {
		return nil, err
	}
	f.Meta = meta.SnapshotMeta
	return meta.CRC, nil
}
