package node

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/node/internal/peers"
)

// A commit takes a round trip to the quorum, plus the entry's cost: its time on disks, on CPUs and in
// queues. Round trips can overlap, so an entry need only follow the previous one by that cost. Sent
// sooner, it would wait at a follower for a sync of its own. Any queue raises the cost, which makes
// entries fewer and larger.

const (
	// maxBatchDelay is how long proposals may wait for the previous entry. Where entries cost more,
	// the transport and the leader's log combine them.
	maxBatchDelay = 2 * time.Millisecond

	// minSpacedTrip is the resolution of timers. With a shorter round trip, entries wait for answers.
	minSpacedTrip = time.Millisecond

	// maxEntriesPerTrip is half of what the transports' pipelines hold. An entry that finds them full
	// can take two round trips.
	maxEntriesPerTrip = 32

	// maxEntryCost bounds a measured cost, so that the average soon recovers from a stall. It is also
	// the cost until one is measured.
	maxEntryCost = 2 * maxBatchDelay
)

// spacing estimates how closely entries can follow each other.
type spacing struct {
	cost time.Duration // a moving average; the batcher's lock guards it
	trip atomic.Int64  // the minimum of recent; 0 if unknown

	mu     sync.Mutex // heartbeats must not wait for the batcher's lock
	recent []time.Duration
}

// gap returns the time between two entries, which is at most maxBatchDelay.
func (s *spacing) gap() time.Duration {
	trip := time.Duration(s.trip.Load())
	if trip < minSpacedTrip {
		return maxBatchDelay
	}
	return min(max(s.cost, trip/maxEntriesPerTrip), maxBatchDelay)
}

// answered records how long Raft took for an entry.
func (s *spacing) answered(took time.Duration) {
	cost := min(max(took-time.Duration(s.trip.Load()), 0), maxEntryCost)
	s.cost += (cost - s.cost) / 8
}

// noteRoundTrip records a round trip to the quorum. Only the shortest recent one is distance.
func (s *spacing) noteRoundTrip(trip time.Duration) {
	const keep = 16
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.recent) == keep {
		s.recent = slices.Delete(s.recent, 0, 1)
	}
	s.recent = append(s.recent, trip)
	s.trip.Store(int64(slices.Min(s.recent)))
}

// updateSpacing tells the batcher the round trip to the farthest voter that a quorum needs.
func (n *Node) updateSpacing() {
	b := n.replica.batcher.Load()
	if b == nil { // the node is still opening
		return
	}
	servers, trips := n.servers(), make([]time.Duration, 1, 8) // the first is for a quorum without others
	for _, s := range servers {
		if p := n.peerState(s.ID); s.Suffrage == raft.Voter && p.Responds() {
			trips = append(trips, p.Traffic.RoundTrip)
		}
	}
	slices.Sort(trips)
	if needed := peers.OthersNeeded(n.raftID(), servers); needed < len(trips) {
		b.spacing.noteRoundTrip(trips[needed])
	}
}
