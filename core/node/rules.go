package node

import (
	"time"

	"github.com/forkbikash/keyval/core/internal/rule"
)

// "make controls" breaks each of these rules in turn, to check that the simulation notices.

// hasOwnCommand reports whether the leader of term has applied a command of its own, and therefore
// everything earlier leaders committed (Raft thesis, section 6.4).
func hasOwnCommand(applied position, term uint64) bool {
	return applied.term == term || rule.Off(rule.OwnCommand)
}

// awaitsReturn reports whether a leader keeps Raft from backing off while a member is away.
func awaitsReturn() bool { return !rule.Off(rule.AwaitReturn) }

// appliedForHeartbeat returns an entry that the state includes. With the rule broken, it waits as the
// state's lock would; a real lock would stop the simulation's clock.
func (n *Node) appliedForHeartbeat() position {
	for rule.Off(rule.StateLock) && n.ctx.Err() == nil {
		if at := n.replica.committed.Load(); at == nil || at.index <= n.applied().index {
			break
		}
		time.Sleep(time.Millisecond)
	}
	return n.applied()
}
