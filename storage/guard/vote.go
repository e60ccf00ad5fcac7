package guard

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/storage/internal/stable"
)

// pair is one vote, or a term without a candidate. Its encoding is: version 1 (1 byte),
// term (8 bytes, big endian), candidate, CRC-32C of all that (4 bytes).
type pair struct {
	term      uint64
	candidate []byte
}

const (
	pairVersion = 1
	pairMinSize = 1 + 8 + 4
)

func (p pair) encode() []byte {
	b := append(make([]byte, 0, pairMinSize+len(p.candidate)), pairVersion)
	b = binary.BigEndian.AppendUint64(b, p.term)
	b = append(b, p.candidate...)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func decodePair(b []byte) (pair, error) {
	if len(b) > 0 && b[0] != pairVersion {
		return pair{}, fmt.Errorf("it has version %d, this program reads version %d", b[0], pairVersion)
	}
	if len(b) < pairMinSize {
		return pair{}, errors.New("it is truncated")
	}
	body, sum := b[:len(b)-4], binary.BigEndian.Uint32(b[len(b)-4:])
	if crc32.Checksum(body, castagnoli) != sum {
		return pair{}, errors.New("its checksum does not match")
	}
	return pair{term: binary.BigEndian.Uint64(body[1:]), candidate: append([]byte{}, body[9:]...)}, nil
}

// unsetKey is a key that is never written.
const unsetKey = "keyval/Unset"

// getGuarded returns the value of one of the guard's keys, which is never saved empty.
// An empty value is a missing key only in a store that reads missing keys that way, as
// raft-wal does. In any other store it is a truncated value, and counts as found.
func getGuarded(s raft.StableStore, key string) (value []byte, found bool, err error) {
	value, err = s.Get([]byte(key))
	if stable.IsNotFound(err) {
		return nil, false, nil
	}
	if err != nil || len(value) > 0 {
		return value, err == nil, err
	}
	if _, err = s.Get([]byte(unsetKey)); stable.IsNotFound(err) {
		return nil, true, nil
	}
	return nil, false, err
}

// voteKeeper saves terms and votes as pairs.
type voteKeeper struct {
	inner     raft.StableStore
	plain     bool           // use Raft's own keys, as an unguarded store does
	highWater *highWaterMark // nil without a mark

	mu          diskMutex
	pendingTerm *uint64 // a vote term waiting for its candidate
}

func (v *voteKeeper) deferTerm(term uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.pendingTerm = &term
}

func (v *voteKeeper) setCurrentTerm(term uint64) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.save(currentTerm, pair{term: term})
}

// setCandidate saves the pair. If no term is buffered, which never happens with Raft, it
// replaces the candidate of the stored vote.
func (v *voteKeeper) setCandidate(candidate []byte) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	p := pair{candidate: candidate}
	if v.pendingTerm != nil {
		p.term = *v.pendingTerm
	} else {
		term, err := lastVote.term(v.inner)
		if err != nil && !stable.IsNotFound(err) {
			return err
		}
		p.term = term
	}
	if err := v.save(lastVote, p); err != nil {
		return err
	}
	v.pendingTerm = nil
	return nil
}

// save stores p and records its term in the mark, in an order that never leaves the mark
// with a later term than the store.
func (v *voteKeeper) save(at termKey, p pair) error {
	store := func() error { return v.inner.Set([]byte(at.guarded), p.encode()) }
	if v.highWater == nil {
		return store()
	}
	steps := []func() error{store, func() error {
		return v.highWater.set(func(r *record) { *at.markField(r) = p.term })
	}}
	if rec := v.highWater.record(); p.term < *at.markField(&rec) {
		slices.Reverse(steps)
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func (v *voteKeeper) candidate() ([]byte, error) {
	p, authoritative, err := lastVote.read(v.inner)
	if err != nil {
		return nil, err
	}
	if !authoritative {
		return v.inner.Get([]byte(voteCandKey))
	}
	return p.candidate, nil
}

// The keys that hashicorp/raft saves its term and its vote under; it does not
// export them.
const (
	currentTermKey = "CurrentTerm"
	voteTermKey    = "LastVoteTerm"
	voteCandKey    = "LastVoteCand"
)

// A termKey pairs the key under which the guard stores a checksummed term with the key
// that Raft uses for it.
type termKey struct {
	guarded, plain string
	markField      func(*record) *uint64 // in the mark
}

var (
	currentTerm = termKey{"keyval/CurrentTerm", currentTermKey, func(r *record) *uint64 { return &r.current }}
	lastVote    = termKey{"keyval/LastVote", voteTermKey, func(r *record) *uint64 { return &r.vote }}
	termKeys    = []termKey{currentTerm, lastVote}
)

// read returns the guard's pair and whether it is authoritative. It is not if it is
// absent, or if Raft's own key holds a later term.
func (k termKey) read(s raft.StableStore) (p pair, authoritative bool, err error) {
	raw, found, err := getGuarded(s, k.guarded)
	if !found {
		return pair{}, false, err
	}
	if p, err = decodePair(raw); err != nil {
		return pair{}, false, fmt.Errorf("%s: %w", k.plain, err)
	}
	plain, err := stable.GetUint64(s, k.plain)
	if err != nil {
		return pair{}, false, err
	}
	return p, plain <= p.term, nil
}

// term returns the authoritative term.
func (k termKey) term(s raft.StableStore) (uint64, error) {
	p, authoritative, err := k.read(s)
	if err != nil {
		return 0, err
	}
	if !authoritative {
		return s.GetUint64([]byte(k.plain))
	}
	return p.term, nil
}

// checkTerms returns an error if a saved term or vote was lost. A newer value under
// Raft's own keys while the guard is on means that the store is damaged or was used
// without its guard.
func checkTerms(dir string, s raft.StableStore, rec record) error {
	for _, k := range termKeys {
		_, authoritative, err := k.read(s)
		if err != nil {
			return lossError{fmt.Errorf("log store in %s is damaged: %w: %s", dir, err, remedy)}
		}
		got, err := k.term(s)
		if err != nil && !stable.IsNotFound(err) {
			return err
		}
		if want := *k.markField(&rec); got < want {
			return lossError{fmt.Errorf("%s %d had been saved, but the log store in %s has %d: %s", k.plain, want, dir, got, remedy)}
		}
		if rec.owned && !authoritative && got != 0 {
			return fmt.Errorf("%s is %d in %s, which the guard did not save: if a program has used the store without its guard, "+
				"remove %s there and open it once with the guard off; otherwise it is damaged: %s", k.plain, got, dir, FileName, remedy)
		}
	}
	return nil
}

// importTerms copies the term and vote that an unguarded store saved to the guard's keys,
// and records them in rec.
func importTerms(s raft.StableStore, rec *record) error {
	for _, k := range termKeys {
		p, authoritative, err := k.read(s)
		if err != nil {
			return err
		}
		if !authoritative {
			if p.term, err = stable.GetUint64(s, k.plain); err != nil {
				return err
			}
			if p.term == 0 {
				continue
			}
			if p.candidate, err = k.plainCandidate(s); err != nil {
				return err
			}
			if err := s.Set([]byte(k.guarded), p.encode()); err != nil {
				return err
			}
		}
		*k.markField(rec) = p.term
	}
	rec.owned = true
	return nil
}

// plainCandidate returns the candidate stored under Raft's own key. The current term has
// no candidate.
func (k termKey) plainCandidate(s raft.StableStore) ([]byte, error) {
	if k.plain != voteTermKey {
		return nil, nil
	}
	return stable.Get(s, voteCandKey)
}

// Unguard prepares a store that [Wrap] guarded for unguarded use, by writing the term and
// vote back to Raft's own keys. It leaves the entries alone: a store that [Opener] guarded
// needs [Off]. s is the underlying store, not the result of Wrap. After a crash
// during Unguard the guard's keys are still authoritative, so the caller must treat the
// store as guarded until Unguard returns nil. It is idempotent. The guard's keys remain,
// and are ignored once the unguarded store has saved a later term.
func Unguard(s raft.StableStore) error {
	for _, k := range termKeys {
		if err := k.writeBack(s); err != nil {
			return fmt.Errorf("remove the guard: %w", err)
		}
	}
	return nil
}

func (k termKey) writeBack(s raft.StableStore) error {
	p, authoritative, err := k.read(s)
	if err != nil || !authoritative {
		return err
	}
	if k.plain == voteTermKey {
		// Write the candidate first, because the term is what makes these keys
		// authoritative. Otherwise a crash could pair the term with an older candidate,
		// which is exactly the torn vote that the guard prevents.
		if err := s.Set([]byte(voteCandKey), p.candidate); err != nil {
			return err
		}
	}
	return s.SetUint64([]byte(k.plain), p.term)
}
