package etcdapi

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// Lease TTLs, in seconds. With its default timing, etcd grants no lease shorter than minTTL,
// and it refuses requests above maxRequestedTTL. A node's leases last 34 years at most.
const (
	minTTL          = 2
	maxTTL          = 34 * 365 * 24 * 3600
	maxRequestedTTL = 9_000_000_000
)

// LeaseGrant implements pb.LeaseServer.
func (s *Server) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	if r.TTL > maxRequestedTTL {
		return nil, rpctypes.ErrGRPCLeaseTTLTooLarge
	}
	result, err := s.propose(ctx, command.GrantLeaseWithID(uint64(r.ID), time.Duration(grantedTTL(r))*time.Second)) // 0 lets the node choose the id
	if err != nil {
		return nil, err
	}
	return s.answerGrant(r, &result), nil
}

func grantedTTL(r *pb.LeaseGrantRequest) int64 { return min(max(r.TTL, minTTL), maxTTL) }

func (s *Server) answerGrant(r *pb.LeaseGrantRequest, result *fsm.Result) *pb.LeaseGrantResponse {
	return &pb.LeaseGrantResponse{Header: s.header(result.Revision), ID: int64(result.ID), TTL: grantedTTL(r)}
}

// LeaseRevoke implements pb.LeaseServer.
func (s *Server) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	result, err := s.propose(ctx, command.RevokeLease(uint64(r.ID), 0))
	if err != nil {
		return nil, err
	}
	return &pb.LeaseRevokeResponse{Header: s.header(result.Revision)}, nil
}

// LeaseTimeToLive implements pb.LeaseServer. Only the leader knows how much time is left.
func (s *Server) LeaseTimeToLive(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	if err := s.requireLeadership(); err != nil {
		return nil, err
	}
	if err := s.barrier(ctx, false); err != nil {
		return nil, err
	}
	answer := &pb.LeaseTimeToLiveResponse{Header: s.header(s.node.Revision()), ID: r.ID, TTL: -1}
	l, keys, err := s.leaseWith(uint64(r.ID), r.Keys)
	switch {
	case errors.Is(err, fsm.ErrNoLease):
		return answer, nil
	case err != nil:
		return nil, err
	case !l.Known:
		return nil, node.ErrNoLeader // it has just lost leadership
	}
	if keys, err = callerIn(ctx).VisibleKeys(ctx, l, keys); err != nil {
		return nil, err
	}
	answer.TTL = int64(max(0, l.Remaining-1) / time.Second) // some time has always passed
	answer.GrantedTTL = int64(l.TTL / time.Second)
	for _, k := range keys {
		answer.Keys = append(answer.Keys, []byte(k))
	}
	return answer, nil
}

// requireLeadership returns nil on the leader. Elsewhere its error names the leader, if known.
func (s *Server) requireLeadership() error {
	switch leader, known := s.node.Leader(); {
	case !known:
		return node.ErrNoLeader
	case leader.ID != s.node.ID():
		return &node.NotLeaderError{Leader: leader}
	}
	return nil
}

// leaseWith returns a lease, and its keys if withKeys is true.
func (s *Server) leaseWith(id uint64, withKeys bool) (l node.Lease, keys []string, err error) {
	if withKeys {
		return s.node.Lease(id)
	}
	l, found := s.node.FindLease(id)
	if !found {
		return node.Lease{}, nil, fsm.ErrNoLease
	}
	return l, nil, nil
}

// LeaseLeases implements pb.LeaseServer.
func (s *Server) LeaseLeases(ctx context.Context, _ *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	if err := s.barrierOrLeader(ctx, false); err != nil {
		return nil, err
	}
	u, err := callerIn(ctx).User(ctx)
	if err != nil {
		return nil, err
	}
	leases, count := s.node.AllLeases(), 0
	for l := range leases {
		if l.IsListedFor(u, s.node.Lease) {
			count++
		}
	}
	if !s.service.Budget().Reserve(untilSent(ctx), count*listedLeaseMemory) {
		return nil, errNoMemory
	}
	answer := &pb.LeaseLeasesResponse{Header: s.header(s.node.Revision()), Leases: make([]*pb.LeaseStatus, 0, count)}
	for l := range leases {
		if l.IsListedFor(u, s.node.Lease) {
			answer.Leases = append(answer.Leases, &pb.LeaseStatus{ID: int64(l.ID)})
		}
	}
	return answer, nil
}

// listedLeaseMemory estimates what a lease takes in a listing and in its encoding, which may be JSON.
const listedLeaseMemory = 192

var errNoMemory = status.Error(codes.Unavailable, "the node has reached its memory limit for requests in flight; try again soon")
