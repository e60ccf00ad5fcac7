package members

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/internal/outcome"
	"github.com/forkbikash/keyval/core/tick"
)

// admission identifies a nonvoter as it was admitted. A new data directory or address makes it a
// different admission.
type admission struct {
	id          raft.ServerID
	addr        raft.ServerAddress
	incarnation uint64
}

// interrupted returns the error for an attempt that ended early, because leadership was lost or the
// node's membership changed.
func (a admission) interrupted() error {
	return fmt.Errorf("%w: node %s was admitted and is not a voter yet: try again", outcome.ErrUnknown, a.id)
}

// attempt is an attempt to promote one nonvoter to a voter.
type attempt struct {
	admission
	cancel context.CancelFunc
	done   chan struct{}
	err    error // valid once done is closed
}

// joins holds the attempts in progress, by node id. They end with the leadership in which they
// started, and the next leader restarts them.
type joins struct {
	mu  sync.Mutex
	ctx context.Context // nil while this node does not lead
	m   map[raft.ServerID]*attempt
	wg  sync.WaitGroup
}

func (j *joins) start(ctx context.Context) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.ctx, j.m = ctx, make(map[raft.ServerID]*attempt)
}

func (j *joins) end() {
	j.mu.Lock()
	j.ctx = nil
	j.mu.Unlock()
	j.wg.Wait()
}

// cancel ends the attempt to promote id, if there is one.
func (j *joins) cancel(id raft.ServerID) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if a, ok := j.m[id]; ok {
		a.cancel()
		delete(j.m, id)
	}
}

func (j *joins) forget(a *attempt) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.m[a.id] == a {
		delete(j.m, a.id)
	}
}

// promoteInBackground starts promoting the nonvoter, unless that is already in progress, and
// returns the attempt. It cancels an attempt for a different admission of the same id. The caller
// must hold the membership lock.
func (mg *Manager) promoteInBackground(who admission) *attempt {
	j := &mg.joins
	j.mu.Lock()
	defer j.mu.Unlock()
	if old, ok := j.m[who.id]; ok {
		if old.admission == who {
			return old
		}
		old.cancel()
	}
	a := &attempt{admission: who, done: make(chan struct{})}
	if j.ctx == nil {
		a.err = who.interrupted()
		close(a.done)
		return a
	}
	var ctx context.Context
	ctx, a.cancel = context.WithCancel(j.ctx)
	j.m[who.id] = a
	j.wg.Go(func() {
		defer a.cancel()
		a.err = mg.promote(ctx, who)
		j.forget(a)
		close(a.done)
	})
	return a
}

// reachTimeout is how long an admitted node may stay silent, at first or while
// it catches up, before it is removed again.
const reachTimeout = 10 * time.Second

// promote makes the nonvoter a voter once it has caught up, unless it is a permanent nonvoter. It
// removes a nonvoter that stays silent.
func (mg *Manager) promote(ctx context.Context, a admission) error {
	silent, err := mg.awaitCatchUp(ctx, a)
	if err != nil {
		return err
	}
	if !mg.lock(ctx) {
		return a.interrupted()
	}
	defer mg.unlock()
	// The node may have been removed or have moved while we waited for the lock.
	recorded := mg.record(string(a.id))
	if !mg.stillAdmitted(a, recorded.GetIncarnation()) {
		return a.interrupted()
	}
	if silent {
		return mg.evict(ctx, a)
	}
	if recorded == nil {
		return a.interrupted() // the incarnation that would vote is unknown
	}
	if recorded.GetNonvoting() {
		mg.log.Info("a node has caught up and stays a nonvoter", "id", a.id, "address", a.addr)
		return unknownOnceBegun(mg.raft.Propose(ctx, command.SetMember(asJoined(recorded))))
	}
	if err := mg.setServer(a.id, a.addr, raft.Voter); err != nil {
		return unknownOnceBegun(err)
	}
	mg.log.Info("a node has caught up and is now a voter", "id", a.id, "address", a.addr)
	return unknownOnceBegun(mg.raft.Propose(ctx, command.SetMember(asJoined(recorded))))
}

// stillAdmitted reports whether a's node is still the nonvoter that was admitted. The caller must
// hold the membership lock.
func (mg *Manager) stillAdmitted(a admission, incarnation uint64) bool {
	for _, s := range mg.servers() {
		if s.ID == a.id {
			return s.Suffrage != raft.Voter && s.Address == a.addr && incarnation == a.incarnation
		}
	}
	return false
}

// awaitCatchUp waits for the node to catch up in rounds (Raft thesis, section 4.2.1). Each round
// replicates what the log held at its start, and the node has caught up when a round takes less
// than an election timeout. It also returns if the node stays silent.
func (mg *Manager) awaitCatchUp(ctx context.Context, a admission) (silent bool, err error) {
	heard := time.Now()
	first := mg.peerState(a.id).Sent
	round, target := time.Now(), mg.raft.LastIndex()
	for {
		c := mg.peerState(a.id)
		if c.Sent.After(first) {
			if c.Sent.After(heard) {
				heard = c.Sent
			}
			if c.Matched && c.LastIndex >= target {
				if time.Since(round) < mg.cfg.ElectionTimeout {
					return false, nil
				}
				round, target = time.Now(), mg.raft.LastIndex()
			}
		}
		if time.Since(heard) > reachTimeout {
			return true, nil
		}
		if !tick.Sleep(ctx, mg.cfg.HeartbeatTimeout/20) {
			return false, a.interrupted()
		}
	}
}

// evict removes a node that was admitted and cannot be reached. The caller must hold the membership
// lock.
func (mg *Manager) evict(ctx context.Context, a admission) error {
	mg.log.Warn("removing an admitted node that cannot be reached", "id", a.id, "address", a.addr)
	recorded := mg.record(string(a.id))
	if err := mg.saveRole(ctx, recorded, recorded); err != nil {
		return unknownOnceBegun(err)
	}
	theirs, own := recorded.GetTransport(), mg.cfg.Self().Transport
	if err := mg.drop(ctx, raft.Server{ID: a.id, Suffrage: raft.Nonvoter}, a.incarnation, false); err != nil {
		return unknownOnceBegun(err)
	}
	if theirs != "" && own != "" && theirs != own {
		return refuse(api.RefusedUnreachable, "%s; it does not answer at its Raft address %s (-raddr, -raddr-adv)", describeTransports(string(a.id), theirs, own), a.addr)
	}
	return refuse(api.RefusedUnreachable, "node %s does not answer at its Raft address %s: is it running there, and is the address right (-raddr, -raddr-adv)?", a.id, a.addr)
}
