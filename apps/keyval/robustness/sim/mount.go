package sim

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/guard"
)

// mount is one process's view of a disk. When the process is killed, the mount switches to
// a private copy.
type mount struct {
	disk      atomic.Pointer[disk]
	elections *elections
}

var (
	_ logstore.Store = (*mount)(nil)
	_ guard.Disk     = (*mount)(nil)
)

// monotonicMount is a mount of a store that rejects gaps. Raft checks only for the
// presence of the method.
type monotonicMount struct{ *mount }

// IsMonotonic implements raft.MonotonicLogStore.
func (monotonicMount) IsMonotonic() bool { return true }

// lock locks and returns the disk. The process may be killed while it waits for the lock.
func (m *mount) lock() *disk {
	for {
		d := m.disk.Load()
		if d.mu.Lock(); m.disk.Load() == d {
			return d
		}
		d.mu.Unlock()
	}
}

// leave switches the process to a copy of its disk. Later processes use the original.
func (m *mount) leave() {
	d := m.lock()
	defer d.mu.Unlock()
	m.disk.Store(d.copy())
}

// write makes a change and returns when it is synced. While a write of the log store is failing, so do
// those that follow it: their callers cannot know of the failure yet.
func (m *mount) write(file string, do func(*disk) (uint64, error)) error {
	d := m.lock()
	before := d.changes
	number, err := do(d)
	if err == nil && file == logFile && (d.failing > 0 || d.fails.CompareAndSwap(true, false)) {
		err = d.fail(before)
		d.failing++
		defer func() {
			d.mu.Lock()
			defer d.mu.Unlock()
			d.failing--
		}()
	}
	d.mu.Unlock()
	if err != nil && !errors.Is(err, errSync) {
		return err
	}
	if d.awaitSync(); err != nil { // a sync that fails takes as long as another
		return err
	}
	if m.disk.Load() == d { // otherwise the process was killed in the meantime
		d.sync(file, number)
	}
	return nil
}

// StoreLog implements raft.LogStore.
func (m *mount) StoreLog(l *raft.Log) error { return m.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (m *mount) StoreLogs(logs []*raft.Log) error {
	if logs[0].Type == raft.LogNoop {
		m.elections.write(logs[0].Term)
	}
	return m.write(logFile, func(d *disk) (number uint64, err error) {
		for _, l := range logs {
			if d.monotonic && d.last > 0 && l.Index != d.last+1 {
				return number, fmt.Errorf("entry %d does not follow %d", l.Index, d.last)
			}
			c := *l
			c.Data, c.Extensions = bytes.Clone(l.Data), bytes.Clone(l.Extensions)
			number = d.note(logFile, d.put(c))
		}
		return number, nil
	})
}

// DeleteRange implements raft.LogStore.
func (m *mount) DeleteRange(low, high uint64) error {
	return m.write(logFile, func(d *disk) (uint64, error) { return d.note(logFile, d.remove(low, high)), nil })
}

func (m *mount) locked(do func(*disk)) {
	d := m.lock()
	defer d.mu.Unlock()
	do(d)
}

// FirstIndex implements raft.LogStore.
func (m *mount) FirstIndex() (index uint64, err error) {
	m.locked(func(d *disk) { index = d.first })
	return index, nil
}

// LastIndex implements raft.LogStore.
func (m *mount) LastIndex() (index uint64, err error) {
	m.locked(func(d *disk) { index = d.last })
	return index, nil
}

// GetLog implements raft.LogStore.
func (m *mount) GetLog(index uint64, l *raft.Log) error {
	found := false
	m.locked(func(d *disk) {
		var kept raft.Log
		if kept, found = d.log[index]; found {
			*l = kept
			l.Data, l.Extensions = bytes.Clone(kept.Data), bytes.Clone(kept.Extensions)
		}
	})
	if !found {
		return raft.ErrLogNotFound
	}
	return nil
}

// Set implements raft.StableStore.
func (m *mount) Set(key, value []byte) error {
	value = append([]byte{}, value...)
	return m.write(logFile, func(d *disk) (uint64, error) {
		k := string(key)
		old, had := d.values[k]
		d.values[k] = value
		return d.note(logFile, func() {
			delete(d.values, k)
			if had {
				d.values[k] = old
			}
		}), nil
	})
}

var errNotFound = errors.New("not found") // raft compares the text

// Get implements raft.StableStore.
func (m *mount) Get(key []byte) (value []byte, err error) {
	err = errNotFound
	m.locked(func(d *disk) {
		if v, ok := d.values[string(key)]; ok {
			value, err = append([]byte{}, v...), nil
		}
	})
	return value, err
}

// SetUint64 implements raft.StableStore.
func (m *mount) SetUint64(key []byte, value uint64) error {
	return m.Set(append([]byte("n:"), key...), fmt.Append(nil, value))
}

// GetUint64 implements raft.StableStore.
func (m *mount) GetUint64(key []byte) (value uint64, err error) {
	b, err := m.Get(append([]byte("n:"), key...))
	if err != nil {
		return 0, err
	}
	_, err = fmt.Sscan(string(b), &value)
	return value, err
}

// Close implements io.Closer.
func (m *mount) Close() error { return nil }

// ReadFile implements guard.Disk.
func (m *mount) ReadFile(string) (content []byte, err error) {
	err = fs.ErrNotExist
	m.locked(func(d *disk) {
		if b, ok := d.files[guard.FileName]; ok {
			content, err = bytes.Clone(b), nil
		}
	})
	return content, err
}

// Create implements guard.Disk.
func (m *mount) Create(_ string, content []byte) error {
	m.locked(func(d *disk) { d.files[guard.FileName] = bytes.Clone(content) })
	return nil
}

// OpenFile implements guard.Disk.
func (m *mount) OpenFile(string) (guard.File, error) { return &markFile{mount: m}, nil }

// SyncTree implements guard.Disk.
func (m *mount) SyncTree(string) error {
	d := m.disk.Load()
	d.awaitSync()
	if m.disk.Load() != d {
		return nil // as above
	}
	for _, file := range []string{logFile, guard.FileName} {
		d.sync(file, ^uint64(0))
	}
	return nil
}

// markFile is the guard's own file.
type markFile struct {
	mount *mount
	at    int64
	b     []byte
}

// WriteAt implements guard.File. The data reaches the file at the next sync.
func (f *markFile) WriteAt(b []byte, at int64) (int, error) {
	f.b, f.at = bytes.Clone(b), at
	return len(b), nil
}

// Sync implements guard.File.
func (f *markFile) Sync() error {
	return f.mount.write(guard.FileName, func(d *disk) (uint64, error) {
		content := d.files[guard.FileName]
		old := bytes.Clone(content[f.at:][:len(f.b)])
		copy(content[f.at:], f.b)
		at := f.at
		return d.note(guard.FileName, func() { copy(content[at:], old) }), nil
	})
}

// Close implements guard.File.
func (f *markFile) Close() error { return nil }

// crashStore is the store that Raft uses. Raft panics on some store errors, which would
// end a real process. Here the process is killed instead, and its remaining goroutines
// continue as if the call had succeeded.
type crashStore struct {
	logstore.Store
	process *process
}

func (s crashStore) Set(key, value []byte) error { return s.orEnd(s.Store.Set(key, value)) }

// SetUint64 implements raft.StableStore. It may wait for the processor before it writes.
// It also checks that the term never decreases: such a node could acknowledge entries from
// a leader that it voted against.
func (s crashStore) SetUint64(key []byte, value uint64) error {
	m := s.process.machine
	isTerm := string(key) == "CurrentTerm" // as hashicorp/raft calls it
	if isTerm {
		m.sim.elections.save(m, value)
		time.Sleep(time.Duration(m.termDelay.Swap(0)))
	}
	m.yield()
	if saved, err := s.GetUint64(key); isTerm && err == nil && saved > value {
		m.sim.reportDown(m, fmt.Errorf("it regressed from term %d to %d", saved, value))
	}
	return s.orEnd(s.Store.SetUint64(key, value))
}

func (s crashStore) orEnd(err error) error {
	if err != nil {
		s.process.end()
	}
	return nil
}

func (s crashStore) GetLog(index uint64, l *raft.Log) error {
	err := s.Store.GetLog(index, l)
	if err == nil {
		return nil
	}
	if errors.Is(err, raft.ErrLogNotFound) {
		if !s.process.needs(index) {
			return err
		}
		s.process.machine.sim.reportDown(s.process.machine, fmt.Errorf("entry %d is committed, and neither applied nor in the log", index))
	}
	s.process.end()
	if s.Store.GetLog(index, l) != nil { // a stalled store stays closed
		*l = raft.Log{Index: index, Term: 1, Type: raft.LogNoop} // term 0 would mark a placeholder
	}
	return nil
}

// needs reports whether an entry is committed but not yet applied. Raft panics if such an
// entry is missing.
func (p *process) needs(index uint64) bool {
	select {
	case <-p.started:
	default:
		return false // the commit index is not known yet
	}
	if p.node == nil {
		return false
	}
	s := p.node.Status()
	return s.AppliedIndex < index && index <= s.CommitIndex
}

type monotonicCrashStore struct{ crashStore }

// IsMonotonic implements raft.MonotonicLogStore.
func (monotonicCrashStore) IsMonotonic() bool { return true }
