package fsm

import (
	"errors"
	"fmt"
	"io"
	"math"
	"runtime"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

// Restore builds a state from a snapshot. r must end where the snapshot does. The error wraps
// [ErrSnapshot], [ErrSnapshotVersion] or r's error. A large snapshot is decoded in parallel.
func Restore(r io.Reader) (*State, error) { return RestoreBeside(r, nil) }

// RestoreBeside is like [Restore], but the new state shares the memory of the versions that old has too.
// old stays unchanged and usable, and may be nil.
func RestoreBeside(r io.Reader, old *State) (*State, error) {
	if old != nil && old.Revision() == 0 {
		old = nil // a starting node need not look up each key
	}
	return restoreAhead(r, old, bulkKeys, min(2*runtime.GOMAXPROCS(0), maxBatches))
}

// restore is RestoreBeside without goroutines, for use while an entry is applied. The caller must not hold
// the lock of old.
func restore(r io.Reader, old *State, bulkFrom int) (*State, error) {
	return restoreAhead(r, old, bulkFrom, 1)
}

// restoreAhead restores a snapshot, and decodes up to the given number of batches at once.
func restoreAhead(r io.Reader, old *State, bulkFrom, batches int) (*State, error) {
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
	s.version, s.bulkFrom, s.donor = version, bulkFrom, donor{old}
	if err := s.header(raw); err != nil {
		return nil, b.damaged("%w", err)
	}
	l := &loader{b: b, table: s.space.table, donor: s.donor, batches: make([]batch, batches)}
	defer l.close()
	if err := s.load(l); err != nil {
		return nil, err
	}
	if err := b.end(); err != nil {
		return nil, err
	}
	s.donor = donor{}
	return s.State, nil
}

// A donor is a state whose records a new one reuses. They are immutable, so neither state affects the
// other. The zero value has no records.
type donor struct{ state *State }

// record is like [newRecord], but returns the donor's record if that is equal.
func (d donor) record(key []byte, f fields) record {
	if d.state != nil {
		if rec, live := d.find(key, f.mod); live && rec.fields().equal(f) {
			return rec
		}
	}
	return newRecord(key, f)
}

// find returns a key's version at a revision, or at the nearest one in the history.
func (d donor) find(key []byte, revision uint64) (rec record, live bool) {
	d.state.mu.RLock()
	defer d.state.mu.RUnlock()
	at, found := d.state.findAt(key, revision)
	if !found {
		return record{}, false
	}
	return d.state.versionAt(at, revision)
}

// load adds the blocks up to the trailer.
func (rs *restorer) load(l *loader) error {
	for {
		batch := l.next()
		for i := range batch.blocks {
			block := &batch.blocks[i]
			if err := rs.block(block); err != nil {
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

func (rs *restorer) block(b *loadedBlock) error {
	switch b.kind() {
	case blockKeys:
		for _, k := range b.keys {
			if err := rs.key(k); err != nil {
				return err
			}
		}
		return b.invalid
	case blockChangeLog:
		return eachKey(b.raw, rs.change)
	case blockOthers:
		return rs.others(b.raw)
	case blockJournal:
		return rs.journalBlock(b.raw)
	case blockStaged:
		return rs.part(b.raw)
	case blockTrailer:
		return rs.trailer(b.raw)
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
	skipped  []Span  // revisions between which the changes jump; restores must explain them
	limited  *quotas // take effect once the keys are complete
}

func (rs *restorer) header(raw []byte) error {
	var h snapshotpb.Header
	if err := unmarshalKnown(raw, &h); err != nil {
		return err
	}
	rs.index, rs.term, rs.revision, rs.lastID = h.GetIndex(), h.GetTerm(), h.GetRevision(), h.GetLastId()
	rs.dedup.answered, rs.restored = h.GetAnswered(), h.GetRestored()
	rs.rules.Enforced, rs.rules.Changes = h.GetEnforced(), h.GetAccessChanges()
	rs.State.revision, rs.history.oldest, rs.history.lossless = h.GetOldestRevision(), h.GetOldestRevision(), h.GetLosslessCompaction()
	if rs.since(version7) {
		rs.hold = hold{h.GetHistoryHeld(), h.GetHoldRenewed(), h.GetHoldMaxBytes()}
	}
	if rs.since(version8) {
		rs.clock.now, rs.purged = h.GetTimeMs(), h.GetPurged()
	}
	if rs.since(version10) {
		rs.history.compacted = h.GetCompacted()
	}
	for _, key := range h.GetRewrittenKeys() { // deleted, unless the snapshot has it
		rs.history.rewrite = append(rs.history.rewrite, newTombstone(string(key), h.GetOldestRevision()))
	}
	rs.leases.leaseMarks = leaseMarks{h.GetLeaseTerm(), h.GetEndedGeneration()}
	c, err := newCluster().withSettings(h.GetSettings())
	if err != nil {
		return err
	}
	c.id, c.minVersion, c.removed = h.GetClusterId(), h.GetMinVersion(), h.GetRemovedIncarnations()
	c.explicit, c.announced, c.predecessors = h.GetExplicitSettings(), h.GetAnnouncements(), h.GetPredecessors()
	c.archives = h.GetArchives()
	c.encryption = Encryption{h.GetEncryption(), h.GetEncryptionGoal(), h.GetEncryptionAuthority(), h.GetEncryptionChanges()}
	for i, m := range h.GetMembers() {
		if m.GetId() == "" || i > 0 && m.GetId() <= c.members[i-1].GetId() {
			return errors.New("its members are out of order")
		}
		c.members = append(c.members, m)
	}
	if c.minVersion == 0 || len(c.removed) > maxRemoved || len(rs.history.rewrite) > maxRewrite || h.GetOldestRevision() > h.GetRevision() {
		return errors.New("its settings are invalid")
	}
	rs.setCluster(c.hashed())
	rs.limited, err = loadQuotas(h.GetQuotas(), h.GetBaselines())
	return err
}

// key adds a key as it was at the oldest revision. Keys ascend.
func (rs *restorer) key(k loadedKey) error {
	key, f := k.rec.key(), k.rec.fields()
	switch {
	case key <= rs.last || rs.changed():
		return fmt.Errorf("key %q is out of order", key)
	case len(key) > maxKey || f.value.Len() > maxValue:
		return ErrTooLarge
	case f.create == 0 || f.create > f.mod || f.mod > rs.history.oldest || f.version == 0:
		return fmt.Errorf("key %q has impossible revisions", key)
	case f.mod == rs.history.oldest:
		if i := slices.IndexFunc(rs.history.rewrite, func(r record) bool { return r.key() == key }); i >= 0 {
			rs.history.rewrite[i] = k.rec
		}
	}
	rs.countLive(k.rec, k.sum)
	rs.addToIndex(rs.space.insert(k.hash, k.rec), f.lease)
	rs.last = key
	return nil
}

// change replays a change, and checks that it has the same effect.
func (rs *restorer) change(k keyMessage) error {
	if len(k.key) == 0 || len(k.key) > maxKey || k.value.Len() > maxValue {
		return ErrTooLarge
	}
	goesOn := k.mod == rs.State.revision && rs.changed()
	if k.mod > rs.State.revision+1 && rs.since(version10) {
		rs.skipped = append(rs.skipped, Span{rs.State.revision, k.mod - 1})
	} else if !goesOn && k.mod != rs.State.revision+1 {
		return fmt.Errorf("the change of key %q is out of order", k.key)
	}
	if k.mod > rs.revision {
		return fmt.Errorf("the change of key %q is out of order", k.key)
	}
	isDeletion := k.equal(fields{mod: k.mod})
	if n := len(rs.deleted); n > 0 && (!isDeletion || k.mod != rs.State.revision || string(k.key) <= rs.space.entries.key(rs.deleted[n-1])) {
		rs.flushDeletions()
	}
	rs.State.revision = k.mod
	if k.version > 0 {
		rs.put(k.key, k.fields, k.mod)
		rec, _ := rs.newest(k.key)
		if f := rec.fields(); f.create == k.create && f.version == k.version {
			return nil
		}
	} else if at, found := rs.find(k.key); isDeletion && found && rs.space.entry(at).rec.live() {
		rs.deleted = append(rs.deleted, at)
		return nil
	}
	return fmt.Errorf("the change of key %q is invalid", k.key)
}

// changed reports whether any change has been replayed.
func (rs *restorer) changed() bool { return rs.history.next > 1 || len(rs.deleted) > 0 }

// flushDeletions applies the pending deletions. If there are many, it deletes them in bulk, as the
// original state did, so that they need no more memory than they did there.
func (rs *restorer) flushDeletions() {
	if len(rs.deleted) < rs.bulkFrom {
		for _, at := range rs.deleted {
			rs.State.deleteSlot(at, rs.State.revision)
		}
	} else {
		all := newIndexTree(&rs.space.entries)
		for _, at := range rs.deleted {
			rs.removeFromIndex(at, rs.space.entry(at).rec.fields().lease)
			all.insert(at)
		}
		b := &bulk{revision: rs.State.revision, trees: forest{all}}
		rs.deleteBulk(b)
		rs.settle(b, math.MaxInt)
	}
	rs.deleted = rs.deleted[:0]
}

func (rs *restorer) trailer(raw []byte) (err error) {
	var t snapshotpb.Trailer
	if err := unmarshalKnown(raw, &t); err != nil {
		return err
	}
	rs.flushDeletions()
	if err := rs.finishClock(); err != nil {
		return err
	}
	for _, jump := range rs.skipped {
		if !rs.clock.skips(jump.First, jump.Last) {
			return fmt.Errorf("the change after revision %d is out of order", jump.First)
		}
	}
	if rs.since(version10) && rs.clock.skips(rs.State.revision, rs.revision) {
		rs.State.revision = rs.revision
	}
	if rs.State.revision != rs.revision {
		return fmt.Errorf("the changes end at revision %d, not %d", rs.State.revision, rs.revision)
	}
	if rs.since(version2) && rs.dedup.answered < uint64(len(rs.dedup.numbers)) {
		return errors.New("it remembers more responses than were sent")
	}
	for id := range rs.leases.keys {
		if !rs.leases.exists(id) {
			return ErrNoLease
		}
	}
	for id := range rs.leases.trees {
		if !rs.leases.exists(id) {
			return ErrNoLease
		}
	}
	rules, err := access.Load(rs.rules, rs.lastID) // s.rules are its records
	if err != nil {
		return err
	}
	rs.access.Store(rules)
	rs.setQuotas(rs.limited)
	if got := rs.Summary(); got.Keys != t.GetKeys() || got.Checksum != t.GetChecksum() {
		return fmt.Errorf("the state has %d keys and checksum %016x, not %d and %016x",
			got.Keys, got.Checksum, t.GetKeys(), t.GetChecksum())
	}
	return nil
}

// part restores a staged part of a backup.
func (rs *restorer) part(raw []byte) error {
	var m snapshotpb.Staged
	if err := unmarshalKnown(raw, &m); err != nil {
		return err
	}
	if len(rs.staged.parts) == 0 {
		rs.staged.id = m.GetId()
	}
	if m.GetId() != rs.staged.id || len(m.GetPart()) == 0 {
		return ErrStaged
	}
	rs.staged.add(m.GetPart())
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
