package node

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/await"
	"github.com/forkbikash/keyval/core/tick"
)

// hashicorp/raft sends followers the commit index with the next entry, or up to two CommitTimeouts
// later (replicate in its replication.go). A lone write therefore becomes visible late on
// followers, and a shorter timeout would keep an idle leader busy. So when no entry follows, the
// leader broadcasts the commit index at once, in a request without entries. Where the transport
// allows, that is a notice on the pipeline that carried the entry, which needs no goroutine and no
// response.

const (
	// Writes are continuous if the pause between one's answer and the next is below continuousPause,
	// which is about the round trip to a nearby client.
	continuousPause = 250 * time.Microsecond

	// Continuous writes carry the commit index of their predecessors, so the leader checks only
	// every broadcastInterval whether the last one needs a broadcast. Writers must not pay for it.
	broadcastInterval = time.Millisecond
)

// broadcastCommits sends the commit index to the followers. ctx ends when this node stops leading
// in term.
func (n *Node) broadcastCommits(ctx context.Context, term uint64) {
	t := &commitBroadcaster{node: n, term: term, header: n.raft.Header()}
	n.replica.broadcaster.Store(t)
	defer n.replica.broadcaster.Store(nil)
	for {
		changed := t.wake.Next()
		if at := n.replica.committed.Load(); at != nil {
			t.broadcast(at)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
		tick.Sleep(ctx, broadcastInterval)
	}
}

// commitBroadcaster sends one request at a time to each follower.
type commitBroadcaster struct {
	node   *Node
	term   uint64
	header raft.RPCHeader
	wake   await.Signal // signals a commit that another entry may soon follow

	mu   sync.Mutex
	last uint64 // last commit index broadcast
}

// committed is called for each commit once it is applied. A lone write is broadcast immediately.
func (b *commitBroadcaster) committed(at *position) {
	if b.node.batcher.pause() < continuousPause {
		b.wake.Send()
	} else {
		b.broadcast(at)
	}
}

// broadcast sends a commit index to every responsive follower, unless a later entry for the state
// machine will carry it anyway.
func (b *commitBroadcaster) broadcast(at *position) {
	n := b.node
	if at.term != b.term || n.lastVisibleIndex(n.raft.LastIndex(), at.index) > at.index {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if at.index <= b.last {
		return
	}
	b.last = at.index
	for _, s := range n.servers() {
		if s.ID == n.raftID() || !n.peerState(s.ID).Responds() {
			continue
		}
		notice := b.request(at.index)
		n.raft.PrepareNotice(s.ID, notice)
		if !n.pipelines.notify(s.ID, notice) && n.peers.QueueCommit(s.ID, b.term, at.index) {
			n.wg.Go(func() { b.notifyFollower(s) })
		}
	}
}

// notifyFollower sends s the latest commit index until s acknowledges it. It retries if s does not
// have the entry yet. If that persists, or s does not respond, it leaves the job to Raft.
func (b *commitBroadcaster) notifyFollower(s raft.Server) {
	n := b.node
	for wait, settled := time.Millisecond, uint64(0); ; {
		commit := n.peers.NextCommit(s.ID, b.term, settled)
		if commit == 0 {
			return
		}
		switch known, err := b.send(s, commit); {
		case err == nil && known:
			wait, settled = time.Millisecond, commit
		case err == nil && wait <= n.cfg.Timing.CommitTimeout && tick.Sleep(n.ctx, wait):
			wait *= 2
		default:
			settled = math.MaxUint64
		}
	}
}

// send reports whether s now knows that index is committed.
func (b *commitBroadcaster) send(s raft.Server, index uint64) (known bool, err error) {
	var resp raft.AppendEntriesResponse
	err = b.node.raft.Transport.AppendEntries(s.ID, s.Address, b.request(index), &resp)
	return resp.Success, err
}

// request returns the request that announces the commit of index.
func (b *commitBroadcaster) request(index uint64) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{
		RPCHeader: b.header, Leader: b.header.Addr, //nolint:staticcheck // deprecated, and still sent
		Term: b.term, PrevLogEntry: index, PrevLogTerm: b.term, LeaderCommitIndex: index,
	}
}
