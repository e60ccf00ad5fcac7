package fsm

import (
	"bytes"
	"fmt"
	"io"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/internal/rule"
)

// staged holds the uploaded parts of a backup to restore, which together form a snapshot. Parts are
// immutable, so a reader may keep the list.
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

// stage stores a part unless it is already there, since clients retry unanswered requests.
func (s *State) stage(c *pb.StageBackup) error {
	if !s.since(version3) {
		return ErrMinVersion
	}
	st := &s.staged
	if c.GetId() == st.id && c.GetOffset() < st.size {
		at, found := slices.BinarySearchFunc(st.parts, c.GetOffset(), func(p stagedPart, offset uint64) int {
			return int(p.offset) - int(offset)
		})
		if found && bytes.Equal(st.parts[at].data, c.GetPart()) {
			return nil
		}
	}
	if s.since(version10) && c.GetOffset() == 0 && len(c.GetPart()) == 0 && c.GetId() != st.id {
		return nil // the upload to abort is gone, and another may have begun
	}
	if c.GetOffset() == 0 {
		*st = staged{id: c.GetId()}
	}
	if c.GetId() != st.id || c.GetOffset() != st.size {
		return ErrStaged
	}
	// An exact restore may undo one that has lowered the quota.
	exact := c.GetExact() && s.since(version10)
	if quota := s.cluster.limits.quota; quota != 0 && !exact && st.size+uint64(len(c.GetPart())) > quota {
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

// version returns the version of the staged snapshot, or 0 if there is none.
func (st *staged) version() uint32 {
	head := make([]byte, len(snapshotMagic)+1)
	if _, err := io.ReadFull(st.reader(), head); err != nil {
		return 0
	}
	return uint32(head[len(snapshotMagic)])
}

// Upload is a backup, or the beginning of one, that is staged for a restore.
type Upload struct {
	ID, Size uint64 // both are 0 if nothing is staged
	Checksum uint64
	// Restored is the id of the last upload that was restored, or 0.
	Restored uint64

	staged staged
}

// Upload returns the parts that are staged now.
func (s *State) Upload() Upload {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.staged.size == 0 {
		return Upload{Restored: s.restored}
	}
	return Upload{s.staged.id, s.staged.size, s.staged.sum, s.restored, s.staged}
}

// UploadLimit returns the size of the largest backup that an ordinary restore should accept, or 0 for any.
// It is the quota, unless that was not set explicitly: a new cluster's quota is only derived from its
// memory, and must not keep it from replacing a lost one. A part beyond the quota must be staged as exact.
func (s *State) UploadLimit() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	c := s.cluster
	if c.limits.quota == 0 || c.explicit&settingBit(settingField("quota_bytes")) != 0 {
		return c.limits.quota
	}
	return max(c.limits.quota, defaultQuota)
}

// RestoredBy reports whether c names this upload. c may be nil.
func (u Upload) RestoredBy(c *pb.RestoreBackup) bool {
	return u.Size > 0 && c.GetId() == u.ID && c.GetSize() == u.Size
}

// Successor returns the state that has replaced this one, or nil. Applying an entry that restores a
// backup replaces the state. Readers of the old state keep seeing its old contents.
func (s *State) Successor() *State {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.successor
}

func restoresBackup(c *pb.Command) bool { return c.GetRestoreBackup() != nil }

// applyAround applies an entry in which the command at restores a backup. Earlier commands go to
// this state, and later ones to its successor.
func (s *State) applyAround(at int, e Entry, results []Result) {
	read := s.readBackup(e.Commands[at])
	next := s.restoreWith(read, at, e, results)
	e.Commands = e.Commands[at+1:]
	next.ApplyEntry(e, results[at+1:])
}

// readBackup decodes the backup that c restores, without blocking users of the state. It returns
// nil if the backup cannot be read, or not yet.
func (s *State) readBackup(c *pb.Command) *State {
	if s.checkRestore(c) != nil {
		return nil
	}
	state, err := restore(s.staged.reader(), s, s.bulkFrom)
	if err != nil {
		return nil // restoreBackup reports the error
	}
	return state
}

func (s *State) restoreWith(read *State, at int, e Entry, results []Result) (next *State) {
	s.mu.Lock()
	defer s.mu.Unlock()
	index, term := s.index, s.term
	s.begin(e)
	s.applyAll(e.Commands[:at], results)
	next, err := s.restoreBackup(e.Commands[at], read)
	results[at] = Result{Revision: next.revision, Err: err}
	if next != s {
		// Readers still see s until the node has replaced it, so it must not claim to include e.
		s.successor, s.index, s.term = next, index, term
	} else if err == nil && s.since(version10) { // a retry, which other writes may have preceded
		results[at].Revision = s.history.resumed
	}
	return next
}

// checkRestore rejects a backup that cannot be restored. Replicas of all releases must agree, so
// the backup must not be newer than the cluster's version.
func (s *State) checkRestore(c *pb.Command) error {
	r := c.GetRestoreBackup()
	switch version := s.staged.version(); {
	case !s.since(version3):
		return ErrMinVersion
	case r.GetId() != s.staged.id || r.GetSize() != s.staged.size:
		return ErrStaged
	case version > s.version:
		return fmt.Errorf("%w: it has version %d, but the cluster uses version %d", ErrBackup, version, s.version)
	}
	return s.authorize(c)
}

// restoreBackup returns the successor state, or s itself if the restore is rejected or was already
// done. The running cluster keeps its id, members, removed incarnations, encryption, and whether
// access is enforced.
func (s *State) restoreBackup(c *pb.Command, n *State) (*State, error) {
	if id := c.GetRestoreBackup().GetId(); id != 0 && id == s.restored {
		return s, s.authorize(c)
	}
	if err := s.checkRestore(c); err != nil {
		return s, err
	}
	if n == nil { // its parts came in the same entry, or it is damaged
		var err error
		if n, err = restore(s.staged.reader(), nil, s.bulkFrom); err != nil {
			return s, fmt.Errorf("%w: %w", ErrBackup, err)
		}
	}
	rules, err := s.rulesAfter(n, c)
	if err != nil {
		return s, err
	}
	exact := c.GetRestoreBackup().GetExact() && s.since(version10) && !rule.Off(rule.ExactUndo)
	cluster, err := s.cluster.withSettingsOf(n.cluster, exact)
	if err != nil {
		return s, err
	}
	then, origin, index := n.Access(), n.cluster.id, n.index
	var olderAccess *mark
	if s.since(version11) && origin != s.cluster.id {
		cluster = cluster.withArchivesOf(n.cluster)
		if !c.GetRestoreBackup().GetAccess() {
			olderAccess = s.olderAccess(n)
		}
	}
	n.setCluster(cluster)
	n.access.Store(rules)
	if s.since(version9) {
		n.upgradeTo(s.version)
	}
	n.index, n.term, n.version, n.sweeps, n.kept.maxBytes = s.index, s.term, s.version, s.sweeps, s.kept.maxBytes
	n.restored = c.GetRestoreBackup().GetId()
	if s.since(version10) {
		n.staged = staged{} // backups of earlier releases can contain an upload
	}
	// The hold is for the running cluster's clients, and its revision means nothing in the backup.
	n.hold = hold{active: s.hold.active, maxBytes: s.hold.maxBytes}
	if origin == s.cluster.id { // a compaction since the backup covers its revisions too
		n.history.compacted = max(n.history.compacted, min(s.history.compacted, n.revision))
	}
	n.forgetRequests(s.dedup.answered)
	n.beginAfter(s, origin, index, s.noteOf(c))
	if olderAccess != nil {
		n.clock.restores[len(n.clock.restores)-1].access = olderAccess
	}
	n.reassignLeases(then, s)
	n.restartLeases()
	n.purged = s.purged
	limits := n.quotas.allLimits()
	keepQuotas := len(limits) == 0 && !exact // as in older backups and imports
	if keepQuotas {
		limits = s.quotas.allLimits()
	}
	n.setQuotas(newQuotas(limits, nil))
	if keepQuotas && s.since(version10) {
		n.noteInitialSizes()
	}
	return n, nil
}

// rulesAfter returns the access rules that apply after the restore. A user who replaces the rules
// must still be able to change them afterwards.
func (s *State) rulesAfter(n *State, c *pb.Command) (*access.Rules, error) {
	if !c.GetRestoreBackup().GetAccess() {
		return s.Access(), nil
	}
	if s.Access().Enforced() {
		asked, _ := s.Access().UserByID(c.GetUser())
		if asked != nil {
			if then, found := n.Access().User(asked.Name()); !found || !then.IsRoot() {
				return nil, fmt.Errorf("%w: the requesting user %s is not root in the backup", access.ErrNoRoot, asked.Name())
			}
		}
	}
	rules, err := n.Access().After(s.Access())
	if err == nil && s.since(version6) { // a rotation of the authority may have revoked them since
		rules = rules.WithoutJoins()
	}
	return rules, err
}

// forgetRequests drops the backup's sessions and answers, so that no new request is mistaken for a
// retry. A request sent before the restore is rejected if the client says when it was sent.
func (s *State) forgetRequests(answered uint64) {
	for len(s.dedup.sessions) > 0 {
		s.removeSession(len(s.dedup.sessions) - 1)
	}
	for len(s.dedup.keyed.list()) > 0 {
		s.forgetKeyed()
	}
	s.dedup.answered = max(s.dedup.answered, answered)
}

// beginAfter continues revisions and ids above those of both states. The backup was taken in the
// cluster origin, at index. The first revision deletes the cluster's own locks that have ended since.
func (s *State) beginAfter(before *State, origin string, index uint64, n *note) {
	revision, now := max(s.revision, before.revision)+1, before.clock.wall(before.clock.now)
	s.lastID = max(s.lastID, before.lastID)
	if s.since(version9) && origin != "" && origin != before.cluster.id {
		revision, s.lastID = counterAbove(revision, now), counterAbove(s.lastID, now)
	}
	own := origin == before.cluster.id || before.cluster.descendsFrom(origin, index)
	var discarded []period
	if s.since(version10) && !own {
		discarded = before.discardedBy(s)
	}
	if s.since(version13) && own {
		for _, key := range before.endedLocks(s) {
			s.delete(bytesOf(key), revision)
			s.journalLast()
		}
	}
	s.continueAt(revision, now, n, discarded)
}

const (
	countsPerSecond = 1_000_000      // more revisions or ids than a cluster can use
	earliestMs      = 1e12           // in 2001; an earlier clock is not set
	latestMs        = 1 << 52 / 1000 // in 2112
)

// counterAbove returns the revision or id at which a cluster continues the backup of another one. That
// cluster, and any that was rebuilt from its backups, may have used an unknown number of them, but
// fewer than a million per second. So the Unix time in microseconds is above them all. It stays below
// 2^53, which JavaScript's numbers can hold.
func counterAbove(known uint64, nowMs int64) uint64 {
	const blindSkip = 1_000_000_000
	if now := uint64(min(max(0, nowMs), latestMs)) * 1000; nowMs >= earliestMs && now+countsPerSecond > known {
		return max(now, known)
	}
	return known + blindSkip // this clock is behind, or an earlier one was ahead
}

// reassignLeases gives the backup's leases to the current users of the same names. It also advances
// generations, so that a pending revocation of another lease with the same id is rejected.
func (s *State) reassignLeases(then *access.Rules, before *State) {
	if s.since(version11) { // the restore ends all earlier leases
		s.leases.leaseMarks = before.leases.leaseMarks
		for l := range before.leases.from(0) {
			s.leases.endedGeneration = max(s.leases.endedGeneration, l.generation)
		}
	}
	for l := range s.leases.from(0) {
		s.otherSum -= l.hash()
		if old := before.leases.find(l.id); old != nil {
			l.generation = max(l.generation, old.generation) + 1
		}
		l.generation = max(l.generation, s.leases.endedGeneration+1)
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

// noUser is an id that is never assigned to a user. Only root can use what it owns.
const noUser = 1<<64 - 1
