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

// patience is how long a pre-vote waits on a kept connection before a new one is tried too.
const patience = 300 * time.Millisecond

// A PreVote asks a member for its pre-vote. Asking twice is harmless.
type PreVote func(*raft.RequestPreVoteRequest, *raft.RequestPreVoteResponse) error

// Hedge asks on a kept connection, and also on a new one if the response is late. It reports whether the
// new one won. The caller must then close the kept connections: a firewall has probably forgotten them, and
// the election would wait for a timeout on each. The slower call may outlast Hedge.
func Hedge(kept, fresh PreVote, request raft.RequestPreVoteRequest, response *raft.RequestPreVoteResponse) (stale bool, err error) {
	type result struct {
		response raft.RequestPreVoteResponse
		err      error
		fresh    bool
	}
	results := make(chan result, 2)
	ask := func(call PreVote, r result) {
		if r.err = call(&request, &r.response); r.err == nil || !r.fresh {
			results <- r
		}
	}
	go ask(kept, result{})
	defer time.AfterFunc(patience, func() { ask(fresh, result{fresh: true}) }).Stop()
	r := <-results
	*response = r.response
	return r.fresh, r.err
}

// Lists reports whether members has the node id at address.
func Lists(members []raft.Server, id raft.ServerID, address raft.ServerAddress) bool {
	return slices.ContainsFunc(members, func(m raft.Server) bool { return m.ID == id && m.Address == address })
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
