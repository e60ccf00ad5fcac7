package node

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/tick"
)

// preconnector has the method that [rafttransport.Preconnector] adds to a transport.
type preconnector interface{ Preconnect(members []raft.Server) }

// preconnect tells the transport where the members are, until the node closes. The next election then needs
// no new connection.
func (n *Node) preconnect() {
	t, ok := n.cfg.Transport.(preconnector)
	for ok {
		members := slices.Clone(n.servers())
		for i, m := range members {
			members[i].Address = n.addressOf(m.ID, m.Address)
		}
		t.Preconnect(members)
		ok = tick.Wait(n.ctx, time.Second)
	}
}
