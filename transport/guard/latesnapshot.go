package guard

import (
	"io"

	"github.com/hashicorp/raft"
)

// A snapshot that arrives late or twice holds nothing new. hashicorp/raft still installs
// it if its term is current (installSnapshot in its raft.go): the state rolls back, and a
// monotonic log store is emptied, losing acknowledged entries. So if this node already
// has the snapshot's last entry, the guard discards the snapshot and responds as if it
// had been installed. The sender may have missed the first response, and continues from
// there.
//
// The guard asks Raft whether it has that entry, with a request in the sender's name. As
// a side effect, a candidate becomes the sender's follower before it installs a snapshot.
// installSnapshot omits that step, so heartbeats would be queued until the installation
// ended (heartbeatterm.go).
//
// This file can be deleted once installSnapshot drops a snapshot that is not newer than
// the log, and turns a candidate into a follower.

// isStale reports whether this node already has the contents of a snapshot.
func (g *Guard) isStale(r replica, request *raft.InstallSnapshotRequest) bool {
	if fixDisabled("stale-snapshot") {
		return false
	}
	g.advanceTerm(r, request.RPCHeader, request.Term)
	probe := raft.AppendEntriesRequest{RPCHeader: request.RPCHeader, Term: request.Term}
	if _, ok := r.ask(&probe); !ok {
		return false
	}
	if r.hasApplied(request.LastLogIndex) {
		return true
	}
	if request.LastLogIndex > r.lastIndex() {
		return false // don't ask: Raft would log the missing entry every time
	}
	probe.PrevLogEntry, probe.PrevLogTerm = request.LastLogIndex, request.LastLogTerm
	answer, _ := r.ask(&probe)
	matches, ok := answer.(*raft.AppendEntriesResponse) // if the last entry matches, so do all earlier ones
	return ok && matches.Success
}

// skipSnapshot discards a stale snapshot and responds in Raft's place. It finishes when
// the snapshot or its connection ends.
func (g *Guard) skipSnapshot(r replica, rpc raft.RPC) {
	request := rpc.Command.(*raft.InstallSnapshotRequest)
	skip := func() {
		_, err := io.Copy(io.Discard, rpc.Reader)
		term := r.term()
		rpc.Respond(&raft.InstallSnapshotResponse{Term: term, Success: err == nil && request.Term >= term}, err)
	}
	if !g.background(skip) {
		refuse(rpc, raft.ErrRaftShutdown)
	}
}
