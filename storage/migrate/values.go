package migrate

import (
	"bytes"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/storage/internal/stable"
)

// The names of the values that hashicorp/raft keeps; it does not export them.
const (
	keyCurrentTerm = "CurrentTerm"
	keyVoteTerm    = "LastVoteTerm"
	keyVoteCand    = "LastVoteCand"
)

// State is what a node persists besides its log.
type State struct {
	Term  uint64 // the latest term it has seen; 0 if none
	Voted bool   // it has voted, for Candidate in VoteTerm

	VoteTerm  uint64
	Candidate string
}

// String describes the state in words.
func (st State) String() string {
	if !st.Voted {
		return fmt.Sprintf("term %d and no vote", st.Term)
	}
	return fmt.Sprintf("term %d and a vote for %q in term %d", st.Term, st.Candidate, st.VoteTerm)
}

// ReadState reads the values that Raft keeps in s. It ignores a vote term without a
// candidate, because that vote was never sent.
func ReadState(s raft.StableStore) (st State, err error) {
	if st.Term, err = number(s, keyCurrentTerm); err != nil {
		return State{}, err
	}
	term, err := number(s, keyVoteTerm)
	if err != nil {
		return State{}, err
	}
	candidate, err := value(s, keyVoteCand)
	if err != nil {
		return State{}, err
	}
	if term != 0 && len(candidate) != 0 {
		st.Voted, st.VoteTerm, st.Candidate = true, term, string(candidate)
	}
	return st, nil
}

func number(s raft.StableStore, key string) (uint64, error) {
	n, err := stable.GetUint64(s, key)
	if err != nil {
		return 0, fmt.Errorf("read %s: %w", key, err)
	}
	return n, nil
}

func value(s raft.StableStore, key string) ([]byte, error) {
	b, err := stable.Get(s, key)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", key, err)
	}
	return b, nil
}

// A nodeKey names a value that a keyval node keeps beside Raft's.
type nodeKey struct {
	name     string
	isNumber bool // stores differ in how they encode numbers
}

// nodeKeys lists all of them. TestMigrationKeepsEveryKey in apps/keyval/robustness/program fails if a node uses another.
var nodeKeys = []nodeKey{
	{"keyval/Purged", true},  // the last purge that the node has finished
	{"keyval/Copy", true},    // the data is a copy of another node's, and must not vote
	{"keyval/Lease", true},   // how long the node must not vote after a start
	{"UsesClusterCA", true},  // the node must not serve plain text
	{"JoinedCluster", false}, // the node must not vote before its admission
	{"keyval/Owner", false},  // the node and the incarnation that the log belongs to
}

// A nodeValue is the value of a nodeKey. It is zero if the key is missing.
type nodeValue struct {
	number uint64
	bytes  []byte
}

func (k nodeKey) read(s raft.StableStore) (v nodeValue, err error) {
	if k.isNumber {
		v.number, err = number(s, k.name)
	} else {
		v.bytes, err = value(s, k.name)
	}
	return v, err
}

func (k nodeKey) write(s raft.StableStore, v nodeValue) error {
	if k.isNumber {
		return s.SetUint64([]byte(k.name), v.number)
	}
	return s.Set([]byte(k.name), v.bytes)
}

// compare returns the value in from, and whether to has the same.
func (k nodeKey) compare(from, to raft.StableStore) (want nodeValue, same bool, err error) {
	if want, err = k.read(from); err != nil {
		return want, false, err
	}
	got, err := k.read(to)
	if err != nil {
		return want, false, fmt.Errorf("copy: %w", err)
	}
	return want, got.number == want.number && bytes.Equal(got.bytes, want.bytes), nil
}

// VerifyValues is the part of [Verify] that compares the term, the vote, and the values that a keyval node
// keeps beside them.
func VerifyValues(from, copied raft.StableStore) error {
	want, err := ReadState(from)
	if err != nil {
		return err
	}
	got, err := ReadState(copied)
	if err != nil {
		return fmt.Errorf("copy: %w", err)
	}
	if got != want {
		return fmt.Errorf("%w: it has %v, not %v", ErrDiffers, got, want)
	}
	for _, key := range nodeKeys {
		if _, same, err := key.compare(from, copied); err != nil {
			return err
		} else if !same {
			return fmt.Errorf("%w: the value of %s does not match", ErrDiffers, key.name)
		}
	}
	return nil
}

func copyValues(from, to raft.StableStore) error {
	for _, key := range nodeKeys {
		want, same, err := key.compare(from, to)
		if err != nil {
			return err
		}
		if same {
			continue
		}
		if err := key.write(to, want); err != nil {
			return fmt.Errorf("write %s: %w", key.name, err)
		}
	}
	want, err := ReadState(from)
	if err != nil {
		return err
	}
	got, err := ReadState(to)
	if err != nil {
		return fmt.Errorf("target: %w", err)
	}
	if got == want {
		return nil
	}
	if want.Term > 0 {
		if err := to.SetUint64([]byte(keyCurrentTerm), want.Term); err != nil {
			return fmt.Errorf("write %s: %w", keyCurrentTerm, err)
		}
	}
	if !want.Voted {
		return nil // an extra vote in the target cannot be deleted; Verify reports it
	}
	err = to.SetUint64([]byte(keyVoteTerm), want.VoteTerm)
	if err == nil {
		err = to.Set([]byte(keyVoteCand), []byte(want.Candidate))
	}
	if err != nil {
		return fmt.Errorf("write the last vote: %w", err)
	}
	return nil
}
