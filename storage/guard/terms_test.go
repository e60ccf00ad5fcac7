package guard

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/memstore"
)

// TestLostWritesAreDetected makes a store lose its latest writes, or return values that
// were never written.
func TestLostWritesAreDetected(t *testing.T) {
	const term, vote = "keyval/CurrentTerm", "keyval/LastVote"
	for name, tc := range map[string]struct {
		forget func(logstore.Store) error
		words  []string
	}{
		"a term": {
			func(s logstore.Store) error { return s.Set([]byte(term), pair{term: 8}.encode()) },
			[]string{"CurrentTerm 9 had been saved", "has 8"},
		},
		"a vote": {
			func(s logstore.Store) error { return s.Set([]byte(vote), pair{term: 4}.encode()) },
			[]string{"LastVoteTerm 9 had been saved", "has 4"},
		},
		"a term that is damaged": {
			func(s logstore.Store) error { return s.Set([]byte(term), []byte("\x01nonsense that is long")) },
			[]string{"damaged", "CurrentTerm"},
		},
		"a term beside the guard": {
			func(s logstore.Store) error { return s.SetUint64([]byte("CurrentTerm"), 1<<40) },
			[]string{"CurrentTerm is", "damaged", "without its guard"},
		},
		"that an entry was replaced": {
			func(s logstore.Store) error { return s.StoreLogs(seal(logs(5, 5, 1), plainTrailer)) },
			[]string{"log entry 5", "an entry of term 2 had been acknowledged", "term 1"},
		},
	} {
		for _, mode := range []Mode{On, Strict} {
			disk, d := used(t)
			g := mustOpen(t, disk, d, mode)
			err := errors.Join(seeTerm(9)(g), voteIn(9)(g), g.DeleteRange(5, 5), g.StoreLogs(logs(5, 5, 2)))
			if mode == On {
				err = errors.Join(err, g.Close()) // otherwise the mark may lag
			}
			if err := errors.Join(err, tc.forget(disk)); err != nil {
				t.Fatal(err)
			}
			if _, err := open(disk, d.restart(), On); !contains(err, append(tc.words, "join again")...) {
				t.Errorf("%s, %s: got %v, want an error with %q", name, mode, err, tc.words)
			}
		}
	}
}

// The guard takes over the term and vote of an unguarded store, and writes them back when it is turned
// off.
func TestTermsOfUnguardedStore(t *testing.T) {
	disk, d := memstore.New(), newFakeDisk()
	if err := errors.Join(seeTerm(7)(disk), voteIn(6)(disk)); err != nil {
		t.Fatal(err)
	}
	const want = "CurrentTerm 7 LastVoteTerm 6 node6"
	for _, mode := range []Mode{On, Strict, Off, On} {
		g := mustOpen(t, disk, d, mode)
		if got, err := everything(g); err != nil || got != want {
			t.Errorf("%s: got %q, error %v; want %q", mode, got, err, want)
		}
		if err := g.Close(); err != nil {
			t.Fatal(err)
		}
	}
	g := mustOpen(t, disk, d, On)
	if err := errors.Join(seeTerm(9)(g), g.Close(), mustOpen(t, disk, d, Off).Close()); err != nil {
		t.Fatal(err)
	}
	if term, err := disk.GetUint64([]byte("CurrentTerm")); err != nil || term != 9 {
		t.Errorf("got term %d in the unguarded store, error %v; want 9", term, err)
	}
}

// TestMarkOfVersion1 opens a store that version 1 guarded. The term is under Raft's own key, and so is
// a vote that was cast with the guard off.
func TestMarkOfVersion1(t *testing.T) {
	disk, d := memstore.New(), newFakeDisk()
	err := errors.Join(disk.StoreLogs(seal(logs(1, 5, 1), plainTrailer)), disk.Set([]byte(guardedKey), []byte(isGuarded)),
		disk.Set([]byte("keyval/LastVote"), pair{term: 2, candidate: []byte("A")}.encode()), voteIn(3)(disk), seeTerm(3)(disk))
	if err != nil {
		t.Fatal(err)
	}
	d.files["dir/"+FileName] = version1(record{low: 1, high: 5, sums: spans{{0, openEnded}}})
	const want = "1:1/1 2:2/1 3:3/1 4:4/1 5:5/1 CurrentTerm 3 LastVoteTerm 3 node3"
	for range 2 {
		g := mustOpen(t, disk, d, On)
		if got, err := everything(g); err != nil || got != want {
			t.Errorf("got %q, error %v; want %q", got, err, want)
		}
		if err := g.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if found, err := decodeMark(d.files["dir/"+FileName]); err != nil || found.version != markVersion || found.rec.highTerm != 1 {
		t.Errorf("got %+v, error %v; want version %d, and the term of the last entry", found, err, markVersion)
	}
	if err := disk.DeleteRange(5, 5); err != nil {
		t.Fatal(err)
	}
	d.files["dir/"+FileName] = version1(record{low: 1, high: 5, sums: spans{{0, openEnded}}})
	if _, err := open(disk, d, On); !contains(err, "log entry 5 had been acknowledged") {
		t.Errorf("got %v, want entry 5 missed", err)
	}
}

// Raft truncates before it replaces entries, but a store also allows overwriting them.
func TestReplacedInPlace(t *testing.T) {
	disk, d := used(t)
	g := mustOpen(t, disk, d, Strict)
	if err := g.StoreLogs(logs(4, 5, 3)); err != nil {
		t.Fatal(err)
	}
	again := mustOpen(t, disk, d.restart(), On)
	var l raft.Log
	if err := again.GetLog(5, &l); err != nil || l.Term != 3 {
		t.Errorf("got entry %+v, error %v; want that of term 3", l, err)
	}
}

// hashicorp/raft lets a store read a missing key as an empty value.
func TestStoreThatReadsMissingKeysAsEmpty(t *testing.T) {
	disk, d := walLike{memstore.New()}, newFakeDisk()
	for _, mode := range []Mode{On, On, Off, Strict} {
		g := mustOpen(t, disk, d, mode)
		if candidate, err := g.Get([]byte(voteCandKey)); candidate != nil || err != nil {
			t.Errorf("%s: got candidate %q, error %v; want nil, which Raft takes for no vote", mode, candidate, err)
		}
		must(t, g.Close())
	}
	g := mustOpen(t, disk, d, On)
	must(t, seeTerm(4)(g), voteIn(4)(g), g.Close())
	checkVote(t, Wrap(disk, nil))
}

func TestEmptiedVoteIsDetected(t *testing.T) {
	for _, k := range termKeys {
		// The mark detects it in any store.
		disk, d, _ := toConvert(t)
		must(t, disk.Set([]byte(k.guarded), nil))
		if _, err := open(disk, d, On); !contains(err, k.plain+" 4 had been saved") {
			t.Errorf("got %v, want an error that names %s", err, k.plain)
		}
		// Without a mark, the store must tell an empty value from a missing one.
		plain := memstore.New()
		must(t, plain.Set([]byte(k.guarded), nil))
		if _, err := Wrap(plain, nil).GetUint64([]byte(k.plain)); !contains(err, "truncated") {
			t.Errorf("got %v, want an error that says %s is truncated", err, k.plain)
		}
	}
}
