package raftguard

import (
	"runtime"

	"github.com/hashicorp/raft"
)

// currentTermKey is keyCurrentTerm in raft.go of hashicorp/raft.
const currentTermKey = "CurrentTerm"

// termStore stores Raft's term and vote. hashicorp/raft panics if it cannot save a term
// (setCurrentTerm in its raft.go), which would interrupt the node's shutdown. So termStore ends
// Raft's main loop instead, the only goroutine that changes the term.
//
// This file can be deleted when Raft reports that it cannot continue.
type termStore struct {
	raft.StableStore
	started func() bool // until then, errors go to Raft's caller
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
