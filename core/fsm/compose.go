package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
	"github.com/forkbikash/keyval/core/internal/format"
)

// A Composer writes a backup from the keys of another store, preserving their revisions, versions
// and leases. It streams the keys and does not keep them in memory.
type Composer struct {
	state    *State // everything except the keys
	keys     recordWriter
	last     string
	changed  uint64         // the revision of the last change, or the oldest one
	attached map[uint64]int // the number of keys of each lease that has any
}

// MaxTTL is the longest TTL of a lease.
const MaxTTL = maxTTL * time.Millisecond

// Compose starts a backup at a revision. Restoring the backup also applies the given settings.
func Compose(w io.Writer, revision uint64, settings *pb.Settings) (*Composer, error) {
	// Version 4 is sufficient, and lets clusters with older members restore the backup.
	return composeBackup(w, New(), version4, revision, settings)
}

// ComposeRebuild is like [Compose] for data that a keyval cluster once had, which may have
// gone on to later revisions. The backup has o's quotas. A cluster that restores it skips revisions and
// ids as for any backup of another cluster, so o.ClusterID must not be empty, or that cluster's id.
// It ignores o.Index, o.Term, o.Revisions and o.Version.
func ComposeRebuild(w io.Writer, o Origin) (*Composer, error) {
	s := New()
	if err := s.loadOrigin(o); err != nil {
		return nil, err
	}
	version := uint32(version4)
	if len(o.Quotas)+len(o.Access.Users)+len(o.Access.Roles) > 0 {
		version = version9
	}
	return composeBackup(w, s, version, o.Revision, o.Settings)
}

func composeBackup(w io.Writer, s *State, version uint32, revision uint64, settings *pb.Settings) (*Composer, error) {
	c, err := s.cluster.withSettings(settings)
	if err != nil {
		return nil, err
	}
	s.setCluster(c)
	all := s.Access().Records()
	version = max(version, format.Since(&snapshotpb.Others{Roles: all.Roles, Users: all.Users, Tokens: all.Tokens}))
	s.version, s.revision, s.history.oldest = version4, revision, revision
	s.upgradeTo(version)
	return compose(w, s)
}

// An Origin is the state that a new cluster starts from, apart from its keys and leases.
type Origin struct {
	ClusterID   string
	Index, Term uint64 // of the snapshot in Raft's log
	Revision    uint64
	Revisions   uint64       // how many revisions up to Revision are added with [Composer.Change]
	Settings    *pb.Settings // those that are present count as set explicitly
	Quotas      []*pb.Quota  // ascending by prefix
	Access      access.Records
	LastID      uint64 // no id in Access is higher
	// Version is the cluster's format version, from 10 to the newest. 0 means the newest.
	Version uint32
}

// ComposeOrigin is like [Compose], but starts the first snapshot of a new cluster. Unlike a restore,
// that takes no revision and keeps whether access is enforced.
func ComposeOrigin(w io.Writer, o Origin) (*Composer, error) {
	version := cmp.Or(o.Version, newest)
	if version < version10 || version > newest {
		return nil, fmt.Errorf("a converted cluster needs a format version from %d to %d, not %d", version10, newest, version)
	}
	s := New()
	c, err := s.cluster.withExplicit(o.Settings)
	if err != nil {
		return nil, err
	}
	s.setCluster(c.changed(func(n *cluster) { n.minVersion = version }))
	if err := s.loadOrigin(o); err != nil {
		return nil, err
	}
	s.index, s.term = o.Index, o.Term
	s.revision, s.history.oldest = o.Revision, o.Revision-min(o.Revisions, o.Revision)
	s.upgradeTo(version)
	s.history.compacted = 0         // what the other store has compacted is gone
	for i := range s.journal.lost { // any key may have been deleted before
		s.journal.lost[i] = o.Revision
	}
	return compose(w, s)
}

// loadOrigin gives a new state the cluster id, access rules and quotas of o.
func (s *State) loadOrigin(o Origin) error {
	rules, err := access.Load(o.Access, o.LastID)
	if err != nil {
		return err
	}
	quotas, err := loadQuotas(o.Quotas, nil)
	if err != nil {
		return err
	}
	s.setQuotas(quotas)
	s.setCluster(s.cluster.changed(func(n *cluster) { n.id = o.ClusterID }))
	s.access.Store(rules)
	s.lastID = o.LastID
	return nil
}

func compose(w io.Writer, s *State) (*Composer, error) {
	b, err := newBlockWriter(w)
	if err != nil {
		return nil, err
	}
	if err := b.start(s.version); err != nil {
		return nil, err
	}
	top := s.Snapshot()
	defer top.Release()
	return &Composer{state: s, keys: recordWriter{b: b, kind: blockKeys}, changed: s.history.oldest, attached: map[uint64]int{}},
		b.message(blockSnapshotHeader, top.header(top.Summary()))
}

// Add adds a key. Keys must be added in ascending order, and must not have been written after the
// backup's revision. In an [Origin] with Revisions, they are the keys from before those revisions.
func (c *Composer) Add(kv KeyValue) error {
	switch {
	case kv.Key <= c.last || c.keys.kind != blockKeys:
		return fmt.Errorf("key %q is out of order", kv.Key)
	case len(kv.Key) > maxKey || kv.Value.Len() > maxValue:
		return fmt.Errorf("%w: key %.64q is %d bytes with a value of %d bytes; the limits are %d and %d", ErrTooLarge, kv.Key, len(kv.Key), kv.Value.Len(), maxKey, maxValue)
	case kv.CreateRevision == 0 || kv.CreateRevision > kv.ModRevision || kv.ModRevision > c.state.history.oldest || kv.Version == 0:
		return fmt.Errorf("key %q has impossible revisions", kv.Key)
	}
	c.attach(kv.Lease, 1)
	rec := kv.record()
	c.state.countLive(rec, rec.sum())
	c.last = rec.key()
	return c.keys.write(rec)
}

func (c *Composer) attach(lease uint64, keys int) {
	if c.attached[lease] += keys; lease == 0 || c.attached[lease] == 0 {
		delete(c.attached, lease)
	}
}

// Change adds the change of a key to the history, after all keys were added. before is the key's
// current version, or nil if it has none, and after is nil for a deletion. Each of the [Origin]'s
// Revisions must have a change, in ascending order.
func (c *Composer) Change(revision uint64, before, after *KeyValue) error {
	s := c.state
	if revision <= s.history.oldest || revision < c.changed || revision > min(c.changed+1, s.revision) || before == nil && after == nil {
		return fmt.Errorf("the change at revision %d is out of order", revision)
	}
	if c.keys.kind == blockKeys {
		if err := c.keys.flush(); err != nil {
			return err
		}
		c.keys.kind = blockChangeLog
	}
	var old, rec record
	var was uint64
	if before != nil {
		old, rec = before.record(), newTombstone(before.Key, revision)
		was = old.sum()
		s.keys, s.size, s.sum = s.keys-1, s.size-keyBytes-uint64(old.size()), s.sum-was
		c.attach(before.Lease, -1)
	}
	if after != nil {
		rec = after.record()
		c.attach(after.Lease, 1)
	}
	is := rec.sum()
	if after != nil {
		s.countLive(rec, is)
	}
	c.changed = revision
	s.history.add(change{revision: revision}, changeBytes+uint64(old.size()), changeSum(is, was)) // only its sums are needed
	return c.keys.write(rec)
}

// HistorySize returns the bytes that the changes count toward the limit of the history.
func (c *Composer) HistorySize() uint64 { return c.state.history.bytes() }

// Size returns the bytes that count toward the quota, of all that was added so far.
func (c *Composer) Size() uint64 { return c.state.size }

// End completes the backup. leases must list every lease, with its id, TTL and any owner.
func (c *Composer) End(leases []Lease) error {
	if c.changed != c.state.revision {
		return fmt.Errorf("the changes end at revision %d, not %d", c.changed, c.state.revision)
	}
	for _, l := range leases {
		if ms := l.TTL.Milliseconds(); l.ID == 0 || ms <= 0 || ms > maxTTL || c.state.leases.exists(l.ID) {
			return fmt.Errorf("invalid lease %d with TTL %v", l.ID, l.TTL)
		}
		c.state.addLease(lease{id: l.ID, ttl: uint64(l.TTL.Milliseconds()), generation: 1, owner: l.Owner})
	}
	for id := range c.attached {
		if !c.state.leases.exists(id) {
			return fmt.Errorf("%w: %d, which has keys attached", ErrNoLease, id)
		}
	}
	others, all := c.state.copyOthers(), c.state.Summary()
	err := errors.Join(c.keys.flush(), (&othersWriter{b: c.keys.b}).write(&others))
	if err == nil && c.state.since(version8) {
		err = (&journalWriter{b: c.keys.b}).write(&others.clock, &others.journal, c.state.version)
	}
	return errors.Join(err, c.keys.b.message(blockTrailer, &snapshotpb.Trailer{Keys: all.Keys, Checksum: all.Checksum}))
}
