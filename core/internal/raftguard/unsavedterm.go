package raftguard

import (
	"runtime"

	"github.com/hashicorp/raft"
)

// currentTermKey is keyCurrentTerm in raft.go of hashicorp/raft.
const currentTermKey = "CurrentTerm"

// termStore is the store for Raft's term and vote. Over a term that cannot be saved
// hashicorp/raft panics (setCurrentTerm in its raft.go), in the middle of what the node
// still does before it ends. So its main loop, which alone changes the term, ends here
// instead.
//
// This file may go when Raft reports that it cannot go on.
type termStore struct {
	raft.StableStore
	started func() bool // if not, Raft's caller is to know of an error
	fail    func(error)
}

// SetUint64 implements raft.StableStore.
func (s termStore) SetUint64(key []byte, value uint64) error {
	err := s.StableStore.SetUint64(key, value)
	if err != nil && string(key) == currentTermKey && s.started() {
		s.fail(err)
		runtime.Goexit()
	}
	return err
}
