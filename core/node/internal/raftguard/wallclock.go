package raftguard

import (
	"slices"
	"time"
)

// A leader dates each entry, so one machine with a wrong clock could falsify the history. Members
// therefore report their wall clocks with their votes and their responses to heartbeats (see
// wire.go), and the leader uses the median.

const (
	// clockSlack is how far this node's clock may be from another's and still agree with it.
	clockSlack = 100 * time.Millisecond
	// clockLife is how long a member's report of its clock counts.
	clockLife = 10 * time.Second
)

// wallClock is a member's wall clock, which was read at some point between two local times.
type wallClock struct {
	unixMilli     int64
	sent, arrived time.Time
}

// nearest returns the time closest to own that c may show at now, in Unix milliseconds.
func (c wallClock) nearest(own int64, now time.Time) int64 {
	least, most := now.Sub(c.arrived)-clockSlack, now.Sub(c.sent)+clockSlack
	return min(max(own, c.unixMilli+least.Milliseconds()), c.unixMilli+most.Milliseconds())
}

// ownClock returns this node's wall clock in Unix milliseconds.
func (r *Raft) ownClock() int64 {
	return time.Now().Add(r.config.ClockError).UnixMilli() //nolint:forbidigo // the history shows wall-clock times
}

// ClockCorrection returns what a leader must add to [time.Now] to get the median of the members'
// clocks. If that lies between two clocks, it takes the earlier one, unless that is before the time
// that latest returns.
func (r *Raft) ClockCorrection(latest func() time.Time) time.Duration {
	now, own := time.Now(), r.ownClock()
	all := append(make([]int64, 0, 8), own)
	r.followers.mu.Lock()
	for _, f := range r.followers.m {
		if !f.older && now.Sub(f.wall.arrived) < clockLife {
			all = append(all, f.wall.nearest(own, now))
		}
	}
	r.followers.mu.Unlock()
	slices.Sort(all)
	median, later := all[(len(all)-1)/2], all[len(all)/2]
	if median != later && median < latest().Add(-time.Second).UnixMilli() { //nolint:forbidigo // likewise
		median = later
	}
	return time.Duration(median-own)*time.Millisecond + r.config.ClockError
}
