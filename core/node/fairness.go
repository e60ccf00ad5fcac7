package node

import (
	"cmp"
	"hash/maphash"
	"math"
	"slices"
	"time"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/kubernetes"
)

// When proposals queue up, the group of keys that causes the queue pays for it. A group with few
// unanswered proposals uses an express lane, which is sent first and is not shed. The log cannot be
// overtaken, so ordinary entries then wait in the batcher, and Raft gets only enough to stay busy.
// Nothing is counted without a queue, and nothing changes while all writes are to one group.

const (
	// congestedBacklog is how many full entries make a queue.
	congestedBacklog = 1
	// expressShare is how much a group can have unanswered, and still use the express lane: that fraction
	// of the backlog, up to a full entry.
	expressShare = 1.0 / 8
	// expressMargin is how long an entry may spend in Raft beyond twice the lowest latency.
	expressMargin = 40 * time.Millisecond
	// minWindow keeps ordinary entries large enough to be worth a sync.
	minWindow = 1.0 / 8
	// mixedFor is how long lanes stay in use after two groups were last seen in a queue. A Kubernetes
	// node renews its lease every ten seconds.
	mixedFor = time.Minute
)

var groupSeed = maphash.MakeSeed()

// fairness counts the unanswered proposals of each group, in a count-min sketch. The batcher's lock
// guards it.
type fairness struct {
	unanswered [2][1024]float64 // in full entries
	last       uint64           // the hash of the last group
	mixed      time.Time        // when it last changed

	window           float64       // how much Raft may have of the ordinary lane, in full entries
	since            time.Time     // start of the current period
	shortest, before time.Duration // Raft's lowest latency in the current and the previous period
	floor            time.Duration // its latency without a queue, which follows slower disks within seconds
	floorAt          time.Time
}

// claim is what a proposal adds to the counts. The zero value is none.
type claim struct {
	group uint64
	part  float64
}

func (f *fairness) cells(group uint64) (a, b *float64) {
	const size = uint64(len(f.unanswered[0]))
	return &f.unanswered[0][group%size], &f.unanswered[1][group/size%size]
}

func (f *fairness) add(c claim) {
	a, b := f.cells(c.group)
	*a, *b = *a+c.part, *b+c.part
}

// isLight reports whether a group causes no load, while another may.
func (f *fairness) isLight(name string, backlog float64) bool {
	group := maphash.String(groupSeed, name)
	if group != f.last {
		if f.last != 0 {
			f.mixed = time.Now()
		}
		f.last = group
	}
	limit := min(1, expressShare*backlog)
	if name == kubernetes.LeasePrefix { // thousands of nodes renew theirs at once after an outage
		limit = minBacklog
	}
	a, b := f.cells(group)
	return min(*a, *b) < limit && time.Since(f.mixed) < mixedFor
}

// groupOf returns the group of commands, and whether they all have it.
func groupOf(commands []*pb.Command) (name string, same bool) {
	if len(commands) == 0 {
		return "", false
	}
	name = fsm.GroupOfCommand(commands[0])
	return name, !slices.ContainsFunc(commands[1:], func(c *pb.Command) bool { return fsm.GroupOfCommand(c) != name })
}

// claim counts a proposal if there is a queue, and chooses its lane. The caller holds mu, and must
// release the claim.
func (b *batcher) claim(commands []*pb.Command, part float64) (c claim, express bool) {
	if b.backlog <= congestedBacklog {
		return claim{}, false
	}
	name, same := groupOf(commands)
	if !slices.ContainsFunc(commands, sheddable) { // leases, and the node's own commands
		return claim{}, time.Since(b.fairness.mixed) < mixedFor && b.expressHasRoom()
	}
	express = b.fairness.isLight(name, b.backlog) && same && (name == kubernetes.LeasePrefix || b.expressHasRoom())
	c = claim{maphash.String(groupSeed, name), part}
	b.fairness.add(c)
	return c, express
}

func (b *batcher) release(c claim) {
	if c.part > 0 {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.fairness.add(claim{c.group, -c.part})
	}
}

// spares reports whether commands are accepted despite an overload. The caller holds mu.
func (b *batcher) spares(commands []*pb.Command) bool {
	name, same := groupOf(commands)
	return same && b.fairness.isLight(name, b.backlog) && (name == kubernetes.LeasePrefix || b.expressHasRoom())
}

// expressHasRoom is false if so many light groups write that they are the load together.
func (b *batcher) expressHasRoom() bool {
	return unanswered(b.waiting[:b.laneEnd(true)], true)+unanswered(b.inFlight, true) < minBacklog
}

// unanswered returns the size of the entries of a lane, in full entries.
func unanswered(entries []*entry, express bool) (sum float64) {
	for _, e := range entries {
		if e.express == express {
			sum += e.fraction
		}
	}
	return sum
}

// laneEnd returns the position after the last waiting entry of a lane.
func (b *batcher) laneEnd(express bool) int {
	if express {
		if i := slices.IndexFunc(b.waiting, func(e *entry) bool { return !e.express }); i >= 0 {
			return i
		}
	}
	return len(b.waiting)
}

// window returns how much Raft may have of the ordinary lane, in full entries.
func (b *batcher) window() float64 {
	if b.backlog <= congestedBacklog || time.Since(b.fairness.mixed) >= mixedFor {
		return math.Inf(1)
	}
	return max(minWindow, b.fairness.window, unanswered(b.inFlight, true)) // the express lane must not starve it
}

// holdsBack reports whether the next entry must wait, because Raft has enough to do.
func (b *batcher) holdsBack() bool {
	window := b.window()
	return !math.IsInf(window, 1) && !b.waiting[0].express && unanswered(b.inFlight, false) >= window
}

// answered adapts the window to the time that Raft took for an entry, as TCP Vegas does. InFlight is
// what Raft had, in full entries.
func (f *fairness) answered(e *entry, inFlight float64, now time.Time) {
	took := now.Sub(e.sent)
	if now.Sub(f.since) > mixedFor {
		f.since, f.before, f.shortest = now, cmp.Or(f.shortest, took), took
	}
	f.shortest = min(f.shortest, took)
	// What even the smallest window takes is no queue. Mistaking it for one would limit a cluster with
	// slow disks to that window for each sync.
	if took < f.floor {
		f.floor = took
	} else if inFlight <= 2*minWindow {
		f.floor += time.Duration(float64(took-f.floor) * min(1, float64(now.Sub(f.floorAt))/float64(latencyWindow)))
	}
	f.floorAt = now
	switch target := 2*max(min(f.shortest, f.before, maxBaseLatency), f.floor) + expressMargin; {
	case e.express:
	case took <= target/2:
		f.window = min(f.window+e.fraction, 2*inFlight) // not much more than was shown to fit
	case took <= target:
		f.window = min(f.window+e.fraction/8, 2*inFlight)
	default:
		f.window = max(minWindow, f.window-e.fraction/4)
	}
}

// Congested reports whether proposals are queueing up. A caller of [Node.ProposeAll] should then pass only
// commands of one group (see [fsm.GroupOfCommand]), because others are treated as part of the load.
func (n *Node) Congested() bool {
	n.batcher.mu.Lock()
	defer n.batcher.mu.Unlock()
	return n.batcher.backlog > congestedBacklog
}
