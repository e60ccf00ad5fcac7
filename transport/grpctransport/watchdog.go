package grpctransport

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/transport/grpctransport/raftpb"
	"github.com/forkbikash/keyval/transport/internal/standby"
)

// call makes a call on c, and repeats it if c turns out to be dead. Raft tolerates duplicates.
func (rm *remote) call(c *connection, do func(context.Context) error) error {
	once := func() error {
		ctx, cancel := context.WithTimeout(rm.ctx, rm.owner.settings.timeout)
		defer cancel()
		defer rm.watch(c)()
		return rm.explain(do(ctx))
	}
	dropped := c.dropped.Load()
	if err := once(); err == nil || c.dropped.Load() == dropped {
		return err
	}
	return once()
}

// watch replaces c if it turns out to be dead while a call to a member waits on it; see [standby.Watchdog].
func (rm *remote) watch(c *connection) (stop func()) {
	n, id, address := rm.owner, raft.ServerID(rm.id), raft.ServerAddress(rm.address)
	if !n.keepsStandby(id, address) {
		return func() {}
	}
	conn, bulk := c.current(), rm.bulk.current()
	ask := func() bool {
		_ = n.run(func() { // the call itself may be waiting for the peer's disk
			ctx, cancel := context.WithTimeout(rm.ctx, connectLimit)
			defer cancel()
			if ping(ctx, raftpb.NewRaftServiceClient(conn)) == nil {
				c.answered.Add(1)
			}
		})
		return n.Probe(id, address) == nil
	}
	drop := func() {
		// The other connection has probably shared its fate, but that guess is not worth a snapshot.
		if c == rm.urgent && rm.snapshots.Load() == 0 {
			rm.bulk.dropped.Add(1)
			rm.bulk.replace(bulk)
		}
		c.dropped.Add(1)
		c.replace(conn)
	}
	return rm.watchdog.Watch(standby.Request{Bulk: c == rm.bulk, RoundTrip: rm.path.RoundTrip(), Heard: &c.answered, Ask: ask, Drop: drop})
}
