package grpctransport

import (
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
