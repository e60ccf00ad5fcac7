package logstoretest

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
)

// A model is what a store must hold, and what it may hold because a call failed or has not
// returned. It also has what Raft would remember.
type model struct {
	slots []slot // by index

	// Each key has its acknowledged value, and then those of calls that are in doubt.
	terms, voteTerms []uint64
	votes            []call

	term    uint64 // the highest so far
	next    uint64 // the index of the next entry
	floor   uint64 // the last index that a snapshot covers
	highest uint64 // the last index that was ever written
	failed  call   // an append or a deletion that Raft must repeat, if Kind is not 0
	wrote   bool   // whether any call was acknowledged
}

// A slot is an index of the log.
type slot struct {
	index, term uint64
	sum         uint32
	others      []uint32 // sums of earlier entries that may still be there
	step        int      // that wrote it
	doubt       bool     // it may be missing
	unread      bool
}

func newModel() model {
	return model{terms: []uint64{0}, voteTerms: []uint64{0}, votes: []call{{}}, term: 1, next: 1}
}

func (m *model) clone() model {
	c := *m
	c.slots, c.terms, c.voteTerms, c.votes = slices.Clone(m.slots), slices.Clone(m.terms), slices.Clone(m.voteTerms), slices.Clone(m.votes)
	return c
}

// find returns the position of the first slot at or after index, and whether it has that index.
func (m *model) find(index uint64) (int, bool) {
	return slices.BinarySearchFunc(m.slots, index, func(s slot, index uint64) int { return cmp.Compare(s.index, index) })
}

// between returns the slots from low to high, inclusive.
func (m *model) between(low, high uint64) []slot {
	from, _ := m.find(low)
	to, _ := m.find(high + 1)
	return m.slots[from:max(from, to)]
}

func (m *model) inDoubt() bool {
	return len(m.terms)+len(m.votes) > 2 || slices.ContainsFunc(m.slots, func(s slot) bool { return s.doubt })
}

// begin notes that a call of a step may take effect.
func (m *model) begin(c call, step int) {
	m.term = max(m.term, c.Term)
	switch c.Kind {
	case stepTerm:
		m.terms = append(m.terms, c.Term)
	case stepVote:
		m.voteTerms, m.votes = append(m.voteTerms, c.Term), append(m.votes, c)
	case stepAppend:
		for i := c.Low; i <= c.High; i++ {
			s := slot{index: i, term: c.Term, sum: sumOf(c.entry(i)), step: step, doubt: true, unread: true}
			if at, ok := m.find(i); ok {
				s.others = append(slices.Clip(m.slots[at].others), m.slots[at].sum)
				m.slots[at] = s
			} else {
				m.slots = slices.Insert(m.slots, at, s)
			}
		}
		m.highest = max(m.highest, c.High)
	default:
		doomed := m.between(c.Low, c.High)
		for i := range doomed {
			doomed[i].doubt = true
		}
		if c.Kind != stepReplace {
			m.floor = max(m.floor, c.High, c.Snapshot)
			m.next = max(m.next, m.floor+1)
		}
	}
}

// end notes the result of a call that has begun.
func (m *model) end(c call, r result) {
	if c.Kind == m.failed.Kind {
		m.failed = call{}
	}
	if r.Err != "" {
		if c.Kind == stepReplace || c.Kind == stepSnapshot || c.Kind == stepAppend {
			m.failed = c
		}
		return
	}
	m.wrote = true
	switch c.Kind {
	case stepTerm:
		m.terms = []uint64{c.Term}
	case stepVote:
		m.voteTerms, m.votes = []uint64{c.Term}, []call{c}
	case stepAppend:
		stored := m.between(c.Low, c.High)
		for i := range stored {
			stored[i].doubt, stored[i].others = false, nil
		}
		m.next = c.High + 1
	default:
		m.slots = slices.DeleteFunc(m.slots, func(s slot) bool { return r.Made && r.Low <= s.index && s.index <= r.High })
		if c.Kind == stepReplace {
			m.next, m.failed = c.Low, call{}
		}
	}
}

// adopt takes what a restarted store has for the truth, as Raft does. The reply has passed check.
func (m *model) adopt(a reply, monotonic bool) {
	first, last := a.Bounds[0][0], a.Bounds[0][1]
	m.slots = m.between(first, last)
	for _, r := range a.Readings {
		if at, ok := m.find(r.Index); ok {
			m.slots[at].sum, m.slots[at].term = r.Sum, r.Term
		}
	}
	for i := range m.slots {
		m.slots[i].doubt, m.slots[i].others = false, nil
	}
	if monotonic && last > 0 {
		m.floor = min(m.floor, last)
	}
	m.next, m.failed = max(last, m.floor)+1, call{}
	m.terms, m.voteTerms, m.votes = []uint64{a.Votes.Term}, []uint64{a.Votes.VoteTerm}, []call{m.votes[m.voteFor(a.Votes.Candidate)]}
}

// sample returns indexes to read: those that were never read, those around both ends, and about
// n of the others.
func (m *model) sample(r *rand.Rand, n int) (indexes []uint64) {
	const ends = 4
	stride := max(1, len(m.slots)/max(1, n))
	offset := r.IntN(stride)
	for i, s := range m.slots {
		edge := i < ends || i >= len(m.slots)-ends || s.doubt != m.slots[i-1].doubt || s.doubt != m.slots[i+1].doubt
		if edge || s.unread || len(s.others) > 0 || i%stride == offset {
			indexes = append(indexes, s.index)
		}
	}
	if len(m.slots) > 0 {
		indexes = append(indexes, max(m.slots[0].index-1, 1), m.slots[len(m.slots)-1].index+1)
	}
	indexes = append(indexes, max(m.highest, 1), m.next+1)
	if r.IntN(4) == 0 {
		slices.Reverse(indexes) // as a leader searches for a follower's last entry
	}
	return indexes
}

// readError returns the first error of a read that should have worked.
func (m *model) readError(a reply) error {
	if a.ReadErr != "" {
		return fmt.Errorf("FirstIndex or LastIndex fails: %s", a.ReadErr)
	}
	for _, r := range a.Readings {
		at, known := m.find(r.Index)
		// Without Votes, writes were running, and an entry that they delete may be unreadable.
		within := a.Votes != nil && a.Bounds[0][0] > 0 && r.Index <= a.Bounds[0][1]
		if r.Err != "" && (within || known && !m.slots[at].doubt) {
			return fmt.Errorf("GetLog(%d) fails: %s", r.Index, r.Err)
		}
	}
	// The error for a key that was never set has its own rule.
	for i, set := range []bool{m.terms[0] > 0, m.voteTerms[0] > 0, m.votes[0].Term > 0} {
		if a.Votes != nil && a.Votes.Errs[i] != "" && set {
			return fmt.Errorf("reading %s fails: %s", []string{currentTerm, voteTerm, voteCand}[i], a.Votes.Errs[i])
		}
	}
	return nil
}

// check returns an error if the store gave a wrong answer. It ignores reads that failed. Unless
// exact is set, it only looks for what is lost or changed, because calls were running or have failed.
func (m *model) check(a reply, exact bool) error {
	if a.Changed != 0 {
		return fmt.Errorf("entry %d changed in the caller's memory after the store had returned", a.Changed)
	}
	var first, last uint64
	for _, b := range a.Bounds {
		first, last = b[0], b[1]
		for _, s := range m.slots {
			if !s.doubt && first == 0 {
				return fmt.Errorf("%s is lost: FirstIndex is 0, as for an empty log", s)
			}
			if !s.doubt && (s.index < first || s.index > last) {
				return fmt.Errorf("%s is lost: the log spans %d to %d", s, first, last)
			}
		}
		for _, index := range b {
			if _, ok := m.find(index); exact && !ok && (first > 0 || last > 0) {
				return fmt.Errorf("the log spans %d to %d, but entry %d was deleted or never written", first, last, index)
			}
		}
	}
	for _, r := range a.Readings {
		at, known := m.find(r.Index)
		found := r.Err == "" && !r.Missing
		switch {
		case exact && found && r.Index > last && r.Index > m.floor:
			return fmt.Errorf("the log ends at %d, but GetLog returns entry %d (term %d)", last, r.Index, r.Term)
		case !known:
		case r.Missing && !m.slots[at].doubt:
			return fmt.Errorf("%s is lost: GetLog returns raft.ErrLogNotFound", m.slots[at])
		case r.Missing && exact && first <= r.Index && r.Index <= last:
			return fmt.Errorf("the log spans %d to %d, but has a hole at %d", first, last, r.Index)
		case found && r.Sum != m.slots[at].sum && !slices.Contains(m.slots[at].others, r.Sum):
			return fmt.Errorf("%s differs: GetLog returns term %d with checksum %x, want %x", m.slots[at], r.Term, r.Sum, m.slots[at].sum)
		}
	}
	if a.Votes == nil || a.Votes.Errs != [3]string{} && m.readError(reply{Votes: a.Votes}) != nil {
		return nil
	}
	return m.checkVotes(*a.Votes)
}

func (s slot) String() string {
	return fmt.Sprintf("entry %d (term %d) of step %d", s.index, s.term, s.step)
}

// voteFor returns the position in m.votes of the vote for a candidate, or -1.
func (m *model) voteFor(candidate []byte) int {
	return slices.IndexFunc(m.votes, func(c call) bool {
		return c.Term == 0 && len(candidate) == 0 || c.Term > 0 && slices.Equal(c.candidate(), candidate)
	})
}

func (m *model) checkVotes(v votes) error {
	if !slices.Contains(m.terms, v.Term) {
		return fmt.Errorf("the term is lost: %s is %d, want %d", currentTerm, v.Term, m.terms[0])
	}
	if i := m.voteFor(v.Candidate); i < 0 || !slices.Contains(m.voteTerms, v.VoteTerm) || m.votes[i].Term > v.VoteTerm {
		return fmt.Errorf("the vote of term %d is lost: got term %d and the candidate %.20q of %d bytes", m.voteTerms[0], v.VoteTerm, v.Candidate, len(v.Candidate))
	}
	return nil
}

var errHalfVote = errors.New("the store has the term of a new vote with the candidate of the old one")

// halfVote reports whether an interrupted vote has left only its term. v has passed checkVotes.
func (m *model) halfVote(v votes) bool {
	return v.VoteTerm != m.voteTerms[0] && m.votes[m.voteFor(v.Candidate)].Term != v.VoteTerm
}
