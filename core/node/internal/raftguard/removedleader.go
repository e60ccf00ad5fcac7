package raftguard

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/tick"
)

// A node must campaign even if the newest configuration in its log excludes it, as long as that
// configuration may be uncommitted: its log may be the newest, and then no node with an older log
// can be elected (Raft thesis, section 4.2.2). hashicorp/raft omits this (runFollower in its
// raft.go), so a leader that is partitioned just as it removes itself would keep the others from
// electing a leader.
//
// This file can be deleted when runFollower lets such a node campaign.

// campaignIfRemoved makes this node campaign if it would win. It then leads until the removal is
// committed. A node that was removed and never learned of it causes no disruption, because voters
// that have a leader reject its pre-vote.
func (r *Raft) campaignIfRemoved() {
	for tick.Sleep(r.ctx, 2*r.config.Raft.ElectionTimeout) {
		if r.removalUncommitted() && r.mayVote() && r.wouldWin() {
			r.config.Logger.Info("starting an election because the membership change that removes this node is not committed")
			r.guard.Enqueue(raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: r.Header()}, RespChan: make(chan raft.RPCResponse, 1)})
		}
	}
}

func (r *Raft) removalUncommitted() bool {
	servers, self := r.servers(), r.config.Raft.LocalID
	_, leader := r.LeaderWithID()
	return len(servers) > 0 && !slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == self }) &&
		leader == "" && r.LastIndex() > r.CommitIndex() &&
		r.State() == raft.Follower && time.Since(r.LastContact()) > r.config.Raft.HeartbeatTimeout
}

// servers returns Raft's latest configuration, which may not be committed yet.
func (r *Raft) servers() []raft.Server { return r.GetConfiguration().Configuration().Servers }

// wouldWin asks the voters for their pre-votes.
func (r *Raft) wouldWin() bool {
	trans, ok := r.Transport.(raft.WithPreVote)
	var last raft.Log
	if !ok || r.Log.GetLog(r.LastIndex(), &last) != nil {
		return false
	}
	request := &raft.RequestPreVoteRequest{RPCHeader: r.Header(), Term: r.CurrentTerm() + 1, LastLogIndex: last.Index, LastLogTerm: last.Term}
	var asking sync.WaitGroup
	var granted atomic.Int32
	voters := 0
	for _, s := range r.servers() {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		asking.Go(func() {
			var resp raft.RequestPreVoteResponse
			if err := trans.RequestPreVote(s.ID, s.Address, request, &resp); err == nil && resp.Granted {
				granted.Add(1)
			}
		})
	}
	asking.Wait()
	return int(granted.Load()) > voters/2
}
