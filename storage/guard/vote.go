package guard

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/hashicorp/raft"
)

// notFound is what hashicorp/raft compares the text of a miss with.
const notFound = "not found"

// pair is one vote, or a term without candidate. Its form: version 1 (1 byte), term
// (8 bytes, big endian), candidate, CRC-32C of all that (4 bytes).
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
		return pair{}, errors.New("it is cut short")
	}
	body, sum := b[:len(b)-4], binary.BigEndian.Uint32(b[len(b)-4:])
	if crc32.Checksum(body, castagnoli) != sum {
		return pair{}, errors.New("its checksum does not fit")
	}
	return pair{term: binary.BigEndian.Uint64(body[1:]), candidate: append([]byte{}, body[9:]...)}, nil
}

func isMiss(err error) bool { return err != nil && err.Error() == notFound }

// voteKeeper saves terms and votes as pairs.
type voteKeeper struct {
	inner     raft.StableStore
	plain     bool           // they go to the keys that Raft names, as without a guard
	highWater *highWaterMark // nil without a mark

	mu   diskMutex
	held *uint64 // a term whose candidate has not come yet
}

func (v *voteKeeper) holdTerm(term uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.held = &term
}

func (v *voteKeeper) setCurrentTerm(term uint64) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.save(currentTerm, pair{term: term})
}

// setCandidate saves the pair. Where no term is held, as Raft never does it,
// the candidate replaces that of the term already there.
func (v *voteKeeper) setCandidate(candidate []byte) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	p := pair{candidate: candidate}
	if v.held != nil {
		p.term = *v.held
	} else {
		term, err := lastVote.term(v.inner)
		if err != nil && !isMiss(err) {
			return err
		}
		p.term = term
	}
	if err := v.save(lastVote, p); err != nil {
		return err
	}
	v.held = nil
	return nil
}

// save stores p, and has the mark know its term. At no moment does the mark name a
// later term than the store.
func (v *voteKeeper) save(at termKey, p pair) error {
	store := func() error { return v.inner.Set([]byte(at.guarded), p.encode()) }
	if v.highWater == nil {
		return store()
	}
	steps := []func() error{store, func() error {
		return v.highWater.set(func(r *record) { *at.noted(r) = p.term })
	}}
	if rec := v.highWater.record(); p.term < *at.noted(&rec) {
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
	p, counts, err := lastVote.read(v.inner)
	if err != nil {
		return nil, err
	}
	if !counts {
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

// A termKey is where a guarded store has a term, with a checksum, and where
// Raft thinks that it is.
type termKey struct {
	guarded, plain string
	noted          func(*record) *uint64 // in the mark
}

var (
	currentTerm = termKey{"keyval/CurrentTerm", currentTermKey, func(r *record) *uint64 { return &r.current }}
	lastVote    = termKey{"keyval/LastVote", voteTermKey, func(r *record) *uint64 { return &r.vote }}
	termKeys    = []termKey{currentTerm, lastVote}
)

// read returns the pair of s and whether it counts: it does not where there is
// none, or where Raft's own key names a later term.
func (k termKey) read(s raft.StableStore) (p pair, counts bool, err error) {
	raw, err := s.Get([]byte(k.guarded))
	if isMiss(err) {
		return pair{}, false, nil
	}
	if err != nil {
		return pair{}, false, err
	}
	if p, err = decodePair(raw); err != nil {
		return pair{}, false, fmt.Errorf("%s: %w", k.plain, err)
	}
	plain, err := s.GetUint64([]byte(k.plain))
	if err != nil && !isMiss(err) {
		return pair{}, false, err
	}
	return p, err != nil || plain <= p.term, nil
}

// term returns the term that counts.
func (k termKey) term(s raft.StableStore) (uint64, error) {
	p, counts, err := k.read(s)
	if err != nil {
		return 0, err
	}
	if !counts {
		return s.GetUint64([]byte(k.plain))
	}
	return p.term, nil
}

// checkTerms says whether a term or a vote that was saved is gone. What was
// saved beside the guard's keys while the guard was on, nobody saved: it is
// damage, or the store was used without its guard.
func checkTerms(dir string, s raft.StableStore, rec record) error {
	for _, k := range termKeys {
		_, counts, err := k.read(s)
		if err != nil {
			return fmt.Errorf("log store in %s is damaged: %w: %s", dir, err, remedy)
		}
		got, err := k.term(s)
		if err != nil && !isMiss(err) {
			return err
		}
		if want := *k.noted(&rec); got < want {
			return fmt.Errorf("%s %d had been saved, and the log store in %s has %d: %s", k.plain, want, dir, got, remedy)
		}
		if rec.owned && !counts && err == nil {
			return fmt.Errorf("%s is %d in %s, which the guard did not save: the store is damaged, or was written without its guard: %s",
				k.plain, got, dir, remedy)
		}
	}
	return nil
}

// takeTerms moves terms and votes to the guard's keys that a store without guard
// has saved, and notes in rec what there is.
func takeTerms(s raft.StableStore, rec *record) error {
	for _, k := range termKeys {
		p, counts, err := k.read(s)
		if err != nil {
			return err
		}
		if !counts {
			if p.term, err = s.GetUint64([]byte(k.plain)); isMiss(err) {
				continue
			} else if err != nil {
				return err
			}
			if p.candidate, err = k.plainCandidate(s); err != nil {
				return err
			}
			if err := s.Set([]byte(k.guarded), p.encode()); err != nil {
				return err
			}
		}
		*k.noted(rec) = p.term
	}
	rec.owned = true
	return nil
}

// plainCandidate returns whom Raft voted for without a guard. A term has none.
func (k termKey) plainCandidate(s raft.StableStore) ([]byte, error) {
	if k.plain != voteTermKey {
		return nil, nil
	}
	candidate, err := s.Get([]byte(voteCandKey))
	if isMiss(err) {
		return nil, nil
	}
	return candidate, err
}

// TakeOff readies a store that was guarded for use without: it writes the term
// and the vote back to the keys that Raft reads. s is the store itself, not what
// [Wrap] returned. A crash within it leaves them where the guard has them, so the
// caller counts the store as guarded until TakeOff has returned nil; it can be
// repeated. What the guard had stays, and counts for nothing once the unguarded store
// has saved a later term.
func TakeOff(s raft.StableStore) error {
	for _, k := range termKeys {
		if err := k.takeOff(s); err != nil {
			return fmt.Errorf("take the guard off: %w", err)
		}
	}
	return nil
}

func (k termKey) takeOff(s raft.StableStore) error {
	p, counts, err := k.read(s)
	if err != nil || !counts {
		return err
	}
	if k.plain == voteTermKey {
		// The candidate first. The term is what makes these keys count: written
		// first, a crash would leave it beside an older candidate, which is the very
		// tear that the guard is there to prevent.
		if err := s.Set([]byte(voteCandKey), p.candidate); err != nil {
			return err
		}
	}
	return s.SetUint64([]byte(k.plain), p.term)
}
