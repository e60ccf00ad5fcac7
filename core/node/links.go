package node

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/node/internal/peers"
	"github.com/forkbikash/keyval/core/tick"
)

// A path with a wrong MTU passes heartbeats and drops entries, so a leader can keep its place while it
// commits nothing. It then gives way as it does for its disk: only to a member that would do better. That
// member must first deliver a large probe to a quorum without the leader, so leadership stays if all links
// are equally bad. It also stays on a link that is only thin, where requests are slow but do not fail.
//
// A leader also gives way if no follower can forward requests to it. It must be able to forward to its
// successor, which thus has no such reason to pass leadership on.

const (
	// linkPatience is how long a leader's entries must fail, and how long a member's test may take.
	linkPatience = 5 * time.Second
	// linkProbeBytes must fill packets, although transports begin a transfer with small pieces.
	linkProbeBytes = 128 << 10
)

// linkTester watches a leader's links, and tests a follower's when the leader asks.
type linkTester struct {
	node        *Node
	asked       chan raft.ServerID // holds the leader that has asked
	passedUntil atomic.Pointer[time.Time]
}

// reachesQuorum reports whether a quorum that lacks the leader gets a large probe in time.
func (l *linkTester) reachesQuorum(leader raft.ServerID) bool {
	n, servers := l.node, l.node.servers()
	ctx, cancel := context.WithTimeout(n.ctx, linkPatience)
	defer cancel()
	padding := make([]byte, linkProbeBytes)
	_, _ = rand.Read(padding) // never fails; zeros could be compressed on the way
	arrived := make(chan struct{}, len(servers))
	for _, s := range servers {
		if s.Suffrage != raft.Voter || s.ID == n.raftID() || s.ID == leader {
			continue
		}
		n.wg.Go(func() {
			if _, err := n.probeAt(s.ID, n.addressOf(s.ID, s.Address), &raft.Log{Index: 1, Data: padding}); err == nil {
				arrived <- struct{}{}
			}
		})
	}
	for range peers.OthersNeeded(n.raftID(), servers) {
		select {
		case <-arrived:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// ask starts a test for a leader. It does not block.
func (l *linkTester) ask(leader raft.ServerID) {
	select {
	case l.asked <- leader:
	default:
	}
}

// serve runs the tests that leaders ask for, until the node closes.
func (l *linkTester) serve() {
	for {
		select {
		case leader := <-l.asked:
			if !l.passed() && l.reachesQuorum(leader) {
				l.passedUntil.Store(new(time.Now().Add(linkPatience)))
			}
		case <-l.node.ctx.Done():
			return
		}
	}
}

// passed reports whether this node has just passed a test that a leader asked for.
func (l *linkTester) passed() bool {
	until := l.passedUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// watch transfers leadership if this node's entries reach no quorum or no follower reaches this node, and
// another member would do better. ctx ends when leadership is lost.
func (l *linkTester) watch(ctx context.Context) {
	n := l.node
	commit, since := n.raft.CommitIndex(), time.Now() // since when the entry after commit has waited
	cutOff := func() bool {
		if now := n.raft.CommitIndex(); now != commit || now == n.raft.LastIndex() {
			commit, since = now, time.Now()
			return false
		}
		reached := n.votersThat(func(id raft.ServerID) bool { return !n.peerState(id).Drops(since, linkPatience) })
		return len(reached) < peers.OthersNeeded(n.raftID(), n.servers()) && time.Since(since) >= linkPatience && !n.deposed()
	}
	for tick.Wait(ctx, reconcileInterval) {
		switch {
		case cutOff():
			if able := l.successors(ctx); len(able) > 0 && cutOff() {
				l.giveWay(ctx, able, "its heartbeats reached a majority, but its entries did not (check the MTU of its network)")
			}
		case l.unreached():
			// A member that is drained or has a slow disk would hand leadership back.
			unfit := func(id raft.ServerID) bool {
				return !n.mayLead(id) || n.hasSlowDisk(id) || host{n}.Ping(ctx, string(id)) != nil
			}
			if able := slices.DeleteFunc(l.successors(ctx), unfit); len(able) > 0 && l.unreached() {
				l.giveWay(ctx, able, "no follower could forward requests to it (check its firewall and its advertised address)")
			}
		}
	}
}

// unreached reports whether the voters that respond are a majority, and none can forward to this node.
func (l *linkTester) unreached() bool {
	n := l.node
	served := n.votersThat(func(id raft.ServerID) bool { return !n.raft.CannotForward(id) })
	return n.cfg.Ping != nil && len(served) == 0 && len(n.votersThat(n.raft.CannotForward)) >= n.quorum()
}

// successors returns the voters that pass the test, and can win an election without this node's vote.
func (l *linkTester) successors(ctx context.Context) (able []raft.ServerID) {
	const askInterval = linkPatience / 20
	n, term := l.node, l.node.Term()
	ctx, cancel := context.WithTimeout(ctx, linkPatience)
	defer cancel()
	working := n.votersThat(func(id raft.ServerID) bool { // requests also fail while a disk hangs
		disk, _ := n.raft.DiskOf(id)
		return disk.Latency() < hungAfter
	})
	mayWin := func(id raft.ServerID) bool {
		p := n.peerState(id)
		supporters := slices.DeleteFunc(slices.Clone(working), func(v raft.ServerID) bool { return n.peerState(v).LastIndex > p.LastIndex })
		return slices.Contains(working, id) && len(supporters) >= n.quorum() && !p.LostElection()
	}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, s := range n.servers() {
		if !mayWin(s.ID) {
			continue
		}
		asking.Go(func() {
			for !n.raft.AskForLinkTest(s, term) {
				if !tick.Sleep(ctx, askInterval) {
					return
				}
			}
			time.AfterFunc(2*askInterval, cancel) // the others may pass too, and be a better choice
			mu.Lock()
			defer mu.Unlock()
			able = append(able, s.ID)
		})
	}
	asking.Wait()
	return able
}

// giveWay transfers leadership to one of the given voters.
func (l *linkTester) giveWay(ctx context.Context, able []raft.ServerID, why string) {
	n := l.node
	err := n.stepAside(ctx, able, func(term uint64, to raft.ServerID) {
		n.log.Warn("transferring leadership because of this node's network", "to", string(to), "reason", why)
		n.cfg.OnEvent(Event{Kind: LeaderYielded, Member: n.cfg.ID, At: time.Now(), Term: term, Reason: why})
		// This node may not hear from the winner, so it backs off in any case. For the same reason, Raft
		// may learn of the next term only from a response to a heartbeat, which it ignores unless asked.
		n.peers.NoteElection(to, false, time.Now())
		n.raft.VerifyLeader()
	})
	if err != nil && ctx.Err() == nil {
		n.log.Warn("failed to transfer leadership because of this node's network", "reason", why, "error", err)
	}
}
