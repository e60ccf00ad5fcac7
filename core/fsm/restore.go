package fsm

import (
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

// Restore builds the state that a snapshot holds, to its last byte: r must end
// with it. The error wraps [ErrSnapshot] or [ErrSnapshotVersion], or r's own.
func Restore(r io.Reader) (*State, error) { return restore(r, bulkKeys) }

func restore(r io.Reader, bulkFrom int) (*State, error) {
	b, err := newBlockReader(r)
	if err != nil {
		return nil, err
	}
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
	s := &restorer{State: New(), b: b}
	s.version, s.bulkFrom = version, bulkFrom
	if err := s.header(raw); err != nil {
		return nil, b.damaged("%w", err)
	}
	for {
		kind, raw, err := b.block()
		if err != nil {
			return nil, err
		}
		switch kind {
		case blockKeys:
			err = eachKey(raw, s.key)
		case blockChangeLog:
			err = eachKey(raw, s.change)
		case blockOthers:
			err = s.others(raw)
		case blockStaged:
			err = s.part(raw)
		case blockTrailer:
			if err := s.trailer(raw); err != nil {
				return nil, b.damaged("%w", err)
			}
			if err := b.end(); err != nil {
				return nil, err
			}
			return s.State, nil
		default:
			err = fmt.Errorf("its kind %q is unknown", kind)
		}
		if err != nil {
			return nil, b.damaged("%w", err)
		}
	}
}

// restorer is a state that a snapshot's blocks are put into. Its revision is the
// one that they have led to so far.
type restorer struct {
	*State
	b        *blockReader
	revision uint64 // that they must lead to
	last     string // key
	rules    access.Records
	deleted  []slot // by the newest changes, in the order of their keys, and still to be buried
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
		return errors.New("its settings are not possible")
	}
	s.setCluster(c.hashed())
	return nil
}

// key adds a key as it was at the oldest revision. Keys ascend.
func (s *restorer) key(k keyMessage) error {
	switch {
	case string(k.key) <= s.last || s.changed():
		return fmt.Errorf("key %q is out of order", k.key)
	case len(k.key) > maxKey || len(k.value) > maxValue:
		return ErrTooLarge
	case k.create == 0 || k.create > k.mod || k.mod > s.history.oldest || k.version == 0:
		return fmt.Errorf("key %q has impossible revisions", k.key)
	}
	rec := newRecord(k.key, k.create, k.mod, k.version, k.lease, k.value)
	s.countLive(rec, xxhash.Sum64String(string(rec)))
	s.addToIndex(s.space.insert(s.space.table.hash(k.key), rec), k.lease)
	s.last = rec.key()
	return nil
}

// change repeats a change, and checks that it had the same effect.
func (s *restorer) change(k keyMessage) error {
	if len(k.key) == 0 || len(k.key) > maxKey || len(k.value) > maxValue {
		return ErrTooLarge
	}
	goesOn := k.mod == s.State.revision && s.changed()
	if !goesOn && k.mod != s.State.revision+1 || k.mod > s.revision {
		return fmt.Errorf("the change of key %q is out of order", k.key)
	}
	isDeletion := k.version == 0 && k.create == 0 && k.lease == 0 && len(k.value) == 0
	if n := len(s.deleted); n > 0 && (!isDeletion || k.mod != s.State.revision || string(k.key) <= s.space.entries.key(s.deleted[n-1])) {
		s.flushDeletions()
	}
	s.State.revision = k.mod
	if k.version > 0 {
		s.put(k.key, k.value, k.lease, k.mod)
		rec, _ := s.newest(k.key)
		if f := rec.fields(); f.create == k.create && f.version == k.version {
			return nil
		}
	} else if at, found := s.find(k.key); isDeletion && found && s.space.entry(at).rec.live() {
		s.deleted = append(s.deleted, at)
		return nil
	}
	return fmt.Errorf("the change of key %q is not possible", k.key)
}

// changed says whether any change was repeated.
func (s *restorer) changed() bool { return s.history.next > 1 || len(s.deleted) > 0 }

// flushDeletions deletes the keys of the newest changes: in bulk, if they are many, as it was done
// before. Then they need no more memory than they did.
func (s *restorer) flushDeletions() {
	if len(s.deleted) < s.bulkFrom {
		for _, at := range s.deleted {
			s.State.deleteSlot(at, s.State.revision)
		}
	} else {
		all := newBTree(&s.space.entries)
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
	if s.State.revision != s.revision {
		return fmt.Errorf("the changes end at revision %d, not %d", s.State.revision, s.revision)
	}
	if s.since(version2) && s.dedup.answered < uint64(len(s.dedup.numbers)) {
		return errors.New("it has more answers than were given")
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

// part keeps a part of a backup that was to be restored.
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

// unmarshalKnown refuses a message that holds more than this release knows.
func unmarshalKnown(raw []byte, m proto.Message) error {
	if err := proto.Unmarshal(raw, m); err != nil {
		return err
	}
	if command.HasUnknown(m) {
		return errField
	}
	return nil
}

// Description is what a snapshot says of itself.
type Description struct {
	Version   uint32
	ClusterID string
	Index     uint64 // of the newest log entry in it
	Revision  uint64
	Keys      uint64
	Members   []string // ids
	Users     int
	Bytes     int64
}

// Verify reads a snapshot to its end and checks each block of it, without the memory that
// its state would take. The error is as that of [Restore], which finds out more: whether
// the blocks make a state that is possible.
func Verify(r io.Reader) error {
	_, err := Describe(r)
	return err
}

// Describe is Verify that tells what the snapshot has.
func Describe(r io.Reader) (Description, error) {
	b, err := newBlockReader(r)
	if err != nil {
		return Description{}, err
	}
	defer b.close()
	var d Description
	if d.Version, err = b.magic(); err != nil {
		return Description{}, err
	}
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

// take notes what a block tells. Only blocks of few bytes are looked into.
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
