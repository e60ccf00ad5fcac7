package etcdapi

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/core/node"
)

// membersHeader returns the header for membership responses, which have no revision.
func (s *Server) membersHeader() *pb.ResponseHeader {
	return &pb.ResponseHeader{ClusterId: s.cluster, MemberId: s.member, RaftTerm: s.node.Term()}
}

// members returns the cluster's members as this node knows them.
func (s *Server) members(ctx context.Context) []*pb.Member {
	known := s.node.Cluster().Members
	all := make([]*pb.Member, len(known))
	for i, m := range known {
		all[i] = &pb.Member{
			ID: idOf(m.ID), Name: m.ID, IsLearner: m.Role == node.RoleNonvoter,
			PeerURLs: urlsOf(ctx, m.RaftAddr), ClientURLs: urlsOf(ctx, m.HTTPAddr),
		}
	}
	return all
}

// urlsOf returns an address as a URL with the scheme that the client used for this node. An
// unknown address has no URL, like an etcd member that has not started.
func urlsOf(ctx context.Context, addr string) []string {
	switch {
	case addr == "":
		return nil
	case overTLS(ctx):
		return []string{"https://" + addr}
	}
	return []string{"http://" + addr}
}

// MemberList implements pb.ClusterServer.
func (s *Server) MemberList(ctx context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	if r.Linearizable { // otherwise it must work without a quorum, also after a restart
		if err := s.barrier(ctx, false); err != nil {
			return nil, err
		}
	}
	return &pb.MemberListResponse{Header: s.membersHeader(), Members: s.members(ctx)}, nil
}

// memberOf returns the member with the given etcd id.
func (s *Server) memberOf(id uint64) (node.Member, error) {
	for _, m := range s.node.Cluster().Members {
		if idOf(m.ID) == id {
			return m, nil
		}
	}
	return node.Member{}, rpctypes.ErrGRPCMemberNotFound
}

// MemberRemove implements pb.ClusterServer.
func (s *Server) MemberRemove(ctx context.Context, r *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	if err := s.requireLeadership(); err != nil { // the leader knows all members
		return nil, err
	}
	m, err := s.memberOf(r.ID)
	if err != nil {
		return nil, err
	}
	if err := s.node.Remove(ctx, m.ID, false); err != nil {
		return nil, err
	}
	return &pb.MemberRemoveResponse{Header: s.membersHeader(), Members: s.members(ctx)}, nil
}

// MemberPromote implements pb.ClusterServer.
func (s *Server) MemberPromote(ctx context.Context, r *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	if err := s.requireLeadership(); err != nil {
		return nil, err
	}
	m, err := s.memberOf(r.ID)
	if err != nil {
		return nil, err
	}
	if m.Role != node.RoleNonvoter {
		return nil, rpctypes.ErrGRPCMemberNotLearner
	}
	err = s.node.SetVoting(ctx, m.ID, true)
	var refused *node.Refusal
	if errors.As(err, &refused) && (refused.Code == node.RefusedBehind || refused.Code == node.RefusedUnreachable) {
		return nil, rpctypes.ErrGRPCLearnerNotReady
	}
	if err != nil {
		return nil, err
	}
	return &pb.MemberPromoteResponse{Header: s.membersHeader(), Members: s.members(ctx)}, nil
}

// MemberAdd implements pb.ClusterServer. It is not supported: a member that has not started
// would count toward the quorum but could not vote.
func (s *Server) MemberAdd(context.Context, *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	return nil, status.Error(codes.Unimplemented, "a node adds itself when it starts: skip this step, and start it with keyval -join=ADDRESS, or with keyval etcd --initial-cluster-state=existing")
}

// MemberUpdate implements pb.ClusterServer.
func (s *Server) MemberUpdate(context.Context, *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	return nil, status.Error(codes.Unimplemented, "a member announces its own address: restart it with the new address in -raddr or --listen-peer-urls")
}
