package fsm

import (
	"fmt"
	"time"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/internal/rule"
)

// A lease is inherited if its last grant or renewal in the log is from an earlier term. A leader renews
// such a lease only through the log. So while a lease stays inherited, it has had no renewal in this
// term, and the leader can count its own time against all such leases with one command.

// leaseAge is zero unless a lease is inherited. Both fields are in milliseconds.
type leaseAge struct {
	inherited int64  // when it was first inherited, on the history's clock
	elapsed   uint64 // what leaders have counted since, up to the TTL
}

// hash is added to the hash of the lease. It is cheap, because one entry may change all ages.
func (a leaseAge) hash(id uint64) uint64 {
	if a == (leaseAge{}) {
		return 0
	}
	return mix(id, mix(uint64(a.inherited), a.elapsed))
}

// leaseMarks are the high-water marks of all leases. They are zero before version 11.
type leaseMarks struct {
	// term is that of the newest entry with commands. State.term also follows Raft's own entries,
	// which not every replica sees.
	term uint64
	// endedGeneration is the highest generation of a lease that has ended. New leases begin above it,
	// so that a pending revocation cannot hit another lease with the same id.
	endedGeneration uint64
}

// setAge replaces the age of a lease in the table.
func (s *State) setAge(l *lease, age leaseAge) {
	s.otherSum += age.hash(l.id) - l.age.hash(l.id)
	l.age = age
}

// inheritLeases marks all leases as inherited if the current entry begins a term.
func (s *State) inheritLeases() {
	if s.leases.term == s.term || !s.since(version11) {
		return
	}
	s.leases.term = s.term
	for l := range s.leases.from(0) {
		if l.age.inherited == 0 {
			s.setAge(l, leaseAge{max(1, s.clock.now), l.age.elapsed})
		}
	}
}

func (s *State) ageLeases(c *pb.AgeLeases) error {
	if !s.since(version11) {
		return fmt.Errorf("%w: aging leases requires version %d", ErrMinVersion, version11)
	}
	if c.GetTerm() != s.term && !rule.Off(rule.AgeTerm) {
		return nil // a lease may have been renewed since, and inherited again
	}
	for l := range s.leases.from(0) {
		if l.age.inherited != 0 || rule.Off(rule.AgeInherited) {
			s.setAge(l, leaseAge{l.age.inherited, l.age.elapsed + min(c.GetElapsedMs(), l.ttl-l.age.elapsed)})
		}
	}
	return nil
}

// restartLeases gives each lease its full TTL, because a backup or a survivor's log may lack renewals.
func (s *State) restartLeases() {
	for l := range s.leases.from(0) {
		s.setAge(l, leaseAge{})
	}
}

// LeaseInherited reports whether the last grant or renewal of a lease in the log is from an earlier
// term, and for how long that had been so at the newest entry. The duration comes from the leaders' wall
// clocks, so no expiry may rely on it. Before version 11, no lease is inherited.
func (s *State) LeaseInherited(id uint64) (since time.Duration, inherited bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	l := s.leases.find(id)
	if l == nil || l.age.inherited == 0 {
		return 0, false
	}
	return time.Duration(min(max(0, s.clock.now-l.age.inherited), maxTTL)) * time.Millisecond, true
}
