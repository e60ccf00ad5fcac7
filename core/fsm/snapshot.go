package fsm

import (
	"errors"
	"io"
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

// Snapshot is the state at the time [State.Snapshot] was called. It costs almost nothing until keys
// change; then it retains their old versions. It must be released.
type Snapshot struct {
	state   *State
	pin     *pin
	cluster *cluster
	quotas  *quotas
	version uint32
	others  others
	summary func() Summary
	done    atomic.Bool
}

// Snapshot pins the current state.
func (s *State) Snapshot() *Snapshot { return s.snapshot(true) }

// Backup is like [State.Snapshot], but leaves out the [Upload], which only replicas need.
func (s *State) Backup() *Snapshot { return s.snapshot(false) }

func (s *State) snapshot(withUpload bool) *Snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, others, sums := s.pin(), s.copyOthers(), s.sums()
	if !withUpload {
		others.staged, sums.staged = staged{}, 0
	}
	return &Snapshot{state: s, pin: p, cluster: s.cluster, quotas: s.quotas, version: s.version, others: others, summary: sync.OnceValue(s.summaryLater(p, sums))}
}

// Summary returns the summary of the pinned state.
func (sn *Snapshot) Summary() Summary { return sn.summary() }

// Release gives up the pin, and drops what only this snapshot kept. Further
// calls do nothing. It must not be called while WriteTo runs.
func (sn *Snapshot) Release() {
	if !sn.done.Swap(true) {
		sn.state.unpin(sn.pin)
	}
}

// WriteTo writes the pinned state in the format that [Restore] reads. Entries may be applied, and
// this or other snapshots written, concurrently.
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

// Drain is like [Snapshot.WriteTo] followed by [Snapshot.Release], but needs less memory, because it
// retains no version that it has written. It must not be called while WriteTo runs.
func (sn *Snapshot) Drain(w io.Writer) (int64, error) {
	defer sn.Release()
	sn.pin.draining = true
	return sn.WriteTo(w)
}

// Urgent reports whether so many keys have changed that the snapshot should be written without pauses,
// to free their old versions.
func (sn *Snapshot) Urgent() bool { return sn.state.urgent(sn.pin) }

func (sn *Snapshot) write(b *blockWriter) error {
	if err := b.start(sn.version); err != nil {
		return err
	}
	summary := sn.summary()
	if err := b.message(blockSnapshotHeader, sn.header(summary)); err != nil {
		return err
	}
	var written writtenVersions
	if sn.version >= version9 {
		written = largeVersions(&sn.others.journal)
	}
	keys := recordWriter{b: b, kind: blockKeys, written: written}
	for c := (cursor{state: sn.state, pin: sn.pin}); c.next(); {
		for _, rec := range c.records {
			if err := keys.write(rec); err != nil {
				return err
			}
		}
	}
	if err := keys.flush(); err != nil {
		return err
	}
	changes := recordWriter{b: b, kind: blockChangeLog, raw: keys.raw, written: written}
	for rec := range sn.state.changesOf(sn.pin) {
		if err := changes.write(rec); err != nil {
			return err
		}
	}
	if err := changes.flush(); err != nil {
		return err
	}
	if err := (&othersWriter{b: b}).write(&sn.others); err != nil {
		return err
	}
	if sn.version >= version8 {
		if err := (&journalWriter{b: b, written: written}).write(&sn.others.clock, &sn.others.journal, sn.version); err != nil {
			return err
		}
	}
	for _, p := range sn.others.staged.parts {
		if err := b.message(blockStaged, &snapshotpb.Staged{Id: sn.others.staged.id, Part: p.data}); err != nil {
			return err
		}
	}
	return b.message(blockTrailer, &snapshotpb.Trailer{Keys: summary.Keys, Checksum: summary.Checksum})
}

// changesOf yields the changes that p holds, and the deletions of a bulk one by one.
func (s *State) changesOf(p *pin) iter.Seq[record] {
	return func(yield func(record) bool) {
		log := &p.history
		for n, more := log.floor, true; more && n < log.next; n++ {
			if rec := log.change(n).rec; !rec.empty() {
				more = yield(rec)
			} else {
				more = s.yieldBulk(log.bulk(n), yield)
			}
			if p.draining && (n+1)%blockChanges == 0 {
				log.blocks[n/blockChanges-log.first/blockChanges] = nil
			}
		}
	}
}

// yieldBulk yields the tombstones of a bulk, and reports whether yield wants more.
func (s *State) yieldBulk(b *bulk, yield func(record) bool) bool {
	var deleted []record
	for from, more := "", true; more; more = from != "" {
		s.mu.RLock()
		slots, next := b.trees.take(from, scanChunk)
		deleted, from = deleted[:0], next
		for _, at := range slots {
			deleted = append(deleted, newTombstone(s.space.entries.key(at), b.revision))
		}
		s.mu.RUnlock()
		for _, rec := range deleted {
			if !yield(rec) {
				return false
			}
		}
	}
	return true
}

func (sn *Snapshot) header(summary Summary) *snapshotpb.Header {
	quotas, baselines := sn.quotas.messages()
	return &snapshotpb.Header{
		Index:               summary.Index,
		Term:                summary.Term,
		Revision:            summary.Revision,
		OldestRevision:      sn.pin.history.oldest,
		ClusterId:           sn.cluster.id,
		MinVersion:          sn.cluster.minVersion,
		Members:             sn.cluster.members,
		Announcements:       sn.cluster.announced,
		Predecessors:        sn.cluster.predecessors,
		Archives:            sn.cluster.archives,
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
		Compacted:           sn.pin.history.compacted,
		HistoryHeld:         sn.others.hold.active,
		HoldRenewed:         sn.others.hold.renewed,
		HoldMaxBytes:        sn.others.hold.maxBytes,
		TimeMs:              sn.others.clock.wall(sn.others.clock.now),
		Purged:              sn.others.purged,
		Quotas:              quotas,
		Baselines:           baselines,
		LeaseTerm:           sn.others.marks.term,
		EndedGeneration:     sn.others.marks.endedGeneration,
		RewrittenKeys:       sn.pin.history.rewrittenKeys(),
	}
}

// recordWriter gathers records into blocks.
type recordWriter struct {
	b       *blockWriter
	kind    byte
	raw     []byte
	written writtenVersions
}

func (w *recordWriter) write(rec record) error {
	w.written.note(rec)
	if w.raw = appendKey(w.raw, rec); len(w.raw) < blockTarget && !w.ends(rec) {
		return nil
	}
	return w.flush()
}

// ends reports whether a block may end after a record. This depends only on the record, so the same
// records fall into the same blocks whatever changed before them.
func (w *recordWriter) ends(rec record) bool {
	if len(w.raw) < blockMin {
		return false
	}
	hash := xxhash.Sum64String(rec.key())
	if w.kind == blockChangeLog {
		hash = (hash ^ rec.mod()) * 0x9e3779b97f4a7c15
	}
	return hash>>32 < uint64(rec.size())*(1<<32/blockMean)
}

func (w *recordWriter) flush() error {
	if len(w.raw) == 0 {
		return nil
	}
	err := w.b.payload(w.kind, w.raw)
	w.raw = w.raw[:0]
	return err
}

// scanChunk bounds how many entries are examined while holding the lock.
const scanChunk = 256

// cursorBytes is the size of records from which a cursor ends a chunk, because it keeps them alive.
const cursorBytes = 1 << 20

// cursor iterates over the records of a pin's base state in key order, a chunk at a time.
type cursor struct {
	state   *State
	pin     *pin
	records []record
	from    string // every key below this one was listed
	end     bool
}

// next collects the next chunk of records, which may be empty. It returns false after the last
// chunk.
func (c *cursor) next() bool {
	if c.end {
		return false
	}
	s := c.state
	clear(c.records)
	c.records = c.records[:0]
	s.mu.RLock()
	defer s.mu.RUnlock()
	found, next := s.listedBefore(c.pin.history.floor).take(c.from, scanChunk)
	size := 0
	for i, at := range found {
		// A key that was deleted in bulk can have several slots, which belong in one chunk.
		if size >= cursorBytes && s.space.entries.key(at) != s.space.entries.key(found[i-1]) {
			found, next = found[:i], s.space.entries.key(at)
			break
		}
		if rec, live := s.pinned(c.pin, at); live {
			c.records, size = append(c.records, rec), size+rec.size()
		}
	}
	if c.pin.draining {
		c.pin.pass(found, next)
	}
	c.from, c.end = next, next == ""
	return true
}

// others is the rest of a snapshot, apart from keys and members. It is small or immutable, so it is
// copied when the snapshot is taken.
type others struct {
	lastID   uint64
	answered uint64
	leases   []lease
	marks    leaseMarks
	sessions []session
	keyed    answers
	access   *access.Rules
	staged   staged
	restored uint64
	hold     hold
	clock    clock
	journal  journal
	purged   uint64
}

func (s *State) copyOthers() others {
	o := others{
		lastID: s.lastID, answered: s.dedup.answered, leases: s.leases.list(), marks: s.leases.leaseMarks,
		sessions: slices.Clone(s.dedup.sessions), keyed: s.dedup.keyed.clone(), access: s.Access(),
		staged: s.staged, restored: s.restored, hold: s.hold,
		clock: s.clock.view(), journal: s.journal.view(), purged: s.purged,
	}
	for i := range o.sessions {
		o.sessions[i].answers = o.sessions[i].answers.clone()
	}
	return o
}

// othersWriter writes others in blocks.
type othersWriter struct {
	b    *blockWriter
	m    snapshotpb.Others
	size int
}

func (w *othersWriter) write(o *others) error {
	for _, l := range o.leases {
		w.m.Leases = append(w.m.Leases, &snapshotpb.Lease{
			Id: l.id, TtlMs: l.ttl, Generation: l.generation, Owner: l.owner, InheritedMs: l.age.inherited, ElapsedMs: l.age.elapsed,
		})
		if err := w.added(leaseBytes); err != nil {
			return err
		}
	}
	for i := range o.sessions {
		own := &o.sessions[i]
		w.m.Sessions = append(w.m.Sessions, &snapshotpb.Session{Id: own.id, Used: own.used, Acknowledged: own.acknowledged, Owner: own.owner})
		if err := w.answers(own.answers.list()); err != nil {
			return err
		}
	}
	if err := w.answers(o.keyed.list()); err != nil {
		return err
	}
	if err := w.rules(o.access.Records()); err != nil {
		return err
	}
	return w.flush()
}

// rules writes roles, users and tokens, in dependency order.
func (w *othersWriter) rules(r access.Records) error {
	for _, role := range r.Roles {
		w.m.Roles = append(w.m.Roles, role)
		if err := w.added(proto.Size(role)); err != nil {
			return err
		}
	}
	for _, u := range r.Users {
		w.m.Users = append(w.m.Users, u)
		if err := w.added(proto.Size(u)); err != nil {
			return err
		}
	}
	for _, t := range r.Tokens {
		w.m.Tokens = append(w.m.Tokens, t)
		if err := w.added(proto.Size(t)); err != nil {
			return err
		}
	}
	return nil
}

func (w *othersWriter) answers(answers []answer) error {
	for _, a := range answers {
		w.m.Answers = append(w.m.Answers, &snapshotpb.Answer{
			Session: a.session, Request: a.request, Key: []byte(a.key), Fingerprint: a.fingerprint, Result: []byte(a.result), User: a.user,
		})
		if err := w.added(int(a.bytes())); err != nil {
			return err
		}
	}
	return w.added(answerBytes)
}

func (w *othersWriter) added(size int) error {
	if w.size += size; w.size < blockTarget {
		return nil
	}
	return w.flush()
}

func (w *othersWriter) flush() error {
	if w.size == 0 {
		return nil
	}
	err := w.b.message(blockOthers, &w.m)
	w.m.Reset()
	w.size = 0
	return err
}

// others restores a block of others.
func (rs *restorer) others(raw []byte) error {
	var m snapshotpb.Others
	if err := unmarshalKnown(raw, &m); err != nil {
		return err
	}
	for _, l := range m.GetLeases() {
		if l.GetId() > rs.lastID && !rs.since(version4) || l.GetGeneration() == 0 || l.GetId() <= rs.leases.highestID() {
			return errors.New("its leases are invalid")
		}
		rs.addLease(lease{l.GetId(), l.GetTtlMs(), l.GetGeneration(), l.GetOwner(), leaseAge{l.GetInheritedMs(), l.GetElapsedMs()}})
	}
	for _, own := range m.GetSessions() {
		if n := len(rs.dedup.sessions); own.GetId() > rs.lastID || own.GetId() == 0 || n > 0 && own.GetId() <= rs.dedup.sessions[n-1].id {
			return errors.New("its sessions are invalid")
		}
		rs.addSession(session{id: own.GetId(), used: own.GetUsed(), acknowledged: own.GetAcknowledged(), owner: own.GetOwner()})
	}
	for _, a := range m.GetAnswers() {
		if err := rs.answer(answer{a.GetSession(), a.GetRequest(), string(a.GetKey()), a.GetFingerprint(), string(a.GetResult()), a.GetUser()}); err != nil {
			return err
		}
	}
	rs.rules.Roles = append(rs.rules.Roles, m.GetRoles()...)
	rs.rules.Users = append(rs.rules.Users, m.GetUsers()...)
	rs.rules.Tokens = append(rs.rules.Tokens, m.GetTokens()...)
	return nil
}

func (rs *restorer) answer(a answer) error {
	if err := unmarshalKnown(bytesOf(a.result), &snapshotpb.Result{}); err != nil {
		return err
	}
	if a.session == 0 {
		if _, known := rs.dedup.numbers[a.key]; known || a.key == "" {
			return errors.New("its remembered responses are invalid")
		}
		rs.rememberKeyed(a)
		return nil
	}
	at, found := rs.dedup.find(a.session)
	if !found {
		return ErrNoSession
	}
	own := &rs.dedup.sessions[at]
	before := own.answers.list()
	n := len(before)
	if a.request <= own.acknowledged || n > 0 && a.request <= before[n-1].request || n == maxUnacknowledged {
		return errors.New("its remembered responses are invalid")
	}
	own.answers.insert(n, a)
	rs.noteAnswer(own, &a)
	return nil
}
