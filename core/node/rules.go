package node

import (
	"time"

	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/rule"
)

// "make controls" breaks each of these rules in turn, to check that the simulation notices.

// hasOwnCommand reports whether the leader of term has applied a command of its own, and therefore
// everything earlier leaders committed (Raft thesis, section 6.4).
func hasOwnCommand(applied position, term uint64) bool {
	return applied.term == term || rule.Off(rule.OwnCommand)
}

// withFullTTL returns a lease as a new leader times it. The lease gets its full TTL again, because
// only the old leader knew when it was last renewed.
func withFullTTL(l fsm.Lease) fsm.Lease {
	if rule.Off(rule.LeaseExtension) {
		l.TTL = 0
	}
	return l
}

// renewed reports whether a lease was renewed since it had that generation.
func renewed(l fsm.Lease, generation uint64) bool {
	return l.Generation > generation && !rule.Off(rule.LeaseRenewal)
}

// excusesStalls reports whether leases outlive a leader's failure to serve their renewals.
func excusesStalls() bool { return !rule.Off(rule.LeaseStall) }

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

// renewedUntil returns the deadline of a lease that was renewed without the log.
func renewedUntil(deadline time.Duration, d *countdown) time.Duration {
	if rule.Off(rule.LeaseRenewal) {
		return d.deadline
	}
	return deadline
}
