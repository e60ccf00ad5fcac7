package raftguard

import (
	"errors"
	"runtime"

	"github.com/hashicorp/raft"
)

// newRaft calls raft.NewRaft, and returns the log store errors that it panics on. This file can be
// deleted when NewRaft returns them itself.
func newRaft(c *raft.Config, f raft.FSM, logs raft.LogStore, terms raft.StableStore, snaps raft.SnapshotStore, trans raft.Transport) (r *raft.Raft, err error) {
	defer func() {
		p := recover()
		cause, ok := p.(error)
		if p != nil && (!ok || errors.As(cause, new(runtime.Error))) {
			panic(p)
		}
		err = errors.Join(err, cause)
	}()
	return raft.NewRaft(c, f, logs, terms, snaps, trans)
}
