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

// TurnAway answers a request whose sender the node refuses, and reports whether it did. The transport's
// heartbeat handler must call it too.
func (r *Raft) TurnAway(rpc raft.RPC) bool {
	if r.config.CheckSender == nil {
		return false
	}
	err := errStarting
	if r.started.Load() {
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
		rpc.Respond(&raft.RequestVoteResponse{RPCHeader: r.Header()}, nil)
	case *raft.AppendEntriesRequest:
		rpc.Respond(new(raft.AppendEntriesResponse), err) // raft.InmemTransport needs a response
	default:
		rpc.Respond(nil, err)
	}
	return true
}
