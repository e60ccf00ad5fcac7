package node

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/peers"
	"github.com/forkbikash/keyval/core/tick"
)

// peerState returns what this node knows about another member now.
func (n *Node) peerState(id raft.ServerID) peers.Peer { return n.peers.Get(id, time.Now()) }

// watchMembers keeps what this node knows about the members and itself current, until it closes.
func (n *Node) watchMembers() {
	for tick.Wait(n.ctx, reconcileInterval) && n.lockMembership(n.ctx) {
		n.syncPeers()
		n.unlockMembership()
		n.updateSpacing() // a leader that is left alone sends no heartbeats
		n.twin.checkReturn()
	}
}

// syncPeers forgets what this node knew about members that have left, moved or been replaced. The caller
// must hold the membership lock, so that a leader admits no member in the meantime.
func (n *Node) syncPeers() {
	servers := n.servers()
	if len(servers) == 0 { // a joining node does not know the members yet
		return
	}
	members := make([]peers.Member, len(servers))
	for i, s := range servers {
		members[i] = peers.Member{ID: s.ID, Address: s.Address, Incarnation: n.record(string(s.ID)).GetIncarnation()}
	}
	for _, id := range n.peers.Sync(members) {
		n.raft.Forget(id)
	}
}
