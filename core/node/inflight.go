package node

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/inflight"
)

// newTracker returns the tracker of n's writes in flight.
func newTracker(n *Node) *inflight.Tracker {
	timeout := n.cfg.Timing.HeartbeatTimeout
	// A leader that was paused finds its successor's requests waiting. Any other has already waited for a quorum.
	cfg := inflight.Config{FollowerWait: timeout, LeaderWait: timeout / 5}
	if n.lease.watcher == nil { // without early elections, Raft's timer takes this long at most
		cfg.FollowerWait = 3 * timeout
	}
	return inflight.New(cfg, host{n})
}

// campaigns records when another member last asked for a pre-vote. On slow disks, that is the only sign
// of an election for seconds.
type campaigns struct{ last atomic.Pointer[time.Time] }

func (c *campaigns) note(request any) {
	if _, ok := request.(*raft.RequestPreVoteRequest); ok {
		c.last.Store(new(time.Now()))
	}
}

func (c *campaigns) within(d time.Duration) bool {
	last := c.last.Load()
	return last != nil && time.Since(*last) < d
}

func (h host) TermOf(leader string) uint64 {
	if l := h.n.unsavedLeader(); l != nil && l.id == leader {
		return l.term
	}
	if _, id := h.n.raft.LeaderWithID(); string(id) == leader {
		return h.n.Term()
	}
	return 0
}

func (h host) HeardLeader(term uint64, after time.Time) bool {
	_, leader := h.n.raft.LeaderWithID()
	return leader != "" && h.n.raft.LastContact().After(after) && h.n.Term() == term
}

func (h host) SeesElection(term uint64) bool {
	n := h.n
	if l := n.heard.Load(); n.Term() > term || l != nil && l.term > term {
		return true
	}
	savesTerm := n.raft.State() == raft.Candidate && n.waitsForDisk(slowWrite)
	return savesTerm || n.campaigns.within(n.cfg.Timing.HeartbeatTimeout)
}

func (h host) Stuck() bool {
	return h.n.ctx.Err() != nil || h.n.replica.failed.Load() != nil || h.n.waitsForDisk(hungAfter)
}
