//go:build !keyval_unsafe

package raftguard

import "github.com/hashicorp/raft"

// breakable returns m.
func breakable(m stateMachine) raft.BatchingFSM { return m }
