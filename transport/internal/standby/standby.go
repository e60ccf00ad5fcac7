// Package standby has what the transports share to implement rafttransport.Preconnector.
package standby

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// RetryEvery is how often a missing connection is dialed.
const RetryEvery = time.Second

// KeepAlive is for unused connections. It ends one to a machine that has vanished before an election is
// likely to wait for it, when the member is back at another IP address.
var KeepAlive = net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second, Interval: time.Second, Count: 4}

// Lists reports whether members has the node id at address.
func Lists(members []raft.Server, id raft.ServerID, address raft.ServerAddress) bool {
	return slices.ContainsFunc(members, func(m raft.Server) bool { return m.ID == id && m.Address == address })
}

// Moved reports whether members has the node id at another address.
func Moved(members []raft.Server, id raft.ServerID, address raft.ServerAddress) bool {
	return slices.ContainsFunc(members, func(m raft.Server) bool { return m.ID == id && m.Address != address })
}

// Tasks tracks one task for each member to which a node keeps connections. The zero value is ready to use.
// It is not safe for concurrent use.
type Tasks struct{ stops map[target]context.CancelFunc }

type target struct {
	id      raft.ServerID
	address raft.ServerAddress
}

// Has reports whether a member has a task.
func (t *Tasks) Has(id raft.ServerID, address raft.ServerAddress) bool {
	return t.stops[target{id, address}] != nil
}

// Sync calls start for each member that self may have to lead, unless it has a task. The context of a task
// ends with ctx, or once a call finds that it is no longer needed.
func (t *Tasks) Sync(ctx context.Context, self string, members []raft.Server, start func(context.Context, raft.ServerID, raft.ServerAddress)) {
	if !slices.ContainsFunc(members, func(m raft.Server) bool { return string(m.ID) == self && m.Suffrage == raft.Voter }) {
		members = nil
	}
	for to, stop := range t.stops {
		if !Lists(members, to.id, to.address) {
			stop()
			delete(t.stops, to)
		}
	}
	if t.stops == nil {
		t.stops = map[target]context.CancelFunc{}
	}
	for _, m := range members {
		if to := (target{m.ID, m.Address}); string(m.ID) != self && t.stops[to] == nil {
			task, stop := context.WithCancel(ctx)
			t.stops[to] = stop
			start(task, m.ID, m.Address)
		}
	}
}
