package tcp

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/transport/internal/peering"
	"github.com/forkbikash/keyval/transport/internal/standby"
)

// Why a connection was dropped.
var (
	errDead  = errors.New("the connection is dead: the peer answers only on a new one")
	errMoved = errors.New("the peer has moved to another address")
)

// watch closes l if it turns out to be dead while a request to a member waits on it; see [standby.Watchdog].
// Other peers have no reserve, and are not watched.
func (n *network) watch(r *reserve, l link, request any) (stop func()) {
	if r == nil {
		return func() {}
	}
	kind, question, answer := canary(request)
	ask := func() bool {
		c, err := n.layer.dial(l.to)
		if err != nil {
			return false
		}
		defer c.Close() //nolint:errcheck // the exchange is complete
		_, err = newLink(c, l.path).exchange(kind, question, answer, nil, n.layer.settings.timeout)
		return err == nil
	}
	return r.watchdog.Watch(standby.Request{
		Bulk: isBulk(request), RoundTrip: l.path.RoundTrip(), Heard: &l.reads, Ask: ask, Drop: func() { n.dropDead(l, r) },
	})
}

func isBulk(request any) bool {
	if r, ok := request.(*raft.AppendEntriesRequest); ok {
		return len(r.Entries) > 0
	}
	_, ok := request.(*raft.InstallSnapshotRequest)
	return ok
}

// canary returns a harmless request that a peer answers no sooner than the given one, however slow its disk
// is. For a heartbeat or a pre-vote, that is a copy. Other requests wait for Raft's main loop, and so does
// an empty one, which Raft refuses unread (checkRPCHeader in its raft.go).
func canary(request any) (kind byte, question, answer any) {
	if peering.IsHeartbeat(request) {
		return appendEntries, new(*request.(*raft.AppendEntriesRequest)), new(raft.AppendEntriesResponse)
	}
	if r, ok := request.(*raft.RequestPreVoteRequest); ok {
		return requestPreVote, new(*r), new(raft.RequestPreVoteResponse)
	}
	return requestVote, new(raft.RequestVoteRequest), new(raft.RequestVoteResponse)
}

// dropDead closes l, and first the unused connections to its peer, which have probably shared its fate.
func (n *network) dropDead(l link, r *reserve) {
	n.prune(r, func(*watchedConn) bool { return false })
	for idle, ok := n.reuse(l.to, true); ok; idle, ok = n.reuse(l.to, true) {
		_ = idle.Close()
	}
	l.drop(errDead)
	n.refill(l.to)
}

// drop makes the requests on a dialed connection fail.
func (c *conn) drop(why error) {
	c.retired.Store(true)
	c.dropped.Store(&why)
	c.raw.Close()
}

// explain returns the error of a request that has failed on c.
func (c *conn) explain(err error) error {
	if why := c.dropped.Load(); why != nil {
		return fmt.Errorf("%s: %w", c.to.address, *why)
	}
	return err
}
