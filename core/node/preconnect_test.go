package node

import (
	"slices"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
)

// preconnectLink records the last list of members.
type preconnectLink struct {
	raft.LoopbackTransport
	members atomic.Pointer[[]raft.Server]
}

func (l *preconnectLink) Preconnect(members []raft.Server) { l.members.Store(&members) }

func TestTransportLearnsOfMembers(t *testing.T) {
	bubble(t, func(_ *testing.T, net *network) {
		net.wrap = func(l raft.LoopbackTransport) raft.Transport { return &preconnectLink{LoopbackTransport: l} }
		for _, n := range net.cluster(3) {
			net.await("the transport of "+n.ID()+" knows all members", func() bool {
				got := n.Node.cfg.Transport.(*preconnectLink).members.Load()
				return got != nil && len(*got) == 3 && slices.Equal(*got, n.servers())
			})
		}
	})
}
