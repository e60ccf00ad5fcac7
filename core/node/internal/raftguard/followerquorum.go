package raftguard

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/rule"
	"github.com/forkbikash/keyval/core/tick"
)

// An entry is committed once a majority of the voters have stored it, and the leader need not be one
// of them (Raft thesis, section 10.2.1). hashicorp/raft always counts the leader, so leaderLog waits
// for the leader's disk. A leader that is about to hand over counts the followers here instead, so
// that it can answer the writes in flight even if its disk hangs.
//
// This file can be deleted with leaderlog.go.

// CommitOnFollowers lets the entries that wait for this leader's disk be applied, once a majority of
// the voters have stored them. It returns then, or when that has failed, the disk has stored them, or ctx ends.
func (r *Raft) CommitOnFollowers(ctx context.Context) {
	last := r.stored.lastQueued()
	if last == nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		_ = r.stored.await(last.Index, ctx.Done()) // a failed write stops the node
		cancel()
	}()
	// The configuration cannot change while last is queued, and markReplicated checks that it still is.
	servers := r.GetConfiguration().Configuration().Servers
	answers := make(chan bool, len(servers))
	voters, asked := 0, 0
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		if voters++; s.ID != r.config.Raft.LocalID {
			asked++
			go func() { answers <- r.awaitStored(ctx, s, last) }() // ends with the transport
		}
	}
	needed := voters/2 + 1
	if rule.Off(rule.FollowerQuorum) {
		needed--
	}
	for ; needed > 0 && asked >= needed; asked-- {
		select {
		case stored := <-answers:
			if stored {
				needed--
			}
		case <-ctx.Done():
			return
		}
	}
	if needed == 0 {
		r.stored.markReplicated(last)
	}
}

// awaitStored reports whether s has stored an entry of this leader, and has seen no later term. The
// last index that s reports in heartbeats would not do: that entry may be a former leader's.
func (r *Raft) awaitStored(ctx context.Context, s raft.Server, entry *raft.Log) bool {
	for {
		header := r.Header()
		var resp raft.AppendEntriesResponse
		err := r.Transport.AppendEntries(s.ID, s.Address, &raft.AppendEntriesRequest{
			RPCHeader: header, Leader: header.Addr, //nolint:staticcheck // deprecated, and still sent
			Term: entry.Term, PrevLogEntry: entry.Index, PrevLogTerm: entry.Term,
		}, &resp)
		if err != nil || resp.Term > entry.Term {
			return false
		}
		if resp.Success || !tick.Sleep(ctx, r.config.Raft.HeartbeatTimeout/100) {
			return resp.Success
		}
	}
}
