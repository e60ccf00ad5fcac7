package fsm

import (
	"errors"
	"fmt"
	"io"
	"math"
	"runtime"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

// Restore builds a state from a snapshot. r must end where the snapshot does. The error wraps
// [ErrSnapshot], [ErrSnapshotVersion] or r's error. A large snapshot is decoded in parallel.
func Restore(r io.Reader) (*State, error) {
	return restoreAhead(r, bulkKeys, min(2*runtime.GOMAXPROCS(0), maxBatches))
}

// restore is Restore without goroutines, for use while an entry is applied.
func restore(r io.Reader, bulkFrom int) (*State, error) { return restoreAhead(r, bulkFrom, 1) }

// restoreAhead restores a snapshot, and decodes up to the given number of batches at once.
func restoreAhead(r io.Reader, bulkFrom, batches int) (*State, error) {
	b := &blockReader{r: r}
	defer b.close()
	version, err := b.magic()
	if err != nil {
		return nil, err
	}
	kind, raw, err := b.block()
	if err != nil {
		return nil, err
	}
	if kind != blockSnapshotHeader {
		return nil, b.damaged("it is of kind %q, not the header", kind)
	}
	s := &restorer{State: New(), notes: map[note]*note{}}
	s.version, s.bulkFrom = version, bulkFrom
	if err := s.header(raw); err != nil {
		return nil, b.damaged("%w", err)
	}
	l := &loader{b: b, table: s.space.table, batches: make([]batch, batches)}
	defer l.close()
	if err := s.load(l); err != nil {
		return nil, err
	}
	if err := b.end(); err != nil {
		return nil, err
	}
	return s.State, nil
}

// load adds the blocks up to the trailer.
func (s *restorer) load(l *loader) error {
	for {
		batch := l.next()
		for i := range batch.blocks {
			block := &batch.blocks[i]
			if err := s.block(block); err != nil {
				return block.damaged("%w", err)
			}
			if block.kind() == blockTrailer {
				return nil
			}
		}
		if batch.err != nil {
			return batch.err
		}
	}
}

func (s *restorer) block(b *loadedBlock) error {
	switch b.kind() {
	case blockKeys:
		for _, k := range b.keys {
			if err := s.key(k); err != nil {
				return err
			}
		}
		return b.invalid
	case blockChangeLog:
		return eachKey(b.raw, s.change)
	case blockOthers:
		return s.others(b.raw)
	case blockJournal:
		return s.journalBlock(b.raw)
	case blockStaged:
		return s.part(b.raw)
	case blockTrailer:
		return s.trailer(b.raw)
	}
	return fmt.Errorf("its kind %q is unknown", b.kind())
}

// restorer builds a state from a snapshot's blocks. State.revision is the revision reached so far.
type restorer struct {
	*State
	revision uint64 // the revision that the blocks must end at
	last     string // last key added
	rules    access.Records
	deleted  []slot // pending deletions of the current revision, in key order
	notes    map[note]*note
}

func (s *restorer) header(raw []byte) error {
	var h snapshotpb.Header
	if err := unmarshalKnown(raw, &h); err != nil {
		return err
	}
	s.index, s.term, s.revision, s.lastID = h.GetIndex(), h.GetTerm(), h.GetRevision(), h.GetLastId()
	s.dedup.answered, s.restored = h.GetAnswered(), h.GetRestored()
	s.rules.Enforced, s.rules.Changes = h.GetEnforced(), h.GetAccessChanges()
	s.State.revision, s.history.oldest, s.history.lossless = h.GetOldestRevision(), h.GetOldestRevision(), h.GetLosslessCompaction()
	if s.since(version7) {
		s.hold = hold{h.GetHistoryHeld(), h.GetHoldRenewed(), h.GetHoldMaxBytes()}
	}
	if s.since(version8) {
		s.clock.now, s.purged = h.GetTimeMs(), h.GetPurged()
	}
	c, err := newCluster().withSettings(h.GetSettings())
	if err != nil {
		return err
	}
	c.id, c.minVersion, c.removed = h.GetClusterId(), h.GetMinVersion(), h.GetRemovedIncarnations()
	c.explicit = h.GetExplicitSettings()
	c.encryption = Encryption{h.GetEncryption(), h.GetEncryptionGoal(), h.GetEncryptionAuthority(), h.GetEncryptionChanges()}
	for i, m := range h.GetMembers() {
		if m.GetId() == "" || i > 0 && m.GetId() <= c.members[i-1].GetId() {
			return errors.New("its members are out of order")
		}
		c.members = append(c.members, m)
	}
	if c.minVersion == 0 || len(c.removed) > maxRemoved || h.GetOldestRevision() > h.GetRevision() {
		return errors.New("its settings are invalid")
	}
	s.setCluster(c.hashed())
	return nil
}

// key adds a key as it was at the oldest revision. Keys ascend.
func (s *restorer) key(k loadedKey) error {
	key, f := k.rec.key(), k.rec.fields()
	switch {
	case key <= s.last || s.changed():
		return fmt.Errorf("key %q is out of order", key)
	case len(key) > maxKey || len(f.value) > maxValue:
		return ErrTooLarge
	case f.create == 0 || f.create > f.mod || f.mod > s.history.oldest || f.version == 0:
		return fmt.Errorf("key %q has impossible revisions", key)
	}
	s.countLive(k.rec, k.sum)
	s.addToIndex(s.space.insert(k.hash, k.rec), f.lease)
	s.last = key
	return nil
}

// change replays a change, and checks that it has the same effect.
func (s *restorer) change(k keyMessage) error {
	if len(k.key) == 0 || len(k.key) > maxKey || len(k.value) > maxValue {
		return ErrTooLarge
	}
	goesOn := k.mod == s.State.revision && s.changed()
	if !goesOn && k.mod != s.State.revision+1 || k.mod > s.revision {
		return fmt.Errorf("the change of key %q is out of order", k.key)
	}
	isDeletion := k.fields == fields{mod: k.mod}
	if n := len(s.deleted); n > 0 && (!isDeletion || k.mod != s.State.revision || string(k.key) <= s.space.entries.key(s.deleted[n-1])) {
		s.flushDeletions()
	}
	s.State.revision = k.mod
	if k.version > 0 {
		s.put(k.key, k.fields, k.mod)
		rec, _ := s.newest(k.key)
		if f := rec.fields(); f.create == k.create && f.version == k.version {
			return nil
		}
	} else if at, found := s.find(k.key); isDeletion && found && s.space.entry(at).rec.live() {
		s.deleted = append(s.deleted, at)
		return nil
	}
	return fmt.Errorf("the change of key %q is invalid", k.key)
}

// changed reports whether any change has been replayed.
func (s *restorer) changed() bool { return s.history.next > 1 || len(s.deleted) > 0 }

// flushDeletions applies the pending deletions. If there are many, it deletes them in bulk, as the
// original state did, so that they need no more memory than they did there.
func (s *restorer) flushDeletions() {
	if len(s.deleted) < s.bulkFrom {
		for _, at := range s.deleted {
			s.State.deleteSlot(at, s.State.revision)
		}
	} else {
		all := newIndexTree(&s.space.entries)
		for _, at := range s.deleted {
			s.removeFromIndex(at, s.space.entry(at).rec.fields().lease)
			all.insert(at)
		}
		b := &bulk{revision: s.State.revision, trees: forest{all}}
		s.deleteBulk(b)
		s.settle(b, math.MaxInt)
	}
	s.deleted = s.deleted[:0]
}

func (s *restorer) trailer(raw []byte) (err error) {
	var t snapshotpb.Trailer
	if err := unmarshalKnown(raw, &t); err != nil {
		return err
	}
	s.flushDeletions()
	if err := s.finishClock(); err != nil {
		return err
	}
	if s.State.revision != s.revision {
		return fmt.Errorf("the changes end at revision %d, not %d", s.State.revision, s.revision)
	}
	if s.since(version2) && s.dedup.answered < uint64(len(s.dedup.numbers)) {
		return errors.New("it remembers more responses than were sent")
	}
	for id := range s.leases.keys {
		if !s.leases.exists(id) {
			return ErrNoLease
		}
	}
	for id := range s.leases.trees {
		if !s.leases.exists(id) {
			return ErrNoLease
		}
	}
	rules, err := access.Load(s.rules, s.lastID) // s.rules are its records
	if err != nil {
		return err
	}
	s.access.Store(rules)
	if got := s.Summary(); got.Keys != t.GetKeys() || got.Checksum != t.GetChecksum() {
		return fmt.Errorf("the state has %d keys and checksum %016x, not %d and %016x",
			got.Keys, got.Checksum, t.GetKeys(), t.GetChecksum())
	}
	return nil
}

// part restores a staged part of a backup.
func (s *restorer) part(raw []byte) error {
	var m snapshotpb.Staged
	if err := unmarshalKnown(raw, &m); err != nil {
		return err
	}
	if len(s.staged.parts) == 0 {
		s.staged.id = m.GetId()
	}
	if m.GetId() != s.staged.id || len(m.GetPart()) == 0 {
		return ErrStaged
	}
	s.staged.add(m.GetPart())
	return nil
}

// unmarshalKnown unmarshals raw, and rejects anything that this release does not know.
func unmarshalKnown(raw []byte, m proto.Message) error {
	if err := proto.Unmarshal(raw, m); err != nil {
		return err
	}
	if command.HasUnknown(m) {
		return errField
	}
	return nil
}

// Description holds a snapshot's metadata.
type Description struct {
	Version   uint32
	ClusterID string
	Index     uint64 // of the newest log entry in it
	Revision  uint64
	Keys      uint64
	Members   []string // ids
	Users     int
	Bytes     int64
	Time      time.Time // of the newest log entry in it; zero before version 8
}

// Verify reads a whole snapshot and checks each block, without building the state in memory. Its
// errors are those of [Restore], which also checks that the blocks form a valid state.
func Verify(r io.Reader) error {
	_, err := Describe(r)
	return err
}

// Describe is like Verify, but also returns the snapshot's metadata.
func Describe(r io.Reader) (Description, error) {
	b := &blockReader{r: r}
	defer b.close()
	version, err := b.magic()
	if err != nil {
		return Description{}, err
	}
	d := Description{Version: version}
	for {
		kind, raw, err := b.block()
		if err == nil {
			err = d.take(b, kind, raw)
		}
		if err != nil {
			return Description{}, err
		}
		if kind == blockTrailer {
			d.Bytes = b.next
			return d, b.end()
		}
	}
}

// take adds a block's metadata to d. It decodes only the small kinds of block.
func (d *Description) take(b *blockReader, kind byte, raw []byte) error {
	var h snapshotpb.Header
	var o snapshotpb.Others
	var t snapshotpb.Trailer
	m, known := map[byte]proto.Message{blockSnapshotHeader: &h, blockOthers: &o, blockTrailer: &t}[kind]
	if !known {
		return nil
	}
	if err := unmarshalKnown(raw, m); err != nil {
		return b.damaged("%w", err)
	}
	switch kind {
	case blockSnapshotHeader:
		d.ClusterID, d.Index, d.Revision = h.GetClusterId(), h.GetIndex(), h.GetRevision()
		d.Time = timeOf(h.GetTimeMs())
		for _, m := range h.GetMembers() {
			d.Members = append(d.Members, m.GetId())
		}
	case blockOthers:
		d.Users += len(o.GetUsers())
	case blockTrailer:
		d.Keys = t.GetKeys()
	}
	return nil
}
