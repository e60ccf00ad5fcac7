package raftguard

import (
	"encoding/binary"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/transport/guard"
)

// transport/guard cuts the commit index of a request to what the request proves. How far
// the leader is beyond that tells a follower how old its state is. hashicorp/raft sends a
// field that no receiver reads since the header has it, too: the leader. There keyval puts
// the index that is cut, behind a byte with which no address begins. Nodes that do not
// know of it pass over it.

// attachCommit adds the index that is about to be cut to a request.
func attachCommit(request *raft.AppendEntriesRequest) {
	if told := request.LeaderCommitIndex; told > guard.ProvenCommit(request) {
		request.Leader = binary.BigEndian.AppendUint64([]byte{0}, told) //nolint:staticcheck // deprecated, and still sent
	}
}

// attachedCommit is the leader's commit index when it sent request.
func attachedCommit(request *raft.AppendEntriesRequest) uint64 {
	if told := request.Leader; len(told) == 9 && told[0] == 0 { //nolint:staticcheck // deprecated, and still sent
		return binary.BigEndian.Uint64(told[1:])
	}
	return request.LeaderCommitIndex
}
