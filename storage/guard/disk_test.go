package guard

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/internal/optional"
)

var errStopped = errors.New("the machine stopped")

// machine allows a number of writes, to the log store and to files, and then stops. The next write is
// lost, torn or completed, as configured, and all later ones are lost.
type machine struct {
	left    int // writes until the stop; negative for never
	stopped bool
	last    string // the outcome of the interrupted write: nothing, torn or all
}

// write returns how much of a write takes effect.
func (m *machine) write() (how string, err error) {
	switch {
	case m.stopped:
		return "nothing", errStopped
	case m.left == 0:
		m.stopped = true
		return m.last, errStopped
	}
	m.left--
	return "all", nil
}

// fakeDisk keeps what was synced.
type fakeDisk struct {
	*machine
	files  map[string][]byte
	synced []string // by SyncTree
}

func newFakeDisk() *fakeDisk {
	return &fakeDisk{machine: &machine{left: -1}, files: make(map[string][]byte)}
}

func (d *fakeDisk) ReadFile(path string) ([]byte, error) {
	b, ok := d.files[path]
	if !ok {
		return nil, fs.ErrNotExist
	}
	return bytes.Clone(b), nil
}

func (d *fakeDisk) Create(path string, content []byte) error {
	how, err := d.write()
	if how == "all" {
		d.files[path] = bytes.Clone(content)
	}
	return err
}

func (d *fakeDisk) removeAll(dir, prefix string) error {
	for _, path := range slices.Sorted(maps.Keys(d.files)) {
		if !strings.HasPrefix(path, filepath.Join(dir, prefix)) {
			continue
		}
		how, err := d.write()
		if how == "all" {
			delete(d.files, path)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *fakeDisk) OpenFile(path string) (File, error) { return &fakeFile{disk: d, path: path}, nil }

func (d *fakeDisk) SyncTree(dir string) error { d.synced = append(d.synced, dir); return nil }

type fakeFile struct {
	disk *fakeDisk
	path string
	// unsynced are the writes since the last sync.
	unsynced []fakeWrite
}

type fakeWrite struct {
	at int64
	b  []byte
}

func (f *fakeFile) WriteAt(b []byte, at int64) (int, error) {
	f.unsynced = append(f.unsynced, fakeWrite{at, bytes.Clone(b)})
	return len(b), nil
}

func (f *fakeFile) Sync() error {
	how, err := f.disk.write()
	for _, w := range f.unsynced {
		n := map[string]int{"nothing": 0, "torn": len(w.b) / 2, "all": len(w.b)}[how]
		copy(f.disk.files[f.path][w.at:], w.b[:n])
	}
	f.unsynced = nil
	return err
}

func (f *fakeFile) Close() error { return nil }

// diskStore is a store on a machine; closing it loses nothing.
type diskStore struct {
	logstore.Store
	*machine
}

func (s diskStore) do(f func() error) error {
	how, err := s.write()
	if how != "all" {
		return err
	}
	return errors.Join(f(), err)
}

func (s diskStore) StoreLog(l *raft.Log) error {
	return s.do(func() error { return s.Store.StoreLog(l) })
}

func (s diskStore) StoreLogs(l []*raft.Log) error {
	return s.do(func() error { return s.Store.StoreLogs(l) })
}

func (s diskStore) DeleteRange(low, high uint64) error {
	return s.do(func() error { return s.Store.DeleteRange(low, high) })
}

func (s diskStore) Set(k, v []byte) error { return s.do(func() error { return s.Store.Set(k, v) }) }

func (s diskStore) SetUint64(k []byte, v uint64) error {
	return s.do(func() error { return s.Store.SetUint64(k, v) })
}

func (diskStore) Close() error { return nil }

func (s diskStore) IsMonotonic() bool { return optional.IsMonotonic(s.Store) }

// restart returns the machine after a stop, or a copy of a running one.
func (d *fakeDisk) restart() *fakeDisk {
	return &fakeDisk{machine: &machine{left: -1}, files: maps.Clone(d.files)}
}
