package expiry

import (
	"time"

	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/rule"
)

// "make controls" breaks each of these rules in turn, to check that the simulation notices.

// asInherited returns a lease as a new leader times it. The lease gets all the time that the log has
// not counted, because only the old leader knew when it was last renewed.
func asInherited(l fsm.Lease) fsm.Lease {
	if rule.Off(rule.LeaseExtension) {
		l.TTL = 0
	}
	return l
}

// logsInherited reports whether the renewal of an inherited lease must go through the log.
func logsInherited() bool { return !rule.Off(rule.LoggedRenewal) }

// renewed reports whether a lease was renewed since it had that generation.
func renewed(l fsm.Lease, generation uint64) bool {
	return l.Generation > generation && !rule.Off(rule.LeaseRenewal)
}

// renewedUntil returns the deadline of a lease that was renewed without the log.
func renewedUntil(deadline time.Duration, d *countdown) time.Duration {
	if rule.Off(rule.LeaseRenewal) {
		return d.deadline
	}
	return deadline
}

// excusesStalls reports whether leases outlive a leader's failure to serve their renewals.
func excusesStalls() bool { return !rule.Off(rule.LeaseStall) }
