package node

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/peers"
	"github.com/forkbikash/keyval/core/internal/raftguard"
)

// payloadBytes returns the size of the entries or the snapshot in a request.
func payloadBytes(request any) (size uint64) {
	switch r := request.(type) {
	case *raft.AppendEntriesRequest:
		for _, e := range r.Entries {
			size += uint64(len(e.Data))
		}
	case *raft.InstallSnapshotRequest:
		size = uint64(max(r.Size, 0))
	}
	return size
}

// noteAccepted is called when id has accepted a request that was sent at the given time.
func (n *Node) noteAccepted(id raft.ServerID, args *raft.AppendEntriesRequest, sent time.Time) {
	if !raftguard.IsHeartbeat(args) {
		n.peers.Count(id, peers.Traffic{Sent: payloadBytes(args)})
		return
	}
	took := time.Since(sent)
	n.peers.Count(id, peers.Traffic{RoundTrip: took})
	if n.cfg.OnRoundTrip != nil {
		n.cfg.OnRoundTrip(string(id), took)
	}
}
