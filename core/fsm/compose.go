package fsm

import (
	"errors"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

// A Composer writes a backup that no cluster has made: of keys that another store had, with the
// revisions, versions and leases that they had there. They pass through and are not kept.
type Composer struct {
	state    *State // all but the keys
	keys     recordWriter
	last     string
	attached map[uint64]struct{} // leases that keys go with
}

// Compose begins a backup at a revision. Whoever restores it gets these settings, too.
func Compose(w io.Writer, revision uint64, settings *pb.Settings) (*Composer, error) {
	s := New()
	c, err := s.cluster.withSettings(settings)
	if err != nil {
		return nil, err
	}
	s.setCluster(c)
	// It needs nothing newer, and clusters with older members can restore it.
	s.version, s.revision, s.history.oldest = version4, revision, revision
	b, err := newBlockWriter(w)
	if err != nil {
		return nil, err
	}
	if err := b.start(s.version); err != nil {
		return nil, err
	}
	top := s.Snapshot()
	defer top.Release()
	return &Composer{state: s, keys: recordWriter{b: b, kind: blockKeys}, attached: map[uint64]struct{}{}},
		b.message(blockTop, top.header(top.Summary()))
}

// Add adds a key. Keys ascend, and each was written at the backup's revision or before.
func (c *Composer) Add(kv KeyValue) error {
	switch {
	case kv.Key <= c.last:
		return fmt.Errorf("key %q is out of order", kv.Key)
	case len(kv.Key) > maxKey || len(kv.Value) > maxValue:
		return fmt.Errorf("%w: key %.64q has %d bytes and a value of %d, and there can be %d and %d", ErrTooLarge, kv.Key, len(kv.Key), len(kv.Value), maxKey, maxValue)
	case kv.CreateRevision == 0 || kv.CreateRevision > kv.ModRevision || kv.ModRevision > c.state.revision || kv.Version == 0:
		return fmt.Errorf("key %q has impossible revisions", kv.Key)
	}
	if kv.Lease != 0 {
		c.attached[kv.Lease] = struct{}{}
	}
	rec := newRecord(bytesOf(kv.Key), kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease, kv.Value)
	c.state.appears(rec, xxhash.Sum64String(string(rec)))
	c.last = rec.key()
	return c.keys.write(rec)
}

// End completes the backup. Leases are all that there are, by id and with their TTL.
func (c *Composer) End(leases []Lease) error {
	for _, l := range leases {
		if ms := l.TTL.Milliseconds(); l.ID == 0 || ms <= 0 || ms > maxTTL || c.state.leases.exists(l.ID) {
			return fmt.Errorf("lease %d of %v is not possible", l.ID, l.TTL)
		}
		c.state.addLease(lease{id: l.ID, ttl: uint64(l.TTL.Milliseconds()), generation: 1}) //nolint:gosec // it is positive
	}
	for id := range c.attached {
		if !c.state.leases.exists(id) {
			return fmt.Errorf("%w: %d, which keys go with", ErrNoLease, id)
		}
	}
	others, all := c.state.copyOthers(), c.state.Summary()
	return errors.Join(c.keys.flush(), (&othersWriter{b: c.keys.b}).write(&others),
		c.keys.b.message(blockTrailer, &snapshotpb.Trailer{Keys: all.Keys, Checksum: all.Checksum}))
}
