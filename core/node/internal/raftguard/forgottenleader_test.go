package raftguard

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// A voter that was killed and restarted is asked for its vote while its former leader may still serve
// reads.
func TestForgottenLeader(t *testing.T) {
	fault(t, func(l *lab) bool {
		l.start("node", setup{}, "node", "a", "b")
		started, a := time.Now(), l.peer("a")
		for i, transfer := range []bool{true, false} { // the target of a leadership transfer need not wait
			request := &raft.RequestVoteRequest{RPCHeader: a.header(), Term: uint64(5 + i), LastLogIndex: 9, LastLogTerm: 4, LeadershipTransfer: transfer}
			var resp raft.RequestVoteResponse
			if err := a.RequestVote("node", "node", request, &resp); err != nil || !resp.Granted {
				l.Fatalf("no vote: %v", err)
			}
			if transfer && time.Since(started) > 0 {
				l.Errorf("whom the leader asked to stand has a vote after %v", time.Since(started))
			}
		}
		return time.Since(started) < raft.DefaultConfig().LeaderLeaseTimeout
	})
}

// A node waits for the longest lease of its earlier runs, until one run has outlasted that lease.
func TestForgottenLeaseOfLongerTimeout(t *testing.T) {
	const ms = time.Millisecond
	mended(t, func(l *lab) {
		store := raft.NewInmemStore()
		for i, run := range []struct{ lease, lasts, want time.Duration }{
			{500 * ms, 0, 500 * ms},
			{100 * ms, 0, 500 * ms},
			{3000 * ms, 0, 3000 * ms},
			{100 * ms, time.Second, 3000 * ms},
			{100 * ms, 7 * time.Second, 3000 * ms},
			{100 * ms, 0, 100 * ms},
		} {
			n := l.start("node", setup{store: store, config: withTimeout(2 * run.lease)}, "node", "a", "b")
			if got := n.guarded.untilVote(new(raft.RequestVoteRequest)); got != run.want {
				l.Errorf("run %d votes after %v, want %v", i, got, run.want)
			}
			time.Sleep(run.lasts)
			if err := n.stop(); err != nil {
				l.Fatal(err)
			}
		}
	})
}

func TestNoOwnVoteDuringForgottenLease(t *testing.T) {
	for _, preVote := range []bool{true, false} {
		mended(t, func(l *lab) {
			store := raft.NewInmemStore()
			if err := l.start("a", setup{store: store, config: withTimeout(20 * time.Second)}, "a", "b").stop(); err != nil {
				l.Fatal(err)
			}
			began := time.Now()
			a := l.start("a", setup{store: store, config: func(c *raft.Config) { c.PreVoteDisabled = !preVote }}, "a", "b")
			if l.leader(a, l.start("b", setup{}, "a", "b")); time.Since(began) < 10*time.Second {
				l.Errorf("pre-vote %t: there is a leader after %v, want none for 10s", preVote, time.Since(began))
			}
		})
	}
}

func withTimeout(d time.Duration) func(*raft.Config) {
	return func(c *raft.Config) { c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = d, d, d/2 }
}
