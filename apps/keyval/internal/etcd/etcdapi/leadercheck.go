package etcdapi

import (
	"sync"
	"time"

	"github.com/forkbikash/keyval/core/tick"
)

const (
	// A call that requires a leader ends after this many consecutive checks found none.
	// Reconnecting costs the client more than waiting out an election.
	leaderCheckInterval = time.Second
	maxLeaderMisses     = 3
)

// leaderCheck ends the calls that require a leader once the node has had none for too long. One timer
// runs while any is open.
type leaderCheck struct {
	node Node

	mu      sync.Mutex
	ends    map[*func()]struct{}
	missed  int
	ticking bool
}

// afterLost calls end, which must not block, when the leader is lost. The caller must have just seen one.
func (c *leaderCheck) afterLost(end func()) (stop func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.ticking {
		c.ticking, c.ends = true, map[*func()]struct{}{}
		time.AfterFunc(leaderCheckInterval, c.check)
	}
	c.ends[&end], c.missed = struct{}{}, 0
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.ends, &end)
	}
}

func (c *leaderCheck) check() {
	_, known := c.node.Leader()
	c.mu.Lock()
	defer c.mu.Unlock()
	next := leaderCheckInterval
	if known {
		c.missed, next = 0, tick.Until(leaderCheckInterval)
	} else if c.missed++; c.missed == maxLeaderMisses {
		for end := range c.ends {
			(*end)()
		}
		clear(c.ends)
	}
	if c.ticking = len(c.ends) > 0; c.ticking {
		time.AfterFunc(next, c.check)
	}
}
