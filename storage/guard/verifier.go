package guard

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// raft-wal's verifier must see each entry as Raft wrote it. It hashes Extensions and
// compares the result with other nodes, which may have no guard. And on the leader it
// writes that hash into a checkpoint's Extensions, which must be empty. So around a
// verifier the guard passes entries on unchanged, and keeps their checksums in a file.

// explainVerifier adds a remedy to the error of a verifier that hasVerifier did not find.
func explainVerifier(err error) error {
	if err == nil || !strings.Contains(err.Error(), "failed updating verifier state") {
		return err
	}
	return fmt.Errorf("%w: the guard did not find raft-wal's verifier in this store: wrap the verifier around the guard instead", err)
}

// The sum file is a ring with the checksums of the newest entries. A slot has an index
// (8 bytes), that entry's checksum (4), and a CRC-32C of both (4).
const (
	sumFileName = "guard.sums"
	sumSlots    = 1 << 18
	sumSlotSize = 8 + 4 + 4
)

// sumFile holds checksums apart from their entries. A slot is written after its entry is
// durable, and durably cleared before that entry is replaced. So a crash can lose a
// checksum but cannot leave a wrong one.
type sumFile struct {
	file File   // nil if the store is read-only
	top  uint64 // highest index that a slot may hold; guarded by the log's mutex

	syncing diskMutex // of two concurrent syncs, only one might see a failure
	broken  error     // guarded by syncing

	mu    sync.RWMutex
	slots []byte // the content of the file
}

func newSumFile(slots []byte) *sumFile {
	f := &sumFile{syncing: newDiskMutex(), slots: slots}
	for slot := range uint64(sumSlots) {
		if index := binary.BigEndian.Uint64(slots[sumAt(slot):]); index > f.top {
			if _, ok := f.get(index); ok {
				f.top = index
			}
		}
	}
	return f
}

// detachedSum leaves out AppendedAt, which a store may round or drop.
func detachedSum(l *raft.Log) uint32 {
	e := *l
	e.AppendedAt = time.Time{}
	return entrySum(&e, plainTrailer, 0)
}

func sumAt(index uint64) int { return int(index%sumSlots) * sumSlotSize }

func (o *opening) sumPath() string { return filepath.Join(o.dir, sumFileName) }

// detach moves a log to detached checksums. Its existing entries get none.
func (o *opening) detach(l *checkedLog, state guardState) (err error) {
	if err := o.removeChecksums(l, state); err != nil {
		return err
	}
	l.detached, err = o.createSums()
	return err
}

func (o *opening) createSums() (*sumFile, error) {
	slots := make([]byte, sumSlots*sumSlotSize)
	if !o.readOnly && o.Mode != Off {
		if err := o.Disk.Create(o.sumPath(), slots); err != nil {
			return nil, fmt.Errorf("create %s: %w", o.sumPath(), err)
		}
	}
	return newSumFile(slots), nil
}

// loadSums reads the sum file. Losing it loses no data, so it is then replaced.
func (o *opening) loadSums() (*sumFile, error) {
	slots, err := o.Disk.ReadFile(o.sumPath())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if len(slots) != sumSlots*sumSlotSize {
		o.logger.Warn("the checksums of the existing log entries are lost", "file", o.sumPath())
		return o.createSums()
	}
	return newSumFile(slots), nil
}

// get returns the checksum of the entry at index, if there is one.
func (f *sumFile) get(index uint64) (sum uint32, ok bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	slot := f.slots[sumAt(index):][:sumSlotSize]
	ok = binary.BigEndian.Uint64(slot) == index && crc32.Checksum(slot[:12], castagnoli) == binary.BigEndian.Uint32(slot[12:])
	return binary.BigEndian.Uint32(slot[8:]), ok
}

// append passes logs to store, and then records their checksums.
func (f *sumFile) append(logs []*raft.Log, store func([]*raft.Log) error) error {
	replaces := false
	top := f.top
	for _, e := range logs {
		replaces = replaces || e.Index <= f.top
		top = max(top, e.Index)
	}
	f.top = top
	if replaces {
		if err := f.write(logs, func(slot []byte, _ *raft.Log) { clear(slot) }); err != nil {
			return err
		}
		if err := f.sync(); err != nil {
			return err
		}
	}
	if err := store(logs); err != nil {
		return err
	}
	return f.write(logs, func(slot []byte, e *raft.Log) {
		binary.BigEndian.PutUint64(slot, e.Index)
		binary.BigEndian.PutUint32(slot[8:], detachedSum(e))
		binary.BigEndian.PutUint32(slot[12:], crc32.Checksum(slot[:12], castagnoli))
	})
}

// write fills the slots of logs, with one write for each run of adjacent slots.
func (f *sumFile) write(logs []*raft.Log, fill func(slot []byte, e *raft.Log)) error {
	buf := make([]byte, len(logs)*sumSlotSize)
	start := 0
	for i, e := range logs {
		fill(buf[i*sumSlotSize:][:sumSlotSize], e)
		if i+1 < len(logs) && sumAt(logs[i+1].Index) == sumAt(e.Index)+sumSlotSize {
			continue
		}
		run, at := buf[start*sumSlotSize:(i+1)*sumSlotSize], sumAt(logs[start].Index)
		f.mu.Lock()
		copy(f.slots[at:], run)
		f.mu.Unlock()
		if _, err := f.file.WriteAt(run, int64(at)); err != nil {
			return fmt.Errorf("write %s: %w", sumFileName, err)
		}
		start = i + 1
	}
	return nil
}

// rewrite makes all slots durable. After a failed sync, the disk may hold one that reads as cleared.
func (f *sumFile) rewrite() error {
	if _, err := f.file.WriteAt(f.slots, 0); err != nil {
		return fmt.Errorf("write %s: %w", sumFileName, err)
	}
	return f.sync()
}

func (f *sumFile) sync() error {
	f.syncing.Lock()
	defer f.syncing.Unlock()
	if f.broken == nil {
		if err := f.file.Sync(); err != nil {
			f.broken = fmt.Errorf("sync %s: %w", sumFileName, err)
		}
	}
	return f.broken
}

// readDetached reads an entry and verifies it, if the sum file has its checksum.
func (l *checkedLog) readDetached(index uint64, log *raft.Log) error {
	for {
		want, known := l.detached.get(index)
		if err := l.Store.GetLog(index, log); err != nil || !known {
			return err
		}
		got := detachedSum(log)
		if got == want {
			return nil
		}
		*log = raft.Log{}
		if now, ok := l.detached.get(index); ok && now == want { // the entry was not replaced meanwhile
			return &damageError{index, l.dir, fmt.Errorf("its checksum is %08x, but %08x was stored", got, want)}
		}
	}
}
