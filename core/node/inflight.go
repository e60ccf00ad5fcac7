package node

import (
	"maps"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/inflight"
)

// newTracker returns the tracker of n's writes in flight.
func newTracker(n *Node) *inflight.Tracker {
	timeout := n.cfg.Timing.HeartbeatTimeout
	cfg := inflight.Config{MinWait: timeout / 5, FollowerWait: timeout}
	if n.lease.watcher == nil { // without early elections, Raft's timer takes this long at most
		cfg.FollowerWait = 3 * timeout
	}
	return inflight.New(cfg, host{n})
}

// campaigns records which other voters have lately asked for a pre-vote, and when.
type campaigns struct {
	mu   sync.Mutex
	last map[string]time.Time
}

// note records a request to the node self, and forgets those that are older than keep.
func (c *campaigns) note(request any, self string, keep time.Duration) {
	r, ok := request.(*raft.RequestPreVoteRequest)
	if !ok || string(r.ID) == self { // a candidate that was refused asks again under this node's id
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last == nil {
		c.last = map[string]time.Time{}
	}
	maps.DeleteFunc(c.last, func(_ string, at time.Time) bool { return time.Since(at) > keep })
	c.last[string(r.ID)] = time.Now()
}

// within returns how many voters have asked in the last d.
func (c *campaigns) within(d time.Duration) (voters int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, at := range c.last {
		if time.Since(at) < d {
			voters++
		}
	}
	return voters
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
	others := n.campaigns.within(min(n.cfg.Timing.HeartbeatTimeout, time.Since(n.raft.LastContact())))
	return n.raft.Voting() || others > 0 && others+1 >= n.quorum()
}

func (h host) CutOff(d time.Duration) bool {
	return h.n.raft.CutOff() || time.Since(h.n.raft.LastContact()) >= d
}

func (h host) Stuck() bool {
	return h.n.ctx.Err() != nil || h.n.replica.failed.Load() != nil || h.n.waitsForDisk(hungAfter)
}
