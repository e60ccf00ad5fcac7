package node

import (
	"time"

	"github.com/hashicorp/raft"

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

// noteSent counts a request that was sent to id.
func (r *requests) noteSent(id raft.ServerID, request any) {
	if size := payloadBytes(request); size > 0 {
		r.note(id, func(f *requestStats) { f.sent += size })
	}
}

// noteReceived counts a request from another member.
func (r *requests) noteReceived(request any) {
	from, ok := request.(raft.WithRPCHeader)
	if size := payloadBytes(request); ok && size > 0 {
		r.note(raft.ServerID(from.GetRPCHeader().ID), func(f *requestStats) { f.received += size })
	}
}

// noteAccepted is called when id has accepted a request that was sent at the given time.
func (n *Node) noteAccepted(id raft.ServerID, args *raft.AppendEntriesRequest, sent time.Time) {
	if !raftguard.IsHeartbeat(args) {
		n.requests.noteSent(id, args)
		return
	}
	took := time.Since(sent)
	n.requests.note(id, func(f *requestStats) { f.roundTrip = took })
	if n.cfg.OnRoundTrip != nil {
		n.cfg.OnRoundTrip(string(id), took)
	}
}
