package etcdapi

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/ratelimit"
)

// method is a call that has one answer.
type method struct {
	name    string // such as /etcdserverpb.KV/Put
	by      any    // who implements its service
	handler grpc.MethodHandler
	answer  protoreflect.MessageType
}

// unary serves a call of a client.
func (s *Server) unary(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (answer any, err error) {
	if s.Observe != nil {
		defer func(began time.Time) { s.Observe(info.FullMethod, httpStatus(err), time.Since(began)) }(time.Now())
	}
	c := s.callerOf(ctx)
	if lasting[info.FullMethod] {
		c = s.HTTP.CallerOf(shownBy(ctx)) // rights may be enforced before it ends
	}
	defer func() { s.audit(ctx, c, info.FullMethod, request, err) }()
	place, err := c.Begin(kindOf(info.FullMethod))
	if err != nil {
		return nil, asStatus(err)
	}
	defer place.End()
	if err := s.needsLeader(ctx); err != nil {
		return nil, err
	}
	ctx = withCaller(ctx, c)
	if !lasting[info.FullMethod] {
		return s.serve(ctx, info.FullMethod, request, handler)
	}
	ctx, end, errorOf := s.last(ctx, info.FullMethod)
	defer end()
	answer, err = handler(ctx, request)
	return answer, errorOf(err)
}

// needsLeader refuses a client that requires a leader while this node knows none.
func (s *Server) needsLeader(ctx context.Context) error {
	if !requiresLeader(ctx) {
		return nil
	}
	if _, known := s.node.Leader(); !known {
		return rpctypes.ErrGRPCNoLeader
	}
	return nil
}

// electionPause is between two looks whether there is a leader.
const electionPause = 10 * time.Millisecond

// serve has a request carried out here, or by the leader if only that can. As etcd does, it waits
// while there is none. What may have had an effect is never sent again.
func (s *Server) serve(ctx context.Context, name string, request any, handler grpc.UnaryHandler) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	for {
		var answer any
		err := admit(ctx, name)
		if err == nil {
			answer, err = handler(ctx, request)
		}
		var moved *node.NotLeaderError
		if errors.As(err, &moved) && !errors.Is(err, node.ErrUnknownOutcome) && !callerIn(ctx).Forwarded() {
			answer, err = s.atLeader(ctx, moved.Leader, name, request.(proto.Message))
		}
		if err == nil {
			return answer, nil
		}
		if !noLeader(err) || callerIn(ctx).Forwarded() {
			return nil, asStatus(err)
		}
		select {
		case <-time.After(electionPause):
		case <-ctx.Done():
			return nil, outOfTime(ctx)
		}
	}
}

// noLeader says whether nothing happened, and another node may soon do what was asked for.
func noLeader(err error) bool {
	if errors.Is(err, node.ErrUnknownOutcome) {
		return false
	}
	return errors.Is(err, node.ErrNoLeader) || errors.Is(err, node.ErrNotCaughtUp) ||
		errors.As(err, new(*node.NotLeaderError)) || errors.As(err, new(*leaderlink.NotServedError))
}

// outOfTime is the error of a call that had to wait for too long. A client whose own time is over
// finds out by itself.
func outOfTime(ctx context.Context) error {
	if why := context.Cause(ctx); errors.As(why, new(*access.DeniedError)) { // see while
		return why
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return rpctypes.ErrGRPCCanceled
	}
	return rpctypes.ErrGRPCTimeout
}

// atLeader has the leader serve a request. Its answer, and its error, are those of the call.
func (s *Server) atLeader(ctx context.Context, leader node.Peer, name string, request proto.Message) (proto.Message, error) {
	body, err := proto.Marshal(request)
	if err != nil {
		return nil, err
	}
	reply, refused, err := callerIn(ctx).AtLeader(ctx, leader, name, body)
	if err != nil {
		return nil, err
	}
	if refused {
		var why spb.Status
		if err := proto.Unmarshal(reply, &why); err != nil {
			return nil, err
		}
		if why.GetMessage() == status.Convert(rpctypes.ErrGRPCNoLeader).Message() {
			return nil, node.ErrNoLeader // it led until now
		}
		return nil, status.ErrorProto(&why)
	}
	if strings.HasPrefix(name, "/etcdserverpb.Auth/") {
		// It has changed who may do what, and here the client goes on. It is told so even if there is no leader now.
		_ = s.barrier(ctx, false)
	}
	answer := s.methods[name].answer.New().Interface()
	return answer, proto.Unmarshal(reply, answer)
}

// Call serves what a follower passes on: see [httpapi.Options].
func (s *Server) Call(ctx context.Context, from *Caller, name string, request []byte) (reply []byte, refused bool) {
	answer, err := s.passedOn(withCaller(ctx, from), name, request)
	if err == nil {
		reply, err = proto.Marshal(answer)
	}
	if err != nil {
		reply, _ = proto.Marshal(status.Convert(asStatus(err)).Proto()) // a status can always be encoded
	}
	return reply, err != nil
}

func (s *Server) passedOn(ctx context.Context, name string, request []byte) (proto.Message, error) {
	m := s.methods[name]
	if m == nil {
		return nil, status.Errorf(codes.Unimplemented, "the leader, %s, does not know the call %s: is it an older release?", s.node.ID(), name)
	}
	decode := func(into any) error { return proto.Unmarshal(request, into.(proto.Message)) }
	answer, err := m.handler(m.by, ctx, decode, func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		return s.serve(ctx, name, request, handler)
	})
	if err != nil {
		return nil, err
	}
	return answer.(proto.Message), nil
}

// httpStatus is the HTTP status that stands for the code of an error.
func httpStatus(err error) int {
	switch status.Code(err) {
	case codes.OK:
		return http.StatusOK
	case codes.InvalidArgument, codes.FailedPrecondition, codes.OutOfRange:
		return http.StatusBadRequest
	case codes.NotFound:
		return http.StatusNotFound
	case codes.AlreadyExists, codes.Aborted:
		return http.StatusConflict
	case codes.PermissionDenied:
		return http.StatusForbidden
	case codes.Unauthenticated:
		return http.StatusUnauthorized
	case codes.ResourceExhausted:
		return http.StatusTooManyRequests
	case codes.Unimplemented:
		return http.StatusNotImplemented
	case codes.Unavailable:
		return http.StatusServiceUnavailable
	case codes.DeadlineExceeded:
		return http.StatusGatewayTimeout
	case codes.Canceled:
		return 499 // the client has left, in nginx's words
	}
	return http.StatusInternalServerError
}

// stream serves a call that has many answers, or many requests.
func (s *Server) stream(by any, on grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) (err error) {
	if s.Observe != nil {
		defer func(began time.Time) { s.Observe(info.FullMethod, httpStatus(err), time.Since(began)) }(time.Now())
	}
	c := s.HTTP.CallerOf(shownBy(on.Context())) // rights may be enforced before it ends
	defer func() { s.audit(on.Context(), c, info.FullMethod, nil, err) }()
	place, err := c.Begin(kindOf(info.FullMethod))
	if err != nil {
		return asStatus(err)
	}
	defer place.End()
	if err := s.needsLeader(on.Context()); err != nil {
		return err
	}
	ctx := withCaller(on.Context(), c)
	if err := s.admitStream(ctx, info.FullMethod); err != nil {
		return asStatus(err)
	}
	ctx, end, errorOf := s.last(ctx, info.FullMethod)
	defer end()
	return errorOf(handler(by, calledStream{on, ctx}))
}

// admitStream checks who opens a stream. It waits while this node's rules are outdated. After a timeout,
// clients try again, perhaps at another node.
func (s *Server) admitStream(ctx context.Context, method string) error {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	for {
		err := admit(ctx, method)
		if !errors.Is(err, node.ErrNotCaughtUp) && !errors.Is(err, node.ErrTooStale) {
			return err
		}
		select {
		case <-time.After(electionPause):
		case <-ctx.Done():
			return outOfTime(ctx)
		}
	}
}

// calledStream is a stream that knows who called.
type calledStream struct {
	grpc.ServerStream
	ctx context.Context
}

// Context implements grpc.ServerStream.
func (s calledStream) Context() context.Context { return s.ctx }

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

// within makes a call as a part of another, for the same client.
func within[Q proto.Message, A any](ctx context.Context, s *Server, name string, request Q, call func(context.Context, Q) (A, error)) (answer A, err error) {
	got, err := s.serve(ctx, name, request, func(ctx context.Context, r any) (any, error) { return call(ctx, r.(Q)) })
	if err != nil {
		return answer, err
	}
	return got.(A), nil
}

// repeat makes a call again if the leader failed before it answered. It is for what does no harm when
// it is done twice.
func repeat[A any](ctx context.Context, call func() (A, error)) (A, error) {
	for {
		answer, err := call()
		if !errors.Is(err, rpctypes.ErrGRPCTimeoutDueToLeaderFail) {
			return answer, err
		}
		select {
		case <-time.After(electionPause):
		case <-ctx.Done():
			return answer, err
		}
	}
}
