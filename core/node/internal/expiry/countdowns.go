package expiry

import (
	"container/heap"
	"sync"
	"time"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// countdowns are the leader's lease timers. A timer starts when the committed grant or renewal is
// applied here, or when a renewal bypasses the log, and restarts with each new leader, less
// the time that has certainly passed. A lease therefore never expires early.
type countdowns struct {
	mu     sync.Mutex
	leases map[uint64]*countdown // by id; nil while this node does not lead
	next   deadlines             // of the leases that are neither being revoked nor overdue with a renewal

	began   time.Time
	read    time.Time     // when the clock was last read
	stopped bool          // the leader cannot serve renewals
	stalled time.Duration // how long the process was paused or the clock stopped
}

type countdown struct {
	id, generation uint64
	ttl            time.Duration
	deadline       time.Duration // on the clock of the countdowns
	heapIndex      int           // negative if it is not in the heap
	renewing       int32         // renewals that arrived in time and have not been answered yet

	// settled means that no revocation decided before the last grant or renewal can still succeed:
	// that grant or renewal was logged under this leader, and no revocation of this generation has
	// been attempted. The state machine rejects revocations of earlier generations.
	settled bool
}

// start starts the clock. Leases applied from now on are tracked; the caller must add the existing
// ones.
func (c *countdowns) start() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leases, c.stopped, c.stalled = map[uint64]*countdown{}, false, 0
	c.began = time.Now()
	c.read = c.began
}

func (c *countdowns) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leases, c.next = nil, nil
}

// clock returns the time since start, excluding pauses of the process and stalls of the log, during
// which clients may be unable to renew. A dedicated goroutine reads it at least every
// expiryInterval.
func (c *countdowns) clock() time.Duration {
	now := time.Now()
	if passed := now.Sub(c.read); c.stopped {
		c.stalled += passed
	} else if late := passed - expiryInterval; late > expiryInterval {
		c.stalled += late
	}
	c.read = now
	return now.Sub(c.began) - c.stalled
}

// now reads the clock.
func (c *countdowns) now() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.clock()
}

// tick reads the clock, and sets whether it is stopped until the next tick.
func (c *countdowns) tick(stopped bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clock()
	c.stopped = stopped
}

// add starts the timers of leases that predate this leadership. It leaves alone those that have a
// timer, which comes from an entry that may be newer than the list.
func (c *countdowns) add(leases []fsm.Lease) {
	for _, l := range leases {
		c.mu.Lock()
		if c.leases[l.ID] == nil {
			c.noteLocked(l.ID, asInherited(l), true, !logsInherited())
		}
		c.mu.Unlock()
	}
}

// restart restarts all timers, with the leases of a state that replaces the current one.
func (c *countdowns) restart(leases []fsm.Lease) {
	c.mu.Lock()
	if c.leases != nil {
		c.leases, c.next = map[uint64]*countdown{}, nil
	}
	c.mu.Unlock()
	c.add(leases)
}

// applied updates the timers after commands were applied.
func (c *countdowns) applied(commands []*pb.Command, results []fsm.Result, state *fsm.State) {
	for i, cmd := range commands {
		var id uint64
		begins := results[i].Err == nil
		switch op := cmd.GetOp().(type) {
		case *pb.Command_GrantLease:
			if id = results[i].ID; begins { // a lease with this id may have ended in the same entry
				c.note(id, fsm.Lease{}, false, false)
			}
		case *pb.Command_KeepLease:
			id = op.KeepLease.GetId()
		case *pb.Command_RevokeLease:
			id, begins = op.RevokeLease.GetId(), false
		default:
			continue
		}
		l, found := state.FindLease(id)
		c.note(id, l, found, begins && !results[i].Repeated) // a retry does not change the generation
	}
}

// note starts the timer of a new or renewed lease, and drops that of a lease that has ended. A
// lease whose revocation failed stays expired. begins means that the log has just granted or
// renewed the lease.
func (c *countdowns) note(id uint64, l fsm.Lease, found, begins bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.noteLocked(id, l, found, begins)
}

func (c *countdowns) noteLocked(id uint64, l fsm.Lease, found, begins bool) {
	if c.leases == nil {
		return
	}
	d := c.leases[id]
	switch {
	case !found && d != nil:
		delete(c.leases, id)
		if d.heapIndex >= 0 {
			heap.Remove(&c.next, d.heapIndex)
		}
		return
	case !found:
		return
	case d == nil:
		d = &countdown{id: id, ttl: l.TTL, deadline: c.clock() + l.TTL - l.Elapsed, heapIndex: -1, settled: begins}
		c.leases[id] = d
	case renewed(l, d.generation):
		d.deadline, d.settled = c.clock()+l.TTL, begins
	}
	d.generation = max(d.generation, l.Generation)
	c.schedule(d)
}

// schedule puts d in its place in the heap.
func (c *countdowns) schedule(d *countdown) {
	if d.heapIndex < 0 {
		heap.Push(&c.next, d)
	} else {
		heap.Fix(&c.next, d.heapIndex)
	}
}

// due removes and returns up to limit expired leases. It skips those that await the outcome of a
// renewal.
func (c *countdowns) due(limit int) (due []countdown) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.clock()
	for len(due) < limit && len(c.next) > 0 && c.next[0].deadline < now {
		d := heap.Pop(&c.next).(*countdown)
		if d.renewing > 0 {
			continue
		}
		d.settled = false
		due = append(due, *d)
	}
	return due
}

// retry puts back the leases whose revocation has failed, unless they have ended since.
func (c *countdowns) retry(due []countdown) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, failed := range due {
		if d := c.leases[failed.id]; d != nil {
			c.schedule(d)
		}
	}
}

// settled reports whether a lease can be renewed without the log.
func (c *countdowns) settled(id uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.leases[id]
	return d != nil && d.settled
}

// renew restarts the timer of a lease, if it is settled.
func (c *countdowns) renew(id uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.leases[id]
	if d == nil || !d.settled {
		return false
	}
	d.deadline = renewedUntil(c.clock()+d.ttl, d)
	c.schedule(d)
	return true
}

// beginRenewal keeps a lease from expiring until endRenewal. It returns nil if the lease is unknown
// or the renewal is too late.
func (c *countdowns) beginRenewal(id uint64) *countdown {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.leases[id]
	if d == nil || d.deadline < c.clock() || !excusesStalls() {
		return nil
	}
	d.renewing++
	return d
}

// endRenewal undoes beginRenewal, and restarts the timer if restart is set.
func (c *countdowns) endRenewal(d *countdown, restart bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d.renewing--; c.leases[d.id] != d {
		return
	}
	if restart {
		d.deadline = renewedUntil(c.clock()+d.ttl, d)
	}
	c.schedule(d)
}

// remaining returns the time that l has left, if that is known.
func (c *countdowns) remaining(l fsm.Lease) (left time.Duration, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch d := c.leases[l.ID]; {
	case c.leases == nil:
		return 0, false
	case d == nil || d.generation != l.Generation: // its timer is about to start
		return l.TTL - l.Elapsed, true
	default:
		return max(0, d.deadline-c.clock()), true
	}
}

// deadlines is a min-heap ordered by deadline.
type deadlines []*countdown

func (d deadlines) Len() int           { return len(d) }
func (d deadlines) Less(i, j int) bool { return d[i].deadline < d[j].deadline }

func (d deadlines) Swap(i, j int) {
	d[i], d[j] = d[j], d[i]
	d[i].heapIndex, d[j].heapIndex = i, j
}

// Push implements [heap.Interface].
func (d *deadlines) Push(x any) {
	added := x.(*countdown)
	added.heapIndex = len(*d)
	*d = append(*d, added)
}

// Pop implements [heap.Interface].
func (d *deadlines) Pop() any {
	last := len(*d) - 1
	removed := (*d)[last]
	(*d)[last], *d = nil, (*d)[:last]
	removed.heapIndex = -1
	return removed
}
