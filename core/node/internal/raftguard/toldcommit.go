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
// ignore it. The time of sending follows the index, if the receiver can read it; see sendtime.go.

// The lengths of the Leader field with a commit index, and with the time as well.
const (
	toldBytes    = 1 + 8
	stampedBytes = toldBytes + readingBytes
)

// attachCommit stores the commit index in a request before it is capped.
func attachCommit(request *raft.AppendEntriesRequest) {
	if told := request.LeaderCommitIndex; told > guard.ProvenCommit(request) {
		request.Leader = binary.BigEndian.AppendUint64([]byte{0}, told) //nolint:staticcheck // deprecated, and still sent
	}
}

// attachedCommit returns the leader's commit index at the time it sent request.
func attachedCommit(request *raft.AppendEntriesRequest) uint64 {
	if told := attachment(request); (len(told) == toldBytes || len(told) == stampedBytes) && told[0] == 0 {
		return binary.BigEndian.Uint64(told[1:])
	}
	return request.LeaderCommitIndex
}

// attachStamp stores a commit index in a request, with a time at which it was current.
func attachStamp(request *raft.AppendEntriesRequest, commit uint64, sent reading) {
	request.Leader = sent.append(binary.BigEndian.AppendUint64(make([]byte, 1, stampedBytes), commit)) //nolint:staticcheck // deprecated, and still sent
}

// attachedTime returns the time that attachStamp has stored in request, if any.
func attachedTime(request *raft.AppendEntriesRequest) (sent reading, ok bool) {
	if told := request.Leader; len(told) == stampedBytes && told[0] == 0 { //nolint:staticcheck // deprecated, and still sent
		return readingIn(told[toldBytes:]), true
	}
	return reading{}, false
}
