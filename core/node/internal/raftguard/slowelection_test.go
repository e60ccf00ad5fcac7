package raftguard

import (
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// slowVotes is a store that takes an election timeout to save a term or a vote.
type slowVotes struct{ Store }

const shortTimeout = 100 * time.Millisecond

func (s slowVotes) Set(key, value []byte) error {
	time.Sleep(shortTimeout)
	return s.Store.Set(key, value)
}

func (s slowVotes) SetUint64(key []byte, value uint64) error {
	time.Sleep(shortTimeout)
	return s.Store.SetUint64(key, value)
}

// Two of three voters run, on slow disks. They elect a leader, and then use the usual timeout again.
func TestSlowElection(t *testing.T) {
	fault(t, func(l *lab) bool {
		var nodes []*node
		for _, id := range []string{"a", "b"} {
			nodes = append(nodes, l.start(id, setup{store: slowVotes{raft.NewInmemStore()}, config: withTimeout(shortTimeout)}, "a", "b", "c"))
		}
		for began := time.Now(); !slices.ContainsFunc(nodes, func(n *node) bool { return n.State() == raft.Leader }); {
			if time.Sleep(10 * time.Millisecond); time.Since(began) > time.Minute {
				return true
			}
		}
		time.Sleep(time.Second)
		for _, n := range nodes {
			if got := n.ReloadableConfig().ElectionTimeout; got != shortTimeout {
				l.Errorf("afterwards the timeout of %s is %v, want %v", n.id, got, shortTimeout)
			}
		}
		return false
	})
}

// A candidate with a slow disk waits for the votes of its first term.
func TestSlowElectionTakesOneTerm(t *testing.T) {
	fault(t, func(l *lab) bool {
		start := func(id string, timeout time.Duration) *node {
			return l.start(id, setup{store: slowVotes{raft.NewInmemStore()}, config: func(c *raft.Config) {
				c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = timeout, timeout, timeout/2
				c.PreVoteDisabled = id == "a" // as in a leadership transfer
			}}, "a", "b")
		}
		start("b", time.Hour)
		time.Sleep(time.Hour) // until it may vote
		a := start("a", shortTimeout)
		term := a.CurrentTerm()
		time.Sleep(5 * time.Second)
		return a.State() != raft.Leader || a.CurrentTerm() != term+1
	})
}
