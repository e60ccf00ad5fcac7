package logstoretest

import (
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

// These texts identify kinds of failure, whose errors do not cross the process boundary.
const (
	failedToOpen   = "failed to open"
	failedToAppend = "failed to append after the crash"
	wrongVote      = "vote: got term"
	onHealthyDisk  = "on a healthy disk"
)

// crashCheck opens and checks the store that a crash left. It reports when the store has opened,
// and each state that must survive another power cut.
func crashCheck(open logstore.Opener, o crashOrder, report func(crashReport)) error {
	before, after, _ := crashStates(o)
	s, err := open(o.Dir, logstore.Options{})
	if err != nil {
		return fmt.Errorf("%s: %w", failedToOpen, err)
	}
	report(crashReport{Event: crashOpened})
	got, err := readCrashState(s)
	if err == nil {
		err = got.legal(before, after, o.Promises&AtomicVote != 0)
	}
	if err == nil && o.Restart {
		// Raft acknowledges the entries that it finds without storing them again.
		report(crashReport{Event: crashRecovers, Has: got.String()})
	}
	if err == nil {
		err = got.writeOn(s, after.last+1)
	}
	if err != nil {
		return errors.Join(err, s.Close())
	}
	report(crashReport{Event: crashRecovers, Has: got.String()})
	if err := s.Close(); err != nil {
		return fmt.Errorf("close: %w", err)
	}
	if err := crashCompare(open, o.Dir, got.String()); err != nil {
		return fmt.Errorf("after recovery, more writes and a reopen: %w", err)
	}
	return nil
}

// crashCompare opens the store and checks that its state equals want.
func crashCompare(open logstore.Opener, dir, want string) error {
	s, err := open(dir, logstore.Options{})
	if err != nil {
		return fmt.Errorf("%s: %w", failedToOpen, err)
	}
	got, err := readCrashState(s)
	if err == nil && got.String() != want {
		err = fmt.Errorf("got %s, want %s", got, want)
	}
	return errors.Join(err, s.Close())
}

// errCrashBounds indicates that the bounds of a log are inconsistent.
var errCrashBounds = errors.New("inconsistent bounds")

// readCrashState reads the whole store. A hole is an error, and so is an entry after the
// last one. Raft does not mind a compacted entry that is still readable.
func readCrashState(s logstore.Store) (*crashState, error) {
	got := &crashState{logs: make(map[uint64]*raft.Log)}
	var err error
	if got.first, err = s.FirstIndex(); err != nil {
		return nil, fmt.Errorf("FirstIndex: %w", err)
	}
	if got.last, err = s.LastIndex(); err != nil {
		return nil, fmt.Errorf("LastIndex: %w", err)
	}
	if (got.first == 0) != (got.last == 0) || got.first > got.last || got.last-got.first > 100_000 {
		return nil, fmt.Errorf("%w: the log spans %d to %d", errCrashBounds, got.first, got.last)
	}
	for i := got.first; i <= got.last && i > 0; i++ {
		l := new(raft.Log)
		if err := s.GetLog(i, l); err != nil {
			return nil, fmt.Errorf("the log spans %d to %d, but GetLog(%d) failed: %w", got.first, got.last, i, err)
		}
		got.logs[i] = l
	}
	if err := s.GetLog(got.last+1, new(raft.Log)); err == nil {
		return nil, fmt.Errorf("%w: the log spans %d to %d, but GetLog returns entry %d", errCrashBounds, got.first, got.last, got.last+1)
	}
	return got, got.readVote(s)
}

func (s *crashState) readVote(store logstore.Store) (err error) {
	// The text of the error is checked by a separate rule.
	_, unset := store.Get([]byte("NeverSet"))
	missing := func(err error) bool {
		return err != nil && (err.Error() == "not found" || unset != nil && err.Error() == unset.Error())
	}
	if s.term, err = store.GetUint64(crashCurrentTerm); err != nil && !missing(err) {
		return fmt.Errorf("CurrentTerm: %w", err)
	}
	if s.voteTerm, err = store.GetUint64(crashVoteTerm); err != nil && !missing(err) {
		return fmt.Errorf("LastVoteTerm: %w", err)
	}
	cand, err := store.Get(crashVoteCand)
	if err != nil && !missing(err) {
		return fmt.Errorf("LastVoteCand: %w", err)
	}
	s.voteCand = string(cand)
	return nil
}

// legal returns an error unless a crash between before and after could have left s.
func (s *crashState) legal(before, after *crashState, atomicVote bool) error {
	for i, want := range before.logs {
		// An entry may be missing or different only because of the operation in flight.
		if s.logs[i] == nil && after.logs[i] != nil {
			return fmt.Errorf("acknowledged entry %d (term %d) is lost: the log spans %d to %d, want %d to %d",
				i, want.Term, s.first, s.last, before.first, before.last)
		}
	}
	for i, got := range s.logs {
		old, new := before.logs[i], after.logs[i]
		if old == nil && new == nil {
			return fmt.Errorf("entry %d (term %d) is present but was deleted or never written: the log spans %d to %d, want %d to %d",
				i, got.Term, s.first, s.last, before.first, before.last)
		}
		if (old == nil || !sameCrashEntry(got, old)) && (new == nil || !sameCrashEntry(got, new)) {
			return fmt.Errorf("entry %d differs: got term %d with %d bytes", i, got.Term, len(got.Data))
		}
	}
	return s.legalVote(before, after, atomicVote)
}

func (s *crashState) legalVote(before, after *crashState, atomic bool) error {
	if s.term != before.term && s.term != after.term {
		return fmt.Errorf("CurrentTerm: got %d, want %d or %d", s.term, before.term, after.term)
	}
	oldPair := s.voteTerm == before.voteTerm && s.voteCand == before.voteCand
	newPair := s.voteTerm == after.voteTerm && s.voteCand == after.voteCand
	torn := s.voteTerm == after.voteTerm && s.voteCand == before.voteCand
	if !oldPair && !newPair && (atomic || !torn) {
		return fmt.Errorf(wrongVote+" %d and candidate %q, want %d and %q or %d and %q",
			s.voteTerm, s.voteCand, before.voteTerm, before.voteCand, after.voteTerm, after.voteCand)
	}
	return nil
}

// writeOn writes to a store that was reopened after a crash, and updates s to match.
// index is where an empty log continues.
func (s *crashState) writeOn(store logstore.Store, index uint64) error {
	if s.last > 0 {
		index = s.last + 1
	}
	rng := rand.New(rand.NewPCG(index, 2))
	for i := range uint64(2) {
		l := &raft.Log{Index: index + i, Term: 1 << 40, Data: crashBytes(rng, 700)}
		if err := store.StoreLog(l); err != nil {
			return fmt.Errorf("%s: %w", failedToAppend, err)
		}
		s.add(l)
	}
	s.term, s.voteTerm, s.voteCand = s.term+100, s.voteTerm+100, "after"
	err := errors.Join(
		store.SetUint64(crashCurrentTerm, s.term),
		store.SetUint64(crashVoteTerm, s.voteTerm),
		store.Set(crashVoteCand, []byte(s.voteCand)),
	)
	if err != nil {
		return fmt.Errorf("failed to store a vote after the crash: %w", err)
	}
	return nil
}
