package grpctransport

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/transport/grpctransport/raftpb"
)

// Conversions between Raft's structs and the wire messages. Deprecated fields are carried
// too, because nodes with older protocol versions read them.

func headerToWire(h raft.RPCHeader) *raftpb.Header {
	return &raftpb.Header{ProtocolVersion: int64(h.ProtocolVersion), Id: h.ID, Addr: h.Addr}
}

func headerFromWire(h *raftpb.Header) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersion(h.GetProtocolVersion()), ID: h.GetId(), Addr: h.GetAddr()}
}

func appendToWire(r *raft.AppendEntriesRequest) *raftpb.AppendEntriesRequest {
	m := &raftpb.AppendEntriesRequest{
		Header: headerToWire(r.RPCHeader), Term: r.Term, Leader: r.Leader, //nolint:staticcheck // deprecated, and still sent
		PrevLogEntry: r.PrevLogEntry, PrevLogTerm: r.PrevLogTerm, LeaderCommitIndex: r.LeaderCommitIndex,
		Entries: make([]*raftpb.Log, len(r.Entries)),
	}
	for i, l := range r.Entries {
		m.Entries[i] = &raftpb.Log{Index: l.Index, Term: l.Term, Type: uint32(l.Type), Data: l.Data, Extensions: l.Extensions}
		if !l.AppendedAt.IsZero() {
			m.Entries[i].AppendedAt = l.AppendedAt.UnixNano()
		}
	}
	return m
}

func appendFromWire(m *raftpb.AppendEntriesRequest) *raft.AppendEntriesRequest {
	r := &raft.AppendEntriesRequest{
		RPCHeader: headerFromWire(m.GetHeader()), Term: m.GetTerm(), Leader: m.GetLeader(), //nolint:staticcheck // deprecated, and still sent
		PrevLogEntry: m.GetPrevLogEntry(), PrevLogTerm: m.GetPrevLogTerm(), LeaderCommitIndex: m.GetLeaderCommitIndex(),
		Entries: make([]*raft.Log, len(m.GetEntries())),
	}
	for i, l := range m.GetEntries() {
		r.Entries[i] = &raft.Log{Index: l.GetIndex(), Term: l.GetTerm(), Type: raft.LogType(l.GetType()), Data: l.GetData(), Extensions: l.GetExtensions()}
		if at := l.GetAppendedAt(); at != 0 {
			r.Entries[i].AppendedAt = time.Unix(0, at)
		}
	}
	return r
}

func appendedToWire(r *raft.AppendEntriesResponse) *raftpb.AppendEntriesResponse {
	return &raftpb.AppendEntriesResponse{
		Header: headerToWire(r.RPCHeader), Term: r.Term, LastLog: r.LastLog, Success: r.Success, NoRetryBackoff: r.NoRetryBackoff, Reports: true,
	}
}

func appendedFromWire(m *raftpb.AppendEntriesResponse) raft.AppendEntriesResponse {
	return raft.AppendEntriesResponse{
		RPCHeader: headerFromWire(m.GetHeader()), Term: m.GetTerm(), LastLog: m.GetLastLog(), Success: m.GetSuccess(), NoRetryBackoff: m.GetNoRetryBackoff(),
	}
}

func voteToWire(r *raft.RequestVoteRequest) *raftpb.RequestVoteRequest {
	return &raftpb.RequestVoteRequest{
		Header: headerToWire(r.RPCHeader), Term: r.Term, Candidate: r.Candidate, //nolint:staticcheck // deprecated, and still sent
		LastLogIndex: r.LastLogIndex, LastLogTerm: r.LastLogTerm, LeadershipTransfer: r.LeadershipTransfer,
	}
}

func voteFromWire(m *raftpb.RequestVoteRequest) *raft.RequestVoteRequest {
	return &raft.RequestVoteRequest{
		RPCHeader: headerFromWire(m.GetHeader()), Term: m.GetTerm(), Candidate: m.GetCandidate(), //nolint:staticcheck // deprecated, and still sent
		LastLogIndex: m.GetLastLogIndex(), LastLogTerm: m.GetLastLogTerm(), LeadershipTransfer: m.GetLeadershipTransfer(),
	}
}

func votedToWire(r *raft.RequestVoteResponse) *raftpb.RequestVoteResponse {
	return &raftpb.RequestVoteResponse{Header: headerToWire(r.RPCHeader), Term: r.Term, Peers: r.Peers, Granted: r.Granted}
}

func votedFromWire(m *raftpb.RequestVoteResponse) raft.RequestVoteResponse {
	return raft.RequestVoteResponse{RPCHeader: headerFromWire(m.GetHeader()), Term: m.GetTerm(), Peers: m.GetPeers(), Granted: m.GetGranted()}
}

func preVoteToWire(r *raft.RequestPreVoteRequest) *raftpb.RequestPreVoteRequest {
	return &raftpb.RequestPreVoteRequest{Header: headerToWire(r.RPCHeader), Term: r.Term, LastLogIndex: r.LastLogIndex, LastLogTerm: r.LastLogTerm}
}

func preVoteFromWire(m *raftpb.RequestPreVoteRequest) *raft.RequestPreVoteRequest {
	return &raft.RequestPreVoteRequest{
		RPCHeader: headerFromWire(m.GetHeader()), Term: m.GetTerm(), LastLogIndex: m.GetLastLogIndex(), LastLogTerm: m.GetLastLogTerm(),
	}
}

func preVotedToWire(r *raft.RequestPreVoteResponse) *raftpb.RequestPreVoteResponse {
	return &raftpb.RequestPreVoteResponse{Header: headerToWire(r.RPCHeader), Term: r.Term, Granted: r.Granted}
}

func preVotedFromWire(m *raftpb.RequestPreVoteResponse) raft.RequestPreVoteResponse {
	return raft.RequestPreVoteResponse{RPCHeader: headerFromWire(m.GetHeader()), Term: m.GetTerm(), Granted: m.GetGranted()}
}

func snapshotToWire(r *raft.InstallSnapshotRequest) *raftpb.InstallSnapshotRequest {
	return &raftpb.InstallSnapshotRequest{
		Header: headerToWire(r.RPCHeader), SnapshotVersion: int64(r.SnapshotVersion), Term: r.Term, Leader: r.Leader,
		LastLogIndex: r.LastLogIndex, LastLogTerm: r.LastLogTerm, Peers: r.Peers,
		Configuration: r.Configuration, ConfigurationIndex: r.ConfigurationIndex, Size: r.Size,
	}
}

func snapshotFromWire(m *raftpb.InstallSnapshotRequest) *raft.InstallSnapshotRequest {
	return &raft.InstallSnapshotRequest{
		RPCHeader: headerFromWire(m.GetHeader()), SnapshotVersion: raft.SnapshotVersion(m.GetSnapshotVersion()), Term: m.GetTerm(), Leader: m.GetLeader(),
		LastLogIndex: m.GetLastLogIndex(), LastLogTerm: m.GetLastLogTerm(), Peers: m.GetPeers(),
		Configuration: m.GetConfiguration(), ConfigurationIndex: m.GetConfigurationIndex(), Size: m.GetSize(),
	}
}

func installedToWire(r *raft.InstallSnapshotResponse) *raftpb.InstallSnapshotResponse {
	return &raftpb.InstallSnapshotResponse{Header: headerToWire(r.RPCHeader), Term: r.Term, Success: r.Success}
}

func installedFromWire(m *raftpb.InstallSnapshotResponse) raft.InstallSnapshotResponse {
	return raft.InstallSnapshotResponse{RPCHeader: headerFromWire(m.GetHeader()), Term: m.GetTerm(), Success: m.GetSuccess()}
}
