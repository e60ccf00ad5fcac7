package fsm

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/internal/outcome"
	"github.com/forkbikash/keyval/core/internal/rule"
)

// State is the replicated state. Its methods are safe for concurrent use;
// entries are applied one after the other, in the log's order.
type State struct {
	mu       sync.RWMutex
	index    uint64 // of the newest entry applied
	term     uint64
	version  uint32 // see since
	revision uint64
	keys     uint64 // number of live keys
	size     uint64 // bytes that count toward the quota
	sum      uint64 // of the live records' hashes
	otherSum uint64 // of the hashes of leases, sessions and answers
	lastID   uint64 // of a lease or session
	space    *keyspace
	history  history
	hold     hold
	clock    clock
	journal  journal
	quotas   *quotas                      // immutable; nil if there are none and the reserve is unused
	accounts accounts                     // derived from quotas and the keys
	purged   uint64                       // index of the newest entry that purged versions
	cluster  *cluster                     // immutable, replaced by every change
	shared   atomic.Pointer[cluster]      // cluster, for readers that do not hold mu
	access   atomic.Pointer[access.Rules] // also read without mu; never nil
	staged   staged
	restored uint64 // id of the restore that created this state; 0 for none
	leases   leases
	dedup    dedupTable
	pins     []*pin
	kept     keptRevisions
	prefetch prefetch

	bulkFrom      int     // number of keys from which a range is deleted in bulk, and a lease gets its own tree
	chunkKeys     int     // keys that a comparison reads while it holds the lock
	alwaysByKey   bool    // tests set it, so that small histories are read like large ones; see changesIn
	sweeps        int     // minimum sweep budget per entry; 0 disables sweeping
	singleDeletes int     // keys that this entry deleted one by one
	journaled     int     // keys of this entry's range deletions that the journal has taken
	note          *note   // of the current command
	resultKeys    int     // keys in the results of this entry
	unsettled     []*bulk // see settle
	dropped       []*bulk // bulks whose entries are still to be freed
	unswept       atomic.Bool
	successor     *State // see Successor
	donor         donor  // set only while this state is restored
}

// New returns the state before the first entry.
func New() *State {
	s := &State{
		version: version1, kept: keptRevisions{maxBytes: KeptBytes}, bulkFrom: bulkKeys, chunkKeys: pageChunk, sweeps: sweepAtLeast,
		space: newKeyspace(), history: newHistory(),
		leases: leases{keys: map[uint64][]slot{}, trees: map[uint64]*indexTree{}}, dedup: dedupTable{numbers: map[string]int{}},
	}
	s.setCluster(newCluster())
	s.access.Store(&access.Rules{})
	return s
}

// Result is one command's outcome.
type Result struct {
	// Revision of the change, or the newest one when nothing changed.
	Revision uint64
	// Deleted counts what the command removed: keys, purged versions, or the member's record.
	Deleted uint64
	// Written counts the keys that a revert wrote. Skipped counts those that it left out, because
	// of a lease or an incomplete history.
	Written, Skipped uint64
	// Incomplete means that a partial revert may have missed keys that were deleted since its target.
	Incomplete bool
	// ID is the id of the lease, session, user or token that was created.
	ID uint64
	// Succeeded reports whether a transaction's comparisons held. Steps holds the results of the
	// operations in the applied branch, in order.
	Succeeded bool
	Steps     []StepResult
	// Repeated means that a command with this identity was already applied, and that this is its
	// original result.
	Repeated bool
	// Answered is the number of requests with an idempotency key answered so far, including this
	// one. It is 0 for other requests, and before version 2.
	Answered uint64
	// Err is the reason for a rejection: one of this package's errors, possibly wrapped.
	Err error
}

// Entry is a log entry that has commands.
type Entry struct {
	Index, Term uint64
	// Version is the entry's version, from command.VersionOf. 0 means the version of the previous
	// entries.
	Version  uint32
	Commands []*pb.Command
	// Time is when the leader proposed the entry. The zero time has no effect; see [State.Time].
	Time time.Time
}

// ApplyEntry applies the commands of e. Each succeeds or fails independently; results[i] is the
// outcome of e.Commands[i]. It keeps no reference to the commands, and reuses results if that has
// enough capacity.
func (s *State) ApplyEntry(e Entry, results []Result) []Result {
	commands := e.Commands
	results = slices.Grow(results[:0], len(commands))[:len(commands)]
	clear(results)
	if at := slices.IndexFunc(commands, restoresBackup); at >= 0 {
		s.applyAround(at, e, results)
		return results
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.begin(e)
	s.prefetch.keys(s.space, commands)
	s.applyAll(commands, results)
	return results
}

func (s *State) begin(e Entry) {
	s.index, s.term = e.Index, e.Term
	s.upgradeTo(e.Version)
	before := s.clock.now
	s.setTime(e.Time.UnixMilli()) //nolint:forbidigo // the history shows wall-clock times
	if s.clock.now/sharesRenewedEvery != before/sharesRenewedEvery {
		s.renewShares()
	}
	s.inheritLeases()
}

// applyAll applies commands one after the other.
func (s *State) applyAll(commands []*pb.Command, results []Result) {
	before := s.history.next
	s.singleDeletes, s.journaled, s.resultKeys = 0, 0, 0
	for i, c := range commands {
		r := &results[i]
		if r.Err = s.mayApply(c); r.Err != nil {
			r.Revision = s.revision
			continue
		}
		if c.GetSessionId() != 0 || len(c.GetIdempotencyKey()) > 0 {
			r.Err = s.applyOnce(c, r)
		} else {
			r.Err = s.apply(c, r)
		}
		if !r.Repeated {
			r.Revision = s.revision
		}
	}
	s.releaseReserve()
	s.forgetInitialSizes()
	s.compact()
	s.clock.forget(s.history.oldest)
	s.journal.evict(s.cluster.limits.journalBytes)
	if s.sweeps > 0 {
		s.unswept.Store(s.sweep(min(2*int(s.history.next-before), sweepAtMost)+s.sweeps) == 0)
	}
}

// mayApply returns an error unless c may be applied in the current entry.
func (s *State) mayApply(c *pb.Command) error {
	// Entries before version 11 have no tags.
	if term := c.GetTagTerm(); term != 0 && term != s.term && !rule.Off(rule.TagTerm) {
		return outcome.ErrOtherTerm
	}
	return s.authorize(c)
}

// Apply is ApplyEntry for commands that do not come from a log. It uses the version of the previous
// entries.
func (s *State) Apply(index, term uint64, commands []*pb.Command) []Result {
	return s.ApplyInto(nil, index, term, commands)
}

// ApplyInto is like Apply, but reuses results if that has enough capacity.
func (s *State) ApplyInto(results []Result, index, term uint64, commands []*pb.Command) []Result {
	return s.ApplyEntry(Entry{Index: index, Term: term, Commands: commands}, results)
}

// Advance marks an entry without commands, such as a configuration, as applied.
func (s *State) Advance(index, term uint64) {
	s.mu.Lock()
	s.index, s.term = index, term
	s.mu.Unlock()
}

// apply carries out c, or refuses it and changes nothing.
func (s *State) apply(c *pb.Command, r *Result) error {
	if !s.since(version8) {
		return s.applyOp(c, r)
	}
	if len(c.GetMessage()) > MaxMessage {
		return ErrMessage
	}
	before := s.revision
	s.note = s.noteOf(c)
	err := s.applyOp(c, r)
	if s.revision != before {
		s.clock.stamp(s.revision, s.note)
	}
	return err
}

func (s *State) applyOp(c *pb.Command, r *Result) (err error) {
	switch op := c.GetOp().(type) {
	case *pb.Command_Write:
		r.Deleted, err = s.write(writes{mutations: op.Write.GetMutations()})
	case *pb.Command_Txn:
		err = s.transact(op.Txn, s.resultKeys, r)
		s.resultKeys += itemsIn(r.Steps)
	case *pb.Command_Noop:
	case *pb.Command_InitCluster:
		err = s.changeCluster(s.cluster.withID(op.InitCluster.GetClusterId()))
	case *pb.Command_SetMember:
		err = s.changeCluster(s.cluster.withMember(op.SetMember.GetMember()))
	case *pb.Command_RemoveMember:
		before := len(s.cluster.members)
		err = s.changeCluster(s.cluster.withoutMember(op.RemoveMember), nil)
		r.Deleted = uint64(before - len(s.cluster.members))
	case *pb.Command_AnnounceMember:
		err = s.announce(op.AnnounceMember)
	case *pb.Command_WithdrawMember:
		s.setCluster(s.cluster.changed(func(n *cluster) { n.withdraw(op.WithdrawMember.GetEtcdId()) }))
	case *pb.Command_SetMinVersion:
		err = s.changeCluster(s.cluster.withMinVersion(op.SetMinVersion.GetVersion()))
	case *pb.Command_GrantLease:
		r.ID, err = s.grantLease(op.GrantLease, c.GetUser())
	case *pb.Command_KeepLease:
		err = s.keepLease(op.KeepLease.GetId())
	case *pb.Command_RevokeLease:
		r.Deleted, err = s.revokeLease(op.RevokeLease.GetId(), op.RevokeLease.GetGeneration())
	case *pb.Command_AgeLeases:
		err = s.ageLeases(op.AgeLeases)
	case *pb.Command_OpenSession:
		r.ID = s.openSession(c.GetUser())
	case *pb.Command_CloseSession:
		err = s.closeSession(op.CloseSession.GetId())
	case *pb.Command_Configure:
		err = s.configure(op.Configure)
	case *pb.Command_SetEncryption:
		err = s.setEncryption(op.SetEncryption)
	case *pb.Command_ChangeAccess:
		r.ID, err = s.changeAccess(c)
	case *pb.Command_Compact:
		err = s.compactTo(op.Compact)
	case *pb.Command_HoldHistory:
		err = s.changeHold(op.HoldHistory)
	case *pb.Command_Revert:
		err = s.revert(op.Revert, r)
	case *pb.Command_Purge:
		r.Deleted, err = s.purge(op.Purge)
	case *pb.Command_SetQuota:
		err = s.setQuota(op.SetQuota)
	case *pb.Command_ReportArchive:
		err = s.reportArchive(op.ReportArchive)
	case *pb.Command_ForgetArchive:
		err = s.forgetArchive(op.ForgetArchive.GetName())
	case *pb.Command_StageBackup:
		err = s.stage(op.StageBackup)
	default:
		err = ErrUnknownCommand
	}
	return err
}

func (s *State) changeCluster(c *cluster, err error) error {
	if err == nil {
		s.setCluster(c)
	}
	return err
}

// Get returns key's newest version and the state's revision at that moment.
func (s *State) Get(key []byte) (kv KeyValue, revision uint64, found bool) {
	h := s.space.table.hash(key)
	s.mu.RLock()
	revision = s.revision
	var rec record
	if at, ok := s.space.table.find(h, key); ok && !s.bulkDeleted(at) {
		rec = s.space.entry(at).rec
		found = rec.live()
	}
	s.mu.RUnlock()
	if !found {
		return KeyValue{}, revision, false
	}
	return rec.keyValue(), revision, true
}

// Index returns the index and term of the newest applied entry.
func (s *State) Index() (index, term uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.index, s.term
}

// Revision returns the revision of the newest change.
func (s *State) Revision() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.revision
}

// Keys returns the number of keys.
func (s *State) Keys() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.keys
}
