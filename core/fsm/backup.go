package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

// staged are the parts of a backup that is to be restored. They are snapshots' bytes. Parts are
// never changed, so that who has the list may keep it.
type staged struct {
	id    uint64
	parts []stagedPart
	size  uint64
	sum   uint64
}

type stagedPart struct {
	offset uint64
	data   []byte
}

// stage keeps a part, unless it is there already: a client sends again what was not answered.
func (s *State) stage(c *pb.StageBackup) error {
	if !s.since(version3) {
		return ErrMinVersion
	}
	st := &s.staged
	if c.GetId() == st.id && c.GetOffset() < st.size {
		at, found := slices.BinarySearchFunc(st.parts, c.GetOffset(), func(p stagedPart, offset uint64) int {
			return int(p.offset) - int(offset) //nolint:gosec // they fit in memory
		})
		if found && bytes.Equal(st.parts[at].data, c.GetPart()) {
			return nil
		}
	}
	if c.GetOffset() == 0 {
		*st = staged{id: c.GetId()}
	}
	if c.GetId() != st.id || c.GetOffset() != st.size {
		return ErrStaged
	}
	if quota := s.cluster.limits.quota; quota != 0 && st.size+uint64(len(c.GetPart())) > quota {
		return ErrFull
	}
	st.add(bytes.Clone(c.GetPart()))
	return nil
}

func (st *staged) add(data []byte) {
	if len(data) == 0 {
		return
	}
	st.parts = append(st.parts, stagedPart{st.size, data})
	st.size += uint64(len(data))
	b := appendFrame(nil, 'b', st.sum)
	st.sum = xxhash.Sum64(appendFrame(b, 'p', xxhash.Sum64(data)))
}

func (st *staged) reader() io.Reader {
	all := make([]io.Reader, len(st.parts))
	for i, p := range st.parts {
		all[i] = bytes.NewReader(p.data)
	}
	return io.MultiReader(all...)
}

// version is that of the snapshot; 0 where there is none.
func (st *staged) version() uint32 {
	head := make([]byte, len(snapshotMagic)+1)
	if _, err := io.ReadFull(st.reader(), head); err != nil {
		return 0
	}
	return uint32(head[len(snapshotMagic)])
}

// Successor is the state that has taken the place of this one, nil if none has. That happens when
// an entry is applied that restores a backup. Who still reads this one sees what was before.
func (s *State) Successor() *State {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.successor
}

func restoresBackup(c *pb.Command) bool { return c.GetRestoreBackup() != nil }

// applyAround applies an entry of which one command restores a backup: those before it to this
// state, and those behind it to the one that follows.
func (s *State) applyAround(at int, e Entry, results []Result) {
	read := s.readBackup(e.Commands[at])
	next := s.restoreWith(read, at, e, results)
	next.ApplyEntry(Entry{e.Index, e.Term, e.Version, e.Commands[at+1:]}, results[at+1:])
}

// readBackup reads what a command restores, without holding up who uses the state. It is nil if
// that cannot be, or not yet.
func (s *State) readBackup(c *pb.Command) *State {
	if s.checkRestore(c) != nil {
		return nil
	}
	state, err := restore(s.staged.reader(), s.bulkFrom)
	if err != nil {
		return nil // restoreBackup finds out why
	}
	return state
}

func (s *State) restoreWith(read *State, at int, e Entry, results []Result) (next *State) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.begin(e)
	s.applyAll(e.Commands[:at], results)
	next, err := s.restoreBackup(e.Commands[at], read)
	results[at] = Result{Revision: next.revision, Err: err}
	if next != s {
		s.successor = next
	}
	return next
}

// checkRestore refuses what cannot be restored. All replicas must agree, whichever release they
// are of, so a backup may not be newer than what the cluster uses.
func (s *State) checkRestore(c *pb.Command) error {
	r := c.GetRestoreBackup()
	switch version := s.staged.version(); {
	case !s.since(version3):
		return ErrMinVersion
	case r.GetId() != s.staged.id || r.GetSize() != s.staged.size:
		return ErrStaged
	case version > s.version:
		return fmt.Errorf("%w: it is of version %d, and the cluster uses %d", ErrBackup, version, s.version)
	}
	return s.authorize(c)
}

// restoreBackup makes the state that follows this one, which is this one if it is refused, or was
// done before. What belongs to the running cluster stays: its id, its members, who was removed,
// its encryption, and whether access is enforced.
func (s *State) restoreBackup(c *pb.Command, n *State) (*State, error) {
	if id := c.GetRestoreBackup().GetId(); id != 0 && id == s.restored {
		return s, s.authorize(c)
	}
	if err := s.checkRestore(c); err != nil {
		return s, err
	}
	if n == nil { // its parts came in the same entry, or it is damaged
		var err error
		if n, err = restore(s.staged.reader(), s.bulkFrom); err != nil {
			return s, fmt.Errorf("%w: %w", ErrBackup, err)
		}
	}
	rules, err := s.rulesAfter(n, c)
	if err != nil {
		return s, err
	}
	cluster, err := s.cluster.withSettingsOf(n.cluster)
	if err != nil {
		return s, err
	}
	then := n.Access()
	n.setCluster(cluster)
	n.access.Store(rules)
	n.index, n.term, n.version, n.sweeps, n.kept.maxBytes = s.index, s.term, s.version, s.sweeps, s.kept.maxBytes
	n.restored = c.GetRestoreBackup().GetId()
	n.forgetRequests(s.dedup.answered)
	n.beginAfter(s)
	n.reassignLeases(then, s)
	return n, nil
}

// rulesAfter are those that hold from now on. Whoever replaces them must be somebody who can
// change them afterwards, too.
func (s *State) rulesAfter(n *State, c *pb.Command) (*access.Rules, error) {
	if !c.GetRestoreBackup().GetAccess() {
		return s.Access(), nil
	}
	if s.Access().Enforced() {
		asked, _ := s.Access().UserByID(c.GetUser())
		if asked != nil {
			if then, found := n.Access().User(asked.Name()); !found || !then.IsRoot() {
				return nil, fmt.Errorf("%w: %s, who asks, is no root in the backup", access.ErrNoRoot, asked.Name())
			}
		}
	}
	return n.Access().After(s.Access())
}

// forgetRequests lets no request be taken for one that the backup remembers. What was sent
// before is refused where the client says when that was.
func (s *State) forgetRequests(answered uint64) {
	for len(s.dedup.sessions) > 0 {
		s.removeSession(len(s.dedup.sessions) - 1)
	}
	for len(s.dedup.keyed.list()) > 0 {
		s.forgetKeyed()
	}
	s.dedup.answered = max(s.dedup.answered, answered)
}

// beginAfter has revisions and ids go on above those of both, and history begin here: who
// watches is told that there is a gap.
func (s *State) beginAfter(before *State) {
	s.history.forget(s.revision)
	s.revision = max(s.revision, before.revision) + 1
	s.history.oldest = s.revision
	s.lastID = max(s.lastID, before.lastID)
}

// reassignLeases gives the leases of a backup to the users of the same names, and has nobody renew
// or end them who means another.
func (s *State) reassignLeases(then *access.Rules, before *State) {
	for i := range s.leases.all {
		l := &s.leases.all[i]
		s.otherSum -= l.hash()
		if at, found := before.leases.find(l.id); found {
			l.generation = max(l.generation, before.leases.all[at].generation) + 1
		}
		if l.owner != 0 {
			owner, _ := then.UserByID(l.owner)
			l.owner = noUser
			if owner != nil {
				if now, found := s.Access().User(owner.Name()); found {
					l.owner = now.ID()
				}
			}
		}
		s.otherSum += l.hash()
	}
}

// noUser is an id that no user gets: what belongs to it is for root alone.
const noUser = 1<<64 - 1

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
		b.message(blockSnapshotHeader, top.header(top.Summary()))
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
	c.state.countLive(rec, xxhash.Sum64String(string(rec)))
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
