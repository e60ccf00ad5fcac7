package raftguard

import (
	"encoding/binary"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/transport/guard"
)

// transport/guard caps a request's commit index at what the request proves. But a follower needs
// the leader's real commit index to tell how stale its state is. keyval puts that index in the
// Leader field, which hashicorp/raft still sends but no receiver reads, since the header has the
// same information. It follows a byte that no address starts with. Nodes that do not know this
// ignore it.

// attachCommit stores the commit index in a request before it is capped.
func attachCommit(request *raft.AppendEntriesRequest) {
	if told := request.LeaderCommitIndex; told > guard.ProvenCommit(request) {
		request.Leader = binary.BigEndian.AppendUint64([]byte{0}, told) //nolint:staticcheck // deprecated, and still sent
	}
}

// attachedCommit returns the leader's commit index at the time it sent request.
func attachedCommit(request *raft.AppendEntriesRequest) uint64 {
	if told := request.Leader; len(told) == 9 && told[0] == 0 { //nolint:staticcheck // deprecated, and still sent
		return binary.BigEndian.Uint64(told[1:])
	}
	return request.LeaderCommitIndex
}
