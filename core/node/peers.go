package node

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/node/internal/peers"
	"github.com/forkbikash/keyval/core/tick"
)

// peerState returns what this node knows about another member now.
func (n *Node) peerState(id raft.ServerID) peers.Peer { return n.peers.Get(id, time.Now()) }

// watchMembers keeps what this node knows about the members and itself current, until it closes.
func (n *Node) watchMembers() {
	for tick.Wait(n.ctx, reconcileInterval) && n.members.SyncPeers(n.ctx) {
		n.updateSpacing() // a leader that is left alone sends no heartbeats
		n.copies.checkReturn()
	}
}
