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

// membersHeader is that of answers about members, which have no revision.
func (s *Server) membersHeader() *pb.ResponseHeader {
	return &pb.ResponseHeader{ClusterId: s.cluster, MemberId: s.member, RaftTerm: s.node.Term()}
}

// members are those of the cluster, as this node knows them.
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

// urlsOf is an address as clients are told it, which connect to it as they have to this node. One
// that nobody knows yet is none, as of a member of etcd that has not started.
func urlsOf(ctx context.Context, addr string) []string {
	switch {
	case addr == "":
		return nil
	case shownBy(ctx).TLS != nil, callerIn(ctx).Encrypted():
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

// memberOf is the member with an id of etcd's.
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
	if err := s.leads(); err != nil { // which knows of all members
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
	if err := s.leads(); err != nil {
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

// MemberAdd implements pb.ClusterServer. Nobody is a member before it has started: it would count
// toward the quorum, and could not vote.
func (s *Server) MemberAdd(context.Context, *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	return nil, status.Error(codes.Unimplemented, "a node becomes a member by itself when it starts: leave out this step, and start it with keyval -join=ADDRESS, or with keyval etcd --initial-cluster-state=existing")
}

// MemberUpdate implements pb.ClusterServer.
func (s *Server) MemberUpdate(context.Context, *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	return nil, status.Error(codes.Unimplemented, "a member tells the others itself where it is: start it with its new address, as -raddr or --listen-peer-urls")
}
