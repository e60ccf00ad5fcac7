package grpctransport

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/standby"
)

var _ rafttransport.Preconnector = (*network)(nil)

// Preconnect implements rafttransport.Preconnector.
func (n *network) Preconnect(members []raft.Server) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return
	}
	n.standby.Sync(n.ctx, n.self.ID, members, func(ctx context.Context, id raft.ServerID, address raft.ServerAddress) {
		n.loops.Go(func() { n.holdOpen(ctx, id, address, func(p *remote) *connection { return p.urgent }) })
		n.loops.Go(func() { n.holdOpen(ctx, id, address, func(p *remote) *connection { return p.bulk }) })
	})
	for id, p := range n.peers {
		// A leader still tells a member that it was removed, so calls get until the next round.
		if standby.Lists(members, id, raft.ServerAddress(p.address)) || p.called.Swap(false) {
			continue
		}
		delete(n.peers, id)
		n.loops.Go(p.close)
	}
}

func (n *network) keepsStandby(id raft.ServerID, address raft.ServerAddress) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.standby.Has(id, address)
}

// holdOpen keeps a call without requests open on one of a member's connections, until ctx is done. Both ends
// close a connection that carries no calls.
func (n *network) holdOpen(ctx context.Context, id raft.ServerID, address raft.ServerAddress, pick func(*remote) *connection) {
	for ctx.Err() == nil {
		if p, err := n.remote(id, address); err == nil {
			call, end := context.WithCancel(introduce(ctx, n.self, n.contact, p.id))
			if stream, err := pick(p).AppendEntries(call); err == nil {
				_, _ = stream.Recv() // returns when the call ends
			}
			end()
		}
		select {
		case <-time.After(standby.RetryEvery):
		case <-ctx.Done():
		}
	}
}
