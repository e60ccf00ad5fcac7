package etcdsource

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcddata"
	"github.com/forkbikash/keyval/core/fsm"
)

// A row is one version of a key, as an encoded mvccpb.KeyValue. That of a deletion has only the key.
type row []byte

// decode fills kv with a row. Unlike proto.Unmarshal, it does not copy the key and the value.
func (r row) decode(kv *mvccpb.KeyValue) error {
	kv.Key, kv.Value, kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease = nil, nil, 0, 0, 0, 0
	texts := [...]*[]byte{1: &kv.Key, 5: &kv.Value}
	numbers := [...]*int64{2: &kv.CreateRevision, 3: &kv.ModRevision, 4: &kv.Version, 6: &kv.Lease}
	for len(r) > 0 {
		field, kind, n := protowire.ConsumeTag(r)
		if n < 0 {
			return parseError(n)
		}
		switch r = r[n:]; {
		case kind == protowire.BytesType && int(field) < len(texts) && texts[field] != nil:
			*texts[field], n = protowire.ConsumeBytes(r)
		case kind == protowire.VarintType && int(field) < len(numbers) && numbers[field] != nil:
			var v uint64
			v, n = protowire.ConsumeVarint(r)
			*numbers[field] = int64(v)
		default:
			n = protowire.ConsumeFieldValue(field, kind, r)
		}
		if n < 0 {
			return parseError(n)
		}
		r = r[n:]
	}
	if kv.Key == nil {
		return fmt.Errorf("%w: there is a value without a key", ErrFile)
	}
	return nil
}

func parseError(n int) error { return fmt.Errorf("%w: %w", ErrFile, protowire.ParseError(n)) }

// fields decodes a row that is known to be valid. A nil row has only zeros.
func (r row) fields() *mvccpb.KeyValue {
	kv := new(mvccpb.KeyValue)
	_ = r.decode(kv) // it was decoded when it was read
	return kv
}

// hash does not depend on how a release of etcd encodes a row. It is 0 for a key that does not exist.
func (r row) hash() uint64 {
	kv := r.fields()
	if kv.GetVersion() == 0 {
		return 0
	}
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 6*8), xxhash.Sum64(kv.GetKey()))
	b = binary.BigEndian.AppendUint64(b, xxhash.Sum64(kv.GetValue()))
	for _, n := range []int64{kv.GetCreateRevision(), kv.GetModRevision(), kv.GetVersion(), kv.GetLease()} {
		b = binary.AppendVarint(b, n)
	}
	return xxhash.Sum64(b)
}

// An event is the change of one key. before is nil if the key did not exist.
type event struct {
	revision      int64
	before, after row
}

// bytes returns about what an event counts toward keyval's limit on its history.
func (e event) bytes() uint64 { return 64 + uint64(len(e.before)) }

// fits reports whether keyval's history can hold an event. Its versions follow from each other, which
// bugs of etcd have violated, and it cannot hold keys and values beyond the limits of its snapshots.
func (e event) fits() bool {
	const maxKey, maxRow = 1<<16 - 1, 64 << 20
	var before, after mvccpb.KeyValue
	if e.after.decode(&after) != nil || e.before != nil && e.before.decode(&before) != nil {
		return false
	}
	switch {
	case len(after.GetKey()) > maxKey || max(len(e.before), len(e.after)) > maxRow:
		return false
	case after.GetVersion() == 0:
		return e.before != nil
	}
	return after.GetModRevision() == e.revision && after.GetVersion() == before.GetVersion()+1 &&
		after.GetCreateRevision() == cmp.Or(before.GetCreateRevision(), e.revision)
}

// A history holds all events after its oldest revision, in order. A nil history records nothing.
type history struct {
	oldest int64
	events []event
	bytes  uint64

	maxRevisions, maxBytes uint64
}

// newest returns the revision of the last event.
func (h *history) newest() int64 {
	if n := len(h.events); n > 0 {
		return h.events[n-1].revision
	}
	return h.oldest
}

// add records an event. The history begins again after one that it cannot hold, and after a gap.
func (h *history) add(e event) {
	switch {
	case h == nil || e.revision <= h.oldest:
		return
	case !e.fits():
		h.forget(e.revision)
		return
	case e.revision > h.newest()+1:
		h.forget(e.revision - 1)
	}
	h.events, h.bytes = append(h.events, e), h.bytes+e.bytes()
}

// trim forgets the revisions beyond the limits, but never the newest.
func (h *history) trim() {
	for h.oldest < h.newest()-1 && (uint64(h.newest()-h.oldest) > h.maxRevisions || h.bytes > h.maxBytes) {
		h.forget(h.oldest + 1)
	}
}

// forget drops the events up to a revision.
func (h *history) forget(revision int64) {
	if h == nil {
		return
	}
	for h.oldest = max(h.oldest, revision); len(h.events) > 0 && h.events[0].revision <= revision; h.events = h.events[1:] {
		h.bytes -= h.events[0].bytes()
	}
}

// after returns the events after a revision.
func (h *history) after(revision int64) []event {
	i, _ := slices.BinarySearchFunc(h.events, revision+1, func(e event, revision int64) int { return cmp.Compare(e.revision, revision) })
	return h.events[i:]
}

// checksumAt returns a checksum of the keys at a revision that the history reaches back to.
func (s *saved) checksumAt(revision int64) uint64 {
	sum := s.checksum
	for _, e := range s.history.after(revision) {
		sum += e.before.hash() - e.after.hash()
	}
	return sum
}

// leasesAt returns a checksum of the leases after an entry, or 0 if later entries may have changed them.
func (d *Dir) leasesAt(index uint64) uint64 {
	if index+1 < d.log.first || index < d.log.lastOfLeases {
		return 0
	}
	sum := uint64(1)
	for id := range d.saved.leases {
		sum += xxhash.Sum64(binary.AppendVarint(nil, id))
	}
	return sum
}

// accessAt returns the number of changes of users and roles up to an entry, or 0 if the database may
// have more or fewer.
func (d *Dir) accessAt(index uint64) uint64 {
	if index+1 < d.log.first || min(index, d.log.applied) < d.log.lastOfAccess {
		return 0
	}
	return d.AccessRevision
}

// Contradicts reports whether d had other keys, leases or users than a member at its checkpoint. d must
// have the newest log of the cluster. What d no longer knows of that time does not contradict it.
func (d *Dir) Contradicts(c etcddata.Checkpoint) bool {
	if c.Index > d.Index {
		return false
	}
	differ := func(a, b uint64) bool { return a != 0 && b != 0 && a != b }
	if differ(c.Leases, d.leasesAt(c.Index)) || differ(c.Access, d.accessAt(c.Index)) {
		return true
	}
	writes := d.Index - c.Index // each entry takes at most one revision
	for _, one := range d.log.changes {
		if one.index > c.Index {
			writes--
		}
	}
	if c.Revision > d.Revision() || d.Revision()-c.Revision > writes {
		return true
	}
	revision := int64(c.Revision) + 1
	return revision >= d.saved.history.oldest && d.saved.checksumAt(revision) != c.Checksum
}

// oldest returns the oldest revision that etcd has not compacted, and that keyval's history can hold.
func (s *saved) oldest() int64 { return max(s.history.oldest, s.compacted) }

// Revisions returns the number of revisions whose changes [Dir.Compose] adds.
func (d *Dir) Revisions() uint64 { return d.Revision() - keyvalRevision(d.saved.oldest()) }

// Compose adds the keys as they were [Dir.Revisions] ago, and all changes since.
func (d *Dir) Compose(ctx context.Context, to *fsm.Composer) error {
	s := d.saved
	events := s.history.after(s.oldest())
	then := map[string]row{} // of the keys that have changed since
	for _, e := range slices.Backward(events) {
		then[string(e.after.fields().GetKey())] = e.before
	}
	for keys, changed := s.keys, slices.Sorted(maps.Keys(then)); len(keys)+len(changed) > 0; {
		var r row
		if len(changed) == 0 || len(keys) > 0 && keys[0].key < changed[0] {
			r, keys = keys[0].row, keys[1:]
		} else {
			if len(keys) > 0 && keys[0].key == changed[0] {
				keys = keys[1:]
			}
			r, changed = then[changed[0]], changed[1:]
		}
		if r == nil {
			continue
		}
		if err := cmp.Or(ctx.Err(), to.Add(s.convert(r))); err != nil {
			return err
		}
	}
	for _, e := range events {
		if err := cmp.Or(ctx.Err(), to.Change(keyvalRevision(e.revision), s.optional(e.before), s.optional(e.after))); err != nil {
			return err
		}
	}
	return nil
}

// convert returns a version in keyval's form. If etcd has lost the lease of a key, it would keep the
// key forever, so the newest version then has no lease.
func (s *saved) convert(r row) fsm.KeyValue {
	kv := r.fields()
	if kv.GetLease() != 0 && s.leases[kv.GetLease()] <= 0 {
		i, found := slices.BinarySearchFunc(s.keys, location{key: string(kv.GetKey())}, byKey)
		if found && s.keys[i].row.fields().GetModRevision() == kv.GetModRevision() {
			kv.Lease = 0
		}
	}
	return keyValue(kv)
}

// optional is like convert, but returns nil for a key that does not exist.
func (s *saved) optional(r row) *fsm.KeyValue {
	if r.fields().GetVersion() == 0 {
		return nil
	}
	return new(s.convert(r))
}
