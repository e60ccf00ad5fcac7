package fsm

import (
	"math"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// hold extends the history for a client that compacts it, as Kubernetes' API server does. Such a
// client expects every revision since its last compaction, so the default limits give way to a byte
// budget. Each compaction begins or renews the hold. The state has no clock, so the leader releases
// a hold that is not renewed, as it revokes a lease.
type hold struct {
	active   bool
	renewed  uint64 // the state's revision at the last renewal
	maxBytes uint64 // the leader's cap on the budget; 0 for none
}

// budgetShare is the inverse of the share of the quota that a held history may use.
const budgetShare = 4

// HistoryLimits are the limits on the history that are in effect.
type HistoryLimits struct {
	Revisions uint64 // 0 means no limit
	Bytes     uint64 // of superseded versions

	// Held reports whether the history is kept for a client that compacts it. Renewed is the
	// revision at which the hold was last renewed.
	Held    bool
	Renewed uint64
	// Budget is the number of bytes that the quota allows a held history, or 0 if history_bytes was
	// set. Cap, unless 0, lowers the budget. Neither lowers Bytes below history_bytes.
	Budget, Cap uint64
}

// HistoryLimits returns the limits on the history that are in effect. They differ from the settings
// while a client compacts the history.
func (s *State) HistoryLimits() HistoryLimits {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.historyLimits()
}

func (s *State) historyLimits() HistoryLimits {
	set := &s.cluster.limits
	l := HistoryLimits{
		Revisions: set.historyRevisions, Bytes: set.historyBytes,
		Held: s.hold.active, Renewed: s.hold.renewed, Cap: s.hold.maxBytes,
	}
	if !l.Held {
		return l
	}
	if set.defaultRevisions {
		l.Revisions = 0
	}
	if set.defaultBytes {
		l.Budget = s.historyBudget()
		l.Bytes = max(l.Bytes, min(l.Budget, orUnlimited(l.Cap)))
	}
	return l
}

// historyBudget returns a share of the quota, but no more than the keys leave free. A node with
// enough memory for the quota thus has enough for the history, and a backup can still be staged.
func (s *State) historyBudget() uint64 {
	quota := s.cluster.limits.quota
	if quota == 0 {
		return max(defaultQuota, s.size) / budgetShare
	}
	return min(quota/budgetShare, quota-min(quota, s.size))
}

// HeldBytes returns how much of the history only the hold keeps: what its release would discard.
func (s *State) HeldBytes() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !s.hold.active {
		return 0
	}
	usual := s.history // a copy, which shares the immutable changes
	s.limit(&usual, HistoryLimits{Revisions: s.cluster.limits.historyRevisions, Bytes: s.cluster.limits.historyBytes})
	return s.history.bytes() - usual.bytes()
}

// ShrinkHistory discards one part of the history, and reports whether any was left: first what only the hold
// keeps, then the rest of the recent history, and then the journal. It is for a backup that is to take less
// memory, and must not be called on a replica.
func (s *State) ShrinkHistory() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	oldest, journal := s.history.oldest, s.journal.bytes
	s.hold.active = false
	if s.compact(); s.history.oldest == oldest {
		s.limit(&s.history, HistoryLimits{})
	}
	if s.history.oldest == oldest {
		s.journal.evict(0)
	}
	s.clock.forget(s.history.oldest)
	s.sweep(math.MaxInt)
	return s.history.oldest != oldest || s.journal.bytes != journal
}

func orUnlimited(limit uint64) uint64 {
	if limit == 0 {
		return math.MaxUint64
	}
	return limit
}

func (s *State) renewHold() {
	if s.since(version7) {
		s.hold.active, s.hold.renewed = true, s.revision
	}
}

// changeHold applies a leader's change to the hold. A renewal that was applied before a release
// wins.
func (s *State) changeHold(c *pb.HoldHistory) error {
	if !s.since(version7) {
		return ErrMinVersion
	}
	switch change := c.GetChange().(type) {
	case *pb.HoldHistory_Renew:
		s.renewHold()
	case *pb.HoldHistory_Release:
		s.hold.active = s.hold.active && change.Release != s.hold.renewed
	case *pb.HoldHistory_MaxBytes:
		s.hold.maxBytes = change.MaxBytes
	default:
		return ErrUnknownCommand
	}
	return nil
}

// appendTo appends the hold to the input of the checksum.
func (h hold) appendTo(b []byte) []byte {
	if h.active {
		b = appendFrame(b, 'H', 1)
	}
	return appendFrame(appendFrame(b, 'R', h.renewed), 'M', h.maxBytes)
}
