package raftguard

import (
	"errors"

	"github.com/hashicorp/raft"
)

// hashicorp/raft obeys any request with a high enough term, wherever it comes from. Copies of members
// have their originals' ids, so a leader that they elect among themselves would overwrite the logs of
// real members. Config.CheckSender lets the node refuse such requests.
//
// This file can be deleted when Raft lets its user filter requests.

var errStarting = errors.New("this node is starting")

// TurnAway answers a request of another cluster, or whose sender the node refuses, and reports whether it
// did. The transport's heartbeat handler must call it too.
func (r *Raft) TurnAway(rpc raft.RPC) bool {
	if r.config.CheckSender == nil {
		return false
	}
	err := errStarting
	if r.started.Load() {
		if err := r.checkCluster(rpc.Command); err != nil {
			refuse(rpc, err)
			return true
		}
		err = r.config.CheckSender(rpc.Command)
	}
	if err == nil {
		return false
	}
	// A candidate gets a rejection. After an error, it would look for this node at other addresses.
	switch rpc.Command.(type) {
	case *raft.RequestPreVoteRequest:
		rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: r.Header()}, nil)
	case *raft.RequestVoteRequest:
		resp := &raft.RequestVoteResponse{RPCHeader: r.Header()}
		resp.Addr = r.newReport(0) // or the candidate would take this node for one of an older release
		rpc.Respond(resp, nil)
	default:
		refuse(rpc, err)
	}
	return true
}

func refuse(rpc raft.RPC, err error) {
	if _, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		rpc.Respond(new(raft.AppendEntriesResponse), err) // raft.InmemTransport needs a response
		return
	}
	rpc.Respond(nil, err)
}
