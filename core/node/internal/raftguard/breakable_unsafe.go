//go:build keyval_unsafe

package raftguard

import (
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/rule"
)

// breakable returns m, or a wrapper that breaks the rule that is switched off.
func breakable(m stateMachine) raft.BatchingFSM {
	switch {
	case rule.Off(rule.OwnDisk):
		return impatient{m}
	case rule.Off(rule.SameState):
		return forgetful{m}
	}
	return m
}

// impatient applies entries that may not be on this node's disk yet.
type impatient struct{ stateMachine }

func (i impatient) ApplyBatch(logs []*raft.Log) []any { return i.BatchingFSM.ApplyBatch(logs) }

// forgetful skips some commands on followers.
type forgetful struct{ stateMachine }

func (f forgetful) ApplyBatch(logs []*raft.Log) []any {
	for i, l := range logs {
		if l.Index%50 == 0 && f.raft.started.Load() && f.raft.State() != raft.Leader {
			logs[i] = &raft.Log{Index: l.Index, Term: l.Term, Type: raft.LogNoop}
		}
	}
	return f.stateMachine.ApplyBatch(logs)
}
