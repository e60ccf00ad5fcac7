package etcdapi

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/ratelimit"
)

// lasting are the calls that go on for as long as their clients like. Among the limits they have the
// places of watches, and nothing bounds their time.
var lasting = map[string]bool{
	pb.Watch_Watch_FullMethodName: true,
	renewCall:                     true,

	healthpb.Health_Watch_FullMethodName: true,

	v3lockpb.Lock_Lock_FullMethodName:             true,
	v3electionpb.Election_Campaign_FullMethodName: true,
	v3electionpb.Election_Observe_FullMethodName:  true,
}

// Lasts says whether a call goes on for as long as its client likes.
func Lasts(method string) bool { return lasting[method] }

func kindOf(call string) ratelimit.Kind {
	if lasting[call] {
		return ratelimit.Watch
	}
	return ratelimit.Request
}

const (
	// A client that wants a leader is sent away once this node has known none at so many looks in a
	// row: to come back costs it more than to wait for an election.
	leaderLook  = time.Second
	leaderLooks = 3
)

// requiresLeader reports whether the client accepts answers only while the node knows a leader.
func requiresLeader(ctx context.Context) bool {
	values := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataRequireLeaderKey)
	return len(values) > 0 && values[0] == rpctypes.MetadataHasLeader
}

// last returns the context of a stream or a lasting call, and what maps its error. It ends when the
// caller loses access. That of a lasting call also ends when this node stops, or has no leader for too
// long and the client wants one: then clients go on at another node.
func (s *Server) last(ctx context.Context, method string) (lasts context.Context, end func(), errorOf func(error) error) {
	lasts, cancel := context.WithCancelCause(ctx)
	stop, unguard := func() bool { return false }, func() {}
	if lasting[method] {
		stop = context.AfterFunc(s.ending, func() { cancel(rpctypes.ErrGRPCStopped) })
		if requiresLeader(ctx) {
			time.AfterFunc(leaderLook, func() { s.lookForLeader(lasts, cancel, 0) })
		}
	}
	if r := rules[method]; !r.anybody {
		unguard = callerIn(ctx).Guard(r.allows, func(why error) { cancel(lostAccess(why)) })
	}
	end = func() {
		stop()
		unguard()
		cancel(nil)
	}
	return lasts, end, func(err error) error {
		if err != nil && lasts.Err() != nil {
			return asStatus(context.Cause(lasts))
		}
		return asStatus(err)
	}
}

// while returns a context that ends when the caller's permissions no longer meet a condition. Its
// cause says why. All other losses of access are left to the guard of the call.
func while(ctx context.Context, may func(*access.User) error) (_ context.Context, end func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	unguard := callerIn(ctx).Guard(may, func(why error) {
		if errors.As(why, new(*access.DeniedError)) {
			cancel(why)
		}
	})
	return ctx, func() {
		unguard()
		cancel(nil)
	}
}

// lostAccess is the error of a call that a guard has ended. A stale node does not say "no leader":
// etcd's Go client gives up its watches at that, and resumes them at any other Unavailable.
func lostAccess(why error) error {
	if errors.Is(why, node.ErrTooStale) {
		return status.Error(codes.Unavailable, why.Error())
	}
	return why
}

// lookForLeader ends a call that has seen no leader too often.
func (s *Server) lookForLeader(ctx context.Context, end context.CancelCauseFunc, missed int) {
	if _, known := s.node.Leader(); known {
		missed = 0
	} else if missed++; missed == leaderLooks {
		end(rpctypes.ErrGRPCNoLeader)
	}
	if ctx.Err() == nil {
		time.AfterFunc(leaderLook, func() { s.lookForLeader(ctx, end, missed) })
	}
}
