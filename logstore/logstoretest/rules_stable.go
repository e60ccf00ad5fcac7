package logstoretest

import (
	"bytes"
	"errors"
	"fmt"
	"math"

	"github.com/forkbikash/keyval/logstore"
)

// The keys of hashicorp/raft, which does not export them.
const (
	currentTerm = "CurrentTerm"
	voteTerm    = "LastVoteTerm"
	voteCand    = "LastVoteCand"
)

func stableRules() []Rule {
	const asks, votes, documented = "raft.go:requestVote", "raft.go:persistVote", "stable.go:StableStore"
	return []Rule{
		{Name: "vote-miss", Description: `a missing term or vote reads as zero or empty, or as an error with the exact text "not found"`, Reason: "Raft compares the error's text, and takes any other error for a failure.", Source: asks, check: voteMiss},
		{Name: "value-miss", Description: `Get of a missing key returns an error with the exact text "not found"`, Source: promised, check: valueMiss},
		{Name: "number-miss", Description: `GetUint64 of a missing key returns an error with the exact text "not found"`, Source: promised, check: numberMiss},
		{Name: "value", Description: "Get returns the value stored with Set", Source: documented, check: values("key", "value")},
		{Name: "value-newest", Description: "Get returns the latest value", Source: documented, check: values("key", "old", "key", "new")},
		{Name: "value-empty", Description: "an empty value is not treated as missing", Source: promised, check: values("key", "", "other", "value")},
		{Name: "value-bytes", Description: "keys and values may contain arbitrary bytes", Reason: "keyval stores keys of its own beside Raft's.", Source: promised, check: values("a\x00b\xff", "1\x00\xff", "a\x00c", "2", "a", "3")},
		{Name: "value-long", Description: "a 64 KiB value can be read back", Source: promised, check: values("key", string(bytes.Repeat([]byte("long"), 16<<10)))},
		{Name: "value-exact-key", Description: "keys match exactly, not by prefix or regardless of case", Source: promised, check: exactKey},
		{Name: "number", Description: "GetUint64 returns the latest number stored with SetUint64", Source: documented, check: numbers(pair{"n", 1}, pair{"other", 7}, pair{"n", 2})},
		{Name: "number-zero", Description: "a stored 0 is not treated as missing", Source: promised, check: numbers(pair{"n", 0})},
		{Name: "number-largest", Description: "numbers are preserved, up to the maximum uint64", Source: promised, check: numbers(pair{"n", math.MaxUint64}, pair{"m", 1 << 63}, pair{"k", 1 << 32})},
		{Name: "vote", Description: "a vote is preserved when written as Raft writes it: term, then candidate", Source: votes, check: votesOf(1)},
		{Name: "vote-beside-log", Description: "emptying the log does not affect the vote", Reason: "A node that forgets its vote can vote twice, and help to elect two leaders.", Source: asks, check: voteBesideLog},
	}
}

func wantMiss(err error) error {
	if err == nil || err.Error() != "not found" {
		return fmt.Errorf("got error %v, want the exact text %q", err, "not found")
	}
	return nil
}

func wantValue(s logstore.Store, key, want string) error {
	got, err := s.Get([]byte(key))
	if err != nil || string(got) != want {
		return fmt.Errorf("key %q: got %.40q, error %v; want %.40q", key, got, err, want)
	}
	return nil
}

func wantNumber(s logstore.Store, key string, want uint64) error {
	got, err := s.GetUint64([]byte(key))
	if err != nil || got != want {
		return fmt.Errorf("key %q: got %d, error %v; want %d", key, got, err, want)
	}
	return nil
}

func voteMiss(l *lab) error {
	accepted := func(key string, zero bool, err error) error {
		if zero && (err == nil || wantMiss(err) == nil) {
			return nil
		}
		if err == nil {
			err = errors.New("got a value that was never set")
		}
		return fmt.Errorf("missing key %q: %w", key, err)
	}
	return l.lasting(
		func(logstore.Store) error { return nil },
		func(s logstore.Store) error {
			candidate, err := s.Get([]byte(voteCand))
			errs := accepted(voteCand, len(candidate) == 0, err)
			for _, key := range []string{currentTerm, voteTerm} {
				term, err := s.GetUint64([]byte(key))
				errs = errors.Join(errs, accepted(key, term == 0, err))
			}
			return errs
		})
}

func valueMiss(l *lab) error {
	return l.lasting(
		func(logstore.Store) error { return nil },
		func(s logstore.Store) error {
			_, err := s.Get([]byte(voteCand))
			return wantMiss(err)
		})
}

func numberMiss(l *lab) error {
	return l.lasting(
		func(logstore.Store) error { return nil },
		func(s logstore.Store) error {
			_, current := s.GetUint64([]byte(currentTerm))
			_, vote := s.GetUint64([]byte(voteTerm))
			return errors.Join(wantMiss(current), wantMiss(vote))
		})
}

// values sets pairs of keys and values in their order, and wants the last of
// each key.
func values(pairs ...string) func(*lab) error {
	return func(l *lab) error {
		want := make(map[string]string)
		for i := 0; i < len(pairs); i += 2 {
			want[pairs[i]] = pairs[i+1]
		}
		return l.lasting(
			func(s logstore.Store) error {
				for i := 0; i < len(pairs); i += 2 {
					if err := s.Set([]byte(pairs[i]), []byte(pairs[i+1])); err != nil {
						return err
					}
				}
				return nil
			},
			func(s logstore.Store) error {
				for key, value := range want {
					if err := wantValue(s, key, value); err != nil {
						return err
					}
				}
				return nil
			})
	}
}

func exactKey(l *lab) error {
	return l.lasting(
		func(s logstore.Store) error { return s.Set([]byte("key1"), []byte("v")) },
		func(s logstore.Store) error {
			for _, other := range []string{"key", "key11", "KEY1", "1"} {
				if got, _ := s.Get([]byte(other)); len(got) > 0 { // the error has rules of its own
					return fmt.Errorf("key %q with only key1 set: got %q", other, got)
				}
			}
			return nil
		})
}

type pair struct {
	key    string
	number uint64
}

// numbers is values for numbers.
func numbers(pairs ...pair) func(*lab) error {
	return func(l *lab) error {
		want := make(map[string]uint64)
		for _, p := range pairs {
			want[p.key] = p.number
		}
		return l.lasting(
			func(s logstore.Store) error {
				for _, p := range pairs {
					if err := s.SetUint64([]byte(p.key), p.number); err != nil {
						return err
					}
				}
				return nil
			},
			func(s logstore.Store) error {
				for key, number := range want {
					if err := wantNumber(s, key, number); err != nil {
						return err
					}
				}
				return nil
			})
	}
}

func vote(s logstore.Store, term uint64, candidate string) error {
	return errors.Join(
		s.SetUint64([]byte(currentTerm), term),
		s.SetUint64([]byte(voteTerm), term),
		s.Set([]byte(voteCand), []byte(candidate)))
}

func wantVote(s logstore.Store, term uint64, candidate string) error {
	return errors.Join(wantNumber(s, currentTerm, term), wantNumber(s, voteTerm, term), wantValue(s, voteCand, candidate))
}

func votesOf(terms uint64) func(*lab) error {
	return func(l *lab) error {
		var steps []func(logstore.Store) error
		for term := uint64(1); term <= terms; term++ {
			candidate := fmt.Sprintf("10.0.0.%d:12000", term)
			steps = append(steps,
				func(s logstore.Store) error {
					return errors.Join(vote(s, term, candidate), wantVote(s, term, candidate))
				},
				func(s logstore.Store) error { return wantVote(s, term, candidate) })
		}
		return l.steps(steps...)
	}
}

func voteBesideLog(l *lab) error {
	return l.lasting(
		func(s logstore.Store) error {
			return errors.Join(vote(s, 7, "node1"), s.StoreLogs(entries(1, 10, 1)), s.DeleteRange(1, 10))
		},
		func(s logstore.Store) error { return wantVote(s, 7, "node1") })
}
