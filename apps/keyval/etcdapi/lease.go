package etcdapi

import (
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/ratelimit"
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
	if err := s.barrier(ctx, false); err != nil {
		return nil, err
	}
	u, err := callerIn(ctx).User(ctx)
	if err != nil {
		return nil, err
	}
	leases, count := s.allLeases(), 0
	for l := range leases {
		if l.IsListedFor(u, s.node.Lease) {
			count++
		}
	}
	if !s.HTTP.ReserveMemory(untilSent(ctx), count*listedLeaseMemory) {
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

func (s *Server) allLeases() iter.Seq[node.Lease] {
	if s.source != nil {
		return s.source.AllLeases()
	}
	return slices.Values(s.node.Leases())
}

// renewCall is the method under which a follower forwards one renewal. To clients it is a
// stream.
const renewCall = "/etcdserverpb.Lease/LeaseKeepAlive"

// renewAtOnce limits the renewals in flight per stream.
const renewAtOnce = 64

// renewal is a requested renewal. Its fields are valid once done is closed.
type renewal struct {
	done   chan struct{}
	answer *pb.LeaseKeepAliveResponse
	err    error // ends the stream
}

// LeaseKeepAlive implements pb.LeaseServer. A client renews all its leases on one stream. The
// renewals run concurrently, so that they share log entries, and are answered in order. A follower
// that cannot forward one in time ends the stream, so that the client tries another node.
func (s *Server) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	late, giveUp := context.WithCancel(context.Background())
	defer giveUp()
	renewals := make(chan *renewal, renewAtOnce)
	go s.receiveRenewals(ctx, stream, renewals, giveUp) // Recv returns when the stream has ended
	for {
		select {
		case r, more := <-renewals:
			if !more {
				return nil
			}
			select {
			case <-r.done:
			case <-late.Done():
				return rpctypes.ErrGRPCTimeout
			case <-ctx.Done():
				return ctx.Err()
			}
			if r.err != nil {
				return r.err
			}
			if err := stream.Send(r.answer); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// receiveRenewals starts each renewal that the client sends, until the client stops sending. It
// calls giveUp if this node cannot forward one in time.
func (s *Server) receiveRenewals(ctx context.Context, stream pb.Lease_LeaseKeepAliveServer, renewals chan<- *renewal, giveUp func()) {
	defer close(renewals)
	for {
		request, err := stream.Recv()
		if err == nil {
			err = throttle(ctx, callerIn(ctx))
		}
		if errors.Is(err, io.EOF) {
			return
		}
		r := &renewal{done: make(chan struct{}), err: err}
		select {
		case renewals <- r:
		case <-ctx.Done():
			return
		}
		if err != nil {
			close(r.done)
			return
		}
		s.renewing.run(func() {
			defer close(r.done)
			began := time.Now()
			defer time.AfterFunc(lateCheckInterval, func() {
				if s.awaitLate(uint64(request.ID), began, r.done) {
					giveUp()
				}
			}).Stop()
			r.answer, r.err = s.keep(ctx, request)
		})
	}
}

// lateCheckInterval is how often a renewal that has no answer yet is checked.
const lateCheckInterval = 100 * time.Millisecond

// awaitLate returns false once a renewal is done, or true once it has waited on a follower for a
// third of the lease's TTL. Clients renew after a third, so the last third is left for another node.
// A renewal at the leader is never late: its lease does not expire meanwhile.
func (s *Server) awaitLate(id uint64, began time.Time, done <-chan struct{}) bool {
	ttl := minTTL * time.Second // if this node has not heard of the lease
	if l, found := s.node.FindLease(id); found {
		ttl = l.TTL
	}
	for wait := max(ttl/3-time.Since(began), time.Millisecond); ; wait = lateCheckInterval {
		select {
		case <-done:
			return false
		case <-time.After(wait):
		}
		if s.requireLeadership() != nil {
			return true
		}
	}
}

// throttle blocks until the rate limit allows another request. Refusing would end the stream,
// and its leases with it. The concurrency limit does not apply: the stream has its own slot.
func throttle(ctx context.Context, c *Caller) error {
	for {
		place, err := c.Begin(ratelimit.Request)
		var exceeded *ratelimit.ExceededError
		if !errors.As(err, &exceeded) || exceeded.AtOnce {
			place.End()
			return ctx.Err()
		}
		select {
		case <-time.After(exceeded.After):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// keep renews a lease here or at the leader.
func (s *Server) keep(ctx context.Context, r *pb.LeaseKeepAliveRequest) (*pb.LeaseKeepAliveResponse, error) {
	answer, err := repeat(ctx, func() (any, error) { return s.serve(ctx, renewCall, r, s.renew) })
	if err != nil {
		return nil, err
	}
	return answer.(*pb.LeaseKeepAliveResponse), nil
}

// renew renews a lease at the leader. The response has the revision from before the renewal:
// the lease may be revoked right after, and no client must see the renewal ordered after that.
func (s *Server) renew(ctx context.Context, request any) (any, error) {
	if err := s.requireLeadership(); err != nil { // first, so that a follower does not wait for its state
		return nil, err
	}
	id := request.(*pb.LeaseKeepAliveRequest).ID
	answer := &pb.LeaseKeepAliveResponse{Header: s.header(s.node.Revision()), ID: id}
	switch _, err := s.propose(ctx, command.KeepLease(uint64(id))); {
	case errors.Is(err, fsm.ErrNoLease):
		return answer, nil
	case err != nil:
		return nil, err
	}
	if l, found := s.node.FindLease(uint64(id)); found {
		answer.TTL = int64(l.TTL / time.Second)
	}
	return answer, nil
}

// renewHandler serves a forwarded renewal, in the style of a generated handler.
func renewHandler(srv any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) { //nolint:revive // the order is gRPC's
	r := &pb.LeaseKeepAliveRequest{}
	if err := decode(r); err != nil {
		return nil, err
	}
	return intercept(ctx, r, nil, srv.(*Server).renew)
}
