package fsm

import (
	"io"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

// Snapshot is the state as it was when [State.Snapshot] was called. It costs
// next to nothing until keys change; then it keeps the versions that it sees.
// It must be released.
type Snapshot struct {
	state   *State
	pin     *pin
	cluster *cluster
	version uint32
	others  others
	summary func() Summary
	done    atomic.Bool
}

// Snapshot pins the state as it is now.
func (s *State) Snapshot() *Snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.pin()
	return &Snapshot{state: s, pin: p, cluster: s.cluster, version: s.version, others: s.copyOthers(), summary: sync.OnceValue(s.summaryLater(p))}
}

// Summary returns the pinned state's figures.
func (sn *Snapshot) Summary() Summary { return sn.summary() }

// Release gives up the pin, and drops what only this snapshot kept. Further
// calls do nothing. It must not be called while WriteTo runs.
func (sn *Snapshot) Release() {
	if !sn.done.Swap(true) {
		sn.state.unpin(sn.pin)
	}
}

// WriteTo writes the pinned state, which [Restore] reads. Meanwhile entries may
// be applied, other snapshots written, and this one written once more.
func (sn *Snapshot) WriteTo(w io.Writer) (int64, error) {
	if sn.done.Load() {
		return 0, ErrReleased
	}
	b, err := newBlockWriter(w)
	if err != nil {
		return 0, err
	}
	err = sn.write(b)
	return b.n, err
}

func (sn *Snapshot) write(b *blockWriter) error {
	if err := b.start(sn.version); err != nil {
		return err
	}
	summary := sn.summary()
	if err := b.message(blockTop, sn.header(summary)); err != nil {
		return err
	}
	keys := recordWriter{b: b, kind: blockKeys}
	for c := (cursor{snapshot: sn}); c.next(); {
		for _, rec := range c.records {
			if err := keys.write(rec); err != nil {
				return err
			}
		}
	}
	if err := keys.flush(); err != nil {
		return err
	}
	changes := recordWriter{b: b, kind: blockSteps, raw: keys.raw}
	log := &sn.pin.history
	for n := log.floor; n < log.next; n++ {
		var err error
		if rec := log.change(n).rec; rec != "" {
			err = changes.write(rec)
		} else {
			err = sn.writeBulk(&changes, log.bulk(n))
		}
		if err != nil {
			return err
		}
	}
	if err := changes.flush(); err != nil {
		return err
	}
	if err := (&othersWriter{b: b}).write(&sn.others); err != nil {
		return err
	}
	for _, p := range sn.others.staged.parts {
		if err := b.message(blockStaged, &snapshotpb.Staged{Id: sn.others.staged.id, Part: p.data}); err != nil {
			return err
		}
	}
	return b.message(blockTrailer, &snapshotpb.Trailer{Keys: summary.Keys, Checksum: summary.Checksum})
}

// writeBulk writes the deletions of a bulk, each as a change.
func (sn *Snapshot) writeBulk(w *recordWriter, b *bulk) error {
	var deleted []record
	for from, more := "", true; more; more = from != "" {
		sn.state.mu.RLock()
		slots, next := b.trees.take(from, scanChunk)
		deleted, from = deleted[:0], next
		for _, at := range slots {
			deleted = append(deleted, newTombstone(sn.state.space.entries.key(at), b.revision))
		}
		sn.state.mu.RUnlock()
		for _, rec := range deleted {
			if err := w.write(rec); err != nil {
				return err
			}
		}
	}
	return nil
}

func (sn *Snapshot) header(summary Summary) *snapshotpb.Header {
	return &snapshotpb.Header{
		Index:               summary.Index,
		Term:                summary.Term,
		Revision:            summary.Revision,
		OldestRevision:      sn.pin.history.oldest,
		ClusterId:           sn.cluster.id,
		MinVersion:          sn.cluster.minVersion,
		Members:             sn.cluster.members,
		RemovedIncarnations: sn.cluster.removed,
		Settings:            sn.cluster.settings,
		ExplicitSettings:    sn.cluster.explicit,
		LastId:              sn.others.lastID,
		Answered:            sn.others.answered,
		Enforced:            sn.others.access.Enforced(),
		Restored:            sn.others.restored,
		AccessChanges:       sn.others.access.Changes(),
		Encryption:          sn.cluster.encryption.Step,
		EncryptionGoal:      sn.cluster.encryption.Goal,
		EncryptionChanges:   sn.cluster.encryption.Changes,
		EncryptionAuthority: sn.cluster.encryption.Authority,
		LosslessCompaction:  sn.pin.history.lossless,
	}
}

// recordWriter gathers records into blocks.
type recordWriter struct {
	b    *blockWriter
	kind byte
	raw  []byte
}

func (w *recordWriter) write(rec record) error {
	if w.raw = appendKey(w.raw, rec); len(w.raw) < blockTarget && !w.ends(rec) {
		return nil
	}
	return w.flush()
}

// ends says whether a block may end behind a record. That goes by the record alone, so
// the same records come in the same blocks, whatever changed before them.
func (w *recordWriter) ends(rec record) bool {
	if len(w.raw) < blockLeast {
		return false
	}
	hash := xxhash.Sum64String(rec.key())
	if w.kind == blockSteps {
		hash = (hash ^ rec.mod()) * 0x9e3779b97f4a7c15
	}
	return hash>>32 < uint64(len(rec))*(1<<32/blockMean)
}

func (w *recordWriter) flush() error {
	if len(w.raw) == 0 {
		return nil
	}
	err := w.b.payload(w.kind, w.raw)
	w.raw = w.raw[:0]
	return err
}

// scanChunk bounds how many entries are looked at under one hold of the lock.
const scanChunk = 256

// cursor lists the records that a snapshot starts from in key order, a chunk at a
// time.
type cursor struct {
	snapshot *Snapshot
	records  []record
	from     string // every key below this one was listed
	end      bool
}

// next collects the next records, of which there may be none, and is false
// behind the last.
func (c *cursor) next() bool {
	if c.end {
		return false
	}
	s := c.snapshot.state
	c.records = c.records[:0]
	s.mu.RLock()
	defer s.mu.RUnlock()
	found, next := s.listedBefore(c.snapshot.pin.history.floor).take(c.from, scanChunk)
	for _, at := range found {
		if rec, live := s.pinned(c.snapshot.pin, at); live {
			c.records = append(c.records, rec)
		}
	}
	c.from, c.end = next, next == ""
	return true
}
