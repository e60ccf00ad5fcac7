package node

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// twinCheck keeps a node out of elections while another process acts as its member, although the node has the
// address that its log records. It may be the original, so unlike the halt in copies.go, that ends by itself.
//
//   - The other process advertises the same address, such as a host name. The members cannot tell the two
//     apart, but their requests reach only one. So a node that nothing has reached, while another is in contact
//     with its member, does not campaign. The first request that arrives ends that.
//   - The cluster has recorded the other process at a new address. This node is then displaced, and neither
//     campaigns nor votes until it has caught up.
type twinCheck struct {
	node      *Node
	reached   atomic.Bool               // a request has arrived since the node was opened
	found     atomic.Bool               // another process has this node's address
	displaced atomic.Pointer[time.Time] // when that was last confirmed; nil if the node is not displaced
}

// mayAsk reports whether this node may ask a voter for its pre-vote. A node campaigns a heartbeat timeout
// after its start at the earliest, so its previous run does not count as another process.
func (c *twinCheck) mayAsk(id raft.ServerID, at raft.ServerAddress) bool {
	if c.isDisplaced() {
		return false
	}
	n := c.node
	genuine := func() bool { return c.reached.Load() || !n.raft.LastContact().IsZero() } // it may have led
	if !genuine() && !c.found.Load() {
		// A connection to an old address takes many seconds to fail, and Locate accepts a new one only then.
		patience := 2 * max(time.Second, n.cfg.Timing.HeartbeatTimeout)
		defer time.AfterFunc(patience, func() { n.noteReachability(id, at, fmt.Errorf("no answer within %v", patience)) }).Stop()
		if answer, err := n.probeAt(id, at); err == nil && answer.Success && !genuine() && !c.found.Swap(true) {
			n.log.Error("this node does not campaign, because another process acts as its member and gets its requests: if this node is a copy, delete it",
				"member", n.cfg.ID, "raft_addr", n.cfg.RaftAddr, "reported_by", string(id))
		}
	}
	return genuine() || !c.found.Load()
}

// hears reports whether this node has just exchanged a request with a member, as its leader or its follower.
func (c *twinCheck) hears(id raft.ServerID) bool {
	n := c.node
	last := n.peerState(id).Sent
	if _, leader := n.raft.LeaderWithID(); leader == id {
		last = n.raft.LastContact()
	}
	return time.Since(last) < n.cfg.Timing.lease()
}

func (c *twinCheck) isDisplaced() bool { return c.displaced.Load() != nil }

// displace notes that the node is displaced, and reports whether that is new.
func (c *twinCheck) displace() (first bool) {
	if first = c.displaced.Swap(new(time.Now())) == nil; first {
		c.node.log.Error("this node does not vote until it has caught up, because its member has run at another address: keep only one of the two",
			"member", c.node.cfg.ID)
	}
	return first
}

// checkReturn ends a displacement once the node has all that was committed after it.
func (c *twinCheck) checkReturn() {
	since, current := c.displaced.Load(), c.node.reports.asOf.Load()
	if since != nil && current != nil && current.After(*since) {
		c.save(0)
		c.displaced.Store(nil)
		c.node.log.Info("this node has caught up, and votes again")
	}
}

// save sets copyKey.
func (c *twinCheck) save(value uint64) {
	if err := c.node.cfg.Store.SetUint64([]byte(copyKey), value); err != nil {
		c.node.log.Error("failed to record whether this node is a copy", "error", err)
	}
}
