package etcdapi

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/ratelimit"
	"github.com/forkbikash/keyval/core/service"
)

// method is a unary gRPC method.
type method struct {
	name    string // such as /etcdserverpb.KV/Put
	impl    any    // the implementation of its service
	handler grpc.MethodHandler
	answer  protoreflect.MessageType
}

// unary is the interceptor for unary calls over gRPC.
func (s *Server) unary(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	answer, err := s.serveUnary(ctx, request, info, handler, receiveGRPC)
	if errors.Is(err, io.EOF) {
		err = status.Error(codes.Internal, "the call has no request")
	}
	return answer, err
}

// serveUnary serves a unary call. The request is still empty: it is read only for a known client.
func (s *Server) serveUnary(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler, receive receiveFunc) (answer any, err error) {
	defer func(ctx context.Context, c observedCall) { s.endCall(ctx, c, err) }(ctx, s.beginCall(info.FullMethod))
	if conn := connInfoOf(ctx).http2; conn != nil {
		conn.addCalls(1)
		defer conn.addCalls(-1)
	}
	c := s.callerOf(ctx)
	if longLived[info.FullMethod] {
		c = s.newCaller(ctx) // authentication may be enabled before the call ends
	}
	unreadable := false
	defer func() {
		if s.audit(ctx, c, info.FullMethod, request, err); err != nil && !unreadable {
			s.noteLostWrite(request, err)
		}
	}()
	ctx = withCaller(ctx, c)
	in := &incoming{s: s, method: info.FullMethod}
	defer in.done()
	refusal := s.authenticate(ctx, info.FullMethod)
	if refusal == nil {
		refusal = receive(ctx, in, request.(proto.Message))
		unreadable = refusal != nil
	}
	place, err := c.Begin(kindOf(info.FullMethod)) // refused calls count too
	if err != nil {
		return nil, asStatus(err)
	}
	defer place.End()
	if refusal != nil {
		return nil, refusal
	}
	if err := s.needsLeader(ctx); err != nil {
		return nil, err
	}
	if info.FullMethod == pb.Lease_LeaseLeases_FullMethodName || answerFrom[info.FullMethod] != nil {
		ctx = context.WithValue(ctx, untilSentKey{}, ctx)
	}
	if !longLived[info.FullMethod] {
		return s.serve(ctx, info.FullMethod, request, handler)
	}
	ctx, end, errorOf := s.supervise(ctx, info.FullMethod)
	defer end()
	answer, err = handler(ctx, request)
	return answer, errorOf(err)
}

// authenticate refuses a client that has no user. Permissions are checked later, so that the audit log can
// say what was denied.
func (s *Server) authenticate(ctx context.Context, method string) error {
	c := callerIn(ctx)
	if c == s.anonymous || c.Check(func(*access.User) error { return nil }) == nil || isPublic(method) {
		return nil
	}
	if err := s.needsLeader(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	err := s.awaitLeader(ctx, func() error { return c.Admit(ctx, method) }) // this node's rules may be outdated
	if errors.As(err, new(*access.DeniedError)) {
		return nil
	}
	return asStatus(err)
}

type untilSentKey struct{}

// untilSent returns the context of the whole call, which outlasts its handler until the response is encoded.
func untilSent(ctx context.Context) context.Context {
	if whole, found := ctx.Value(untilSentKey{}).(context.Context); found {
		return whole
	}
	return ctx
}

// checkSize refuses a request that is too large, before it takes space in the log, or breaks the stream
// to the leader, which other clients share.
func (s *Server) checkSize(ctx context.Context, size int) error {
	if size <= maxRequest || size <= s.maxMessage() {
		return nil
	}
	if size > maxValue+maxOverhead {
		return rpctypes.ErrGRPCRequestTooLarge
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	if s.barrier(ctx, false) != nil { // the limit may have been raised
		return rpctypes.ErrGRPCNoLeader
	}
	if size > s.maxMessage() {
		return rpctypes.ErrGRPCRequestTooLarge
	}
	return nil
}

// needsLeader refuses a client that requires a leader while this node knows of none. It first waits
// for an election that has just begun, as a linearizable read does.
func (s *Server) needsLeader(ctx context.Context) error {
	if !requiresLeader(ctx) {
		return nil
	}
	if _, known := s.node.Leader(); known {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	if s.barrier(ctx, false) != nil {
		return rpctypes.ErrGRPCNoLeader
	}
	return nil
}

// serve passes a request through the service. Like etcd, it waits while there is no leader.
func (s *Server) serve(ctx context.Context, name string, request any, handler grpc.UnaryHandler) (answer any, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	call := service.Call{
		Name: name, Patient: true, Abandoned: clientOf(ctx, name),
		Here: func(ctx context.Context) (err error) {
			answer, err = s.handle(ctx, request, handler)
			return err
		},
		Elsewhere: func(ctx context.Context, leader node.Peer, _ bool) (err error) {
			answer, err = s.forward(ctx, leader, name, request.(proto.Message))
			return err
		},
	}
	c, enforced := callerIn(ctx), s.node.Access().Enforced()
	err = c.Serve(ctx, keysChanged(request), call)
	// The leader requires authentication, which this node did not know, so it named no user.
	if err != nil && !enforced && !c.Forwarded() && sameStatus(err, rpctypes.ErrGRPCUserEmpty) && s.barrier(ctx, false) == nil && s.node.Access().Enforced() {
		if c == s.anonymous {
			c = s.newCaller(ctx)
			ctx = withCaller(ctx, c)
		}
		err = c.Serve(ctx, keysChanged(request), call)
	}
	if err != nil && isHealthProbe(c, request, err) {
		err = s.awaitLeader(ctx, func() (err error) {
			answer, err = s.serveHealthProbe(ctx, name, request, handler)
			return err
		})
	}
	switch {
	case err == nil:
		return answer, nil
	case service.FoundNoLeader(err) && !c.Forwarded():
		return nil, outOfTime(ctx)
	}
	return nil, asStatus(err)
}

// awaitLeader calls try until it has found a leader, or the call's time is over.
func (s *Server) awaitLeader(ctx context.Context, try func() error) error {
	if callerIn(ctx).Forwarded() {
		return try()
	}
	err := s.service.Retry(ctx, true, func() (bool, error) {
		err := try()
		return service.FoundNoLeader(err), err
	})
	if service.FoundNoLeader(err) {
		return outOfTime(ctx)
	}
	return err
}

// isHealthProbe reports whether a refused request lists the alarms for a valid certificate without a
// user, as etcdctl endpoint health does. A follower forwards that without a user. It is served, because
// /health shows the alarms to every client anyway.
func isHealthProbe(c *Caller, request any, refusal error) bool {
	r, ok := request.(*pb.AlarmRequest)
	if !ok || r.GetAction() != pb.AlarmRequest_GET {
		return false
	}
	return errors.Is(refusal, service.ErrCertificate) || c.Relayed() && errors.Is(refusal, service.ErrUnauthenticated)
}

// serveHealthProbe first confirms the quorum: etcdctl takes the refusal of its read as proof of one.
func (s *Server) serveHealthProbe(ctx context.Context, name string, request any, handler grpc.UnaryHandler) (any, error) {
	if err := s.barrier(ctx, false); err != nil {
		return nil, err
	}
	if leader, known := s.node.Leader(); known && leader.ID != s.node.ID() && !callerIn(ctx).Forwarded() {
		return s.forward(withCaller(ctx, s.anonymous), leader, name, request.(proto.Message))
	}
	return handler(ctx, request)
}

// outOfTime returns the error for a call that waited too long. A client whose own deadline has
// passed notices that itself.
func outOfTime(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return rpctypes.ErrGRPCCanceled
	}
	return rpctypes.ErrGRPCTimeout
}

// forward sends a request to the leader and returns the leader's response or error.
func (s *Server) forward(ctx context.Context, leader node.Peer, name string, request proto.Message) (any, error) {
	body, err := proto.Marshal(request)
	if err != nil {
		return nil, err
	}
	var write *service.Write
	if answerFrom[name] != nil {
		write = &service.Write{Unknown: leavesUnknown, Reserve: func(size int) bool {
			return s.service.Budget().TryReserve(untilSent(ctx), 2*size) // it is decoded, and encoded again
		}}
	}
	reply, err := callerIn(ctx).ForwardCall(ctx, leader, name, body, write)
	if reply.Refused {
		err = decodeRefusal(reply.Body)
	}
	switch {
	case reply.Applied != nil:
		return answerFrom[name](s, request, reply.Applied), nil
	case err != nil && suitsNextLeader(name, err):
		return nil, node.ErrNoLeader
	case err != nil:
		return nil, err
	}
	if strings.HasPrefix(name, "/etcdserverpb.Auth/") || s.changesOtherMember(request) {
		// The access rules or the members have changed, and the client's next call comes to this
		// node. Report success even if there is no leader now.
		_ = s.barrier(ctx, false)
	}
	answer := s.methods[name].answer.New().Interface()
	if err := proto.Unmarshal(reply.Body, answer); err != nil {
		return nil, err
	}
	// Clients learn from the header which member they have asked. Talos removes that member.
	if a, ok := answer.(interface{ GetHeader() *pb.ResponseHeader }); ok && a.GetHeader().GetMemberId() != 0 {
		a.GetHeader().MemberId = s.member()
	}
	return answer, nil
}

var errReadTooLarge = status.Error(codes.Unavailable, "this member's disk is too slow for a linearizable read, and the leader has no memory for the answer: ask another member")

// Call serves a call that a follower has forwarded: see [service.Calls].
func (s *Server) Call(ctx context.Context, from *Caller, name string, request []byte) (reply []byte, refused bool) {
	answer, err := s.serveForwarded(withCaller(ctx, from), name, request)
	a, lazy := answer.(*lazyAnswer)
	switch {
	case lazy && a.readOnly && !s.service.Budget().TryReserve(ctx, service.AnswerCopies*a.keysSize()):
		err = errReadTooLarge
	case lazy:
		reply = a.bytes()
	case err == nil:
		reply, err = proto.Marshal(answer.(proto.Message))
	}
	if err != nil {
		reply, _ = proto.Marshal(status.Convert(asStatus(err)).Proto()) // a status can always be encoded
	}
	return reply, err != nil
}

func (s *Server) serveForwarded(ctx context.Context, name string, request []byte) (any, error) {
	m := s.methods[name]
	if m == nil {
		return nil, status.Errorf(codes.Unimplemented, "the leader, %s, does not know the call %s: is it an older release?", s.node.ID(), name)
	}
	decode := func(into any) error { return s.unmarshal(request, into.(proto.Message)) }
	return m.handler(m.impl, ctx, decode, func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		return s.serve(ctx, name, request, handler)
	})
}

// httpStatus returns the HTTP status for an error's gRPC code.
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
		return 499 // nginx's code for a client that disconnected
	}
	return http.StatusInternalServerError
}

// stream is the interceptor for streaming calls over gRPC.
func (s *Server) stream(by any, on grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	return s.serveStream(by, grpcStream{on, s, info.FullMethod}, info, handler)
}

func (s *Server) serveStream(by any, on grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) (err error) {
	defer func(c observedCall) { s.endCall(on.Context(), c, err) }(s.beginCall(info.FullMethod))
	if conn := connInfoOf(on.Context()).http2; conn != nil {
		conn.addCalls(1)
		defer conn.addCalls(-1)
	}
	c := s.newCaller(on.Context()) // authentication may be enabled before the stream ends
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
	admit := s.admitStream
	if info.FullMethod == pb.Maintenance_Snapshot_FullMethodName {
		admit = s.admitSnapshot
	}
	if err := admit(ctx, info.FullMethod); err != nil {
		return asStatus(err)
	}
	ctx, end, errorOf := s.supervise(ctx, info.FullMethod)
	defer end()
	return errorOf(handler(by, calledStream{on, ctx}))
}

// admitStream authorizes a new stream. It waits while this node's rules are outdated. After a
// timeout, clients retry, perhaps on another node.
func (s *Server) admitStream(ctx context.Context, method string) error {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	outdated := false
	err := s.service.Retry(ctx, true, func() (bool, error) {
		err := callerIn(ctx).Admit(ctx, method)
		outdated = errors.Is(err, node.ErrNotCaughtUp) || errors.Is(err, node.ErrTooStale)
		return outdated, err
	})
	if outdated {
		return outOfTime(ctx)
	}
	return err
}

// calledStream is a stream whose context carries the caller.
type calledStream struct {
	grpc.ServerStream
	ctx context.Context
}

// Context implements grpc.ServerStream.
func (s calledStream) Context() context.Context { return s.ctx }

// longLived lists the calls that run for as long as their clients want. They count as watches
// for the limits, and have no timeout.
var longLived = map[string]bool{
	pb.Watch_Watch_FullMethodName: true,
	renewCall:                     true,

	healthpb.Health_Watch_FullMethodName: true,

	v3lockpb.Lock_Lock_FullMethodName:             true,
	v3electionpb.Election_Campaign_FullMethodName: true,
	v3electionpb.Election_Observe_FullMethodName:  true,
}

// IsLongLived reports whether a call runs for as long as its client wants.
func IsLongLived(method string) bool { return longLived[method] }

func kindOf(call string) ratelimit.Kind {
	if longLived[call] {
		return ratelimit.Watch
	}
	return ratelimit.Request
}

// requiresLeader reports whether the client accepts answers only while the node knows a leader.
func requiresLeader(ctx context.Context) bool {
	values := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataRequireLeaderKey)
	return len(values) > 0 && values[0] == rpctypes.MetadataHasLeader
}

// supervise returns the context for a stream or a long-lived call, and a function that maps
// its error. The context ends when the caller loses access. For a long-lived call it also ends
// when this node stops or stalls, or has had no leader for too long and the client requires one; the
// client then moves to another node.
func (s *Server) supervise(ctx context.Context, method string) (supervised context.Context, end func(), errorOf func(error) error) {
	supervised, cancel := context.WithCancelCause(ctx)
	stop, stopLeaderCheck, stopChecks := func() bool { return false }, func() {}, func() {}
	if longLived[method] {
		stop = context.AfterFunc(s.ending, func() { cancel(rpctypes.ErrGRPCStopped) })
		if requiresLeader(ctx) {
			stopLeaderCheck = s.leader.afterLost(func() { cancel(rpctypes.ErrGRPCNoLeader) })
		}
	}
	if needs := access.RequirementOf(method); needs != access.NeedsNothing {
		after := callerIn(ctx).AfterRevoked
		if longLived[method] && method != renewCall { // renewals need no disk
			after = callerIn(ctx).AfterRevokedOrStalled
		}
		stopChecks = after(needs.Check, func(why error) { cancel(lostAccess(why)) })
	}
	end = func() {
		stop()
		stopLeaderCheck()
		stopChecks()
		cancel(nil)
	}
	return supervised, end, func(err error) error {
		if err != nil && supervised.Err() != nil {
			return asStatus(context.Cause(supervised))
		}
		return asStatus(err)
	}
}

// whileAllowed returns a context that ends when the caller's permissions no longer pass a
// check; its cause says why. supervise handles every other loss of access.
func whileAllowed(ctx context.Context, may func(*access.User) error) (_ context.Context, end func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	stopChecks := callerIn(ctx).AfterRevoked(may, func(why error) {
		if errors.As(why, new(*access.DeniedError)) {
			cancel(why)
		}
	})
	return ctx, func() {
		stopChecks()
		cancel(nil)
	}
}

// lostAccess returns the error for a call whose client has lost access. A stale node does not say
// "no leader", because etcd's Go client abandons its watches on that error but resumes them on
// any other Unavailable.
func lostAccess(why error) error {
	if errors.Is(why, node.ErrTooStale) {
		return status.Error(codes.Unavailable, why.Error())
	}
	return why
}

// subcall makes a call as part of another call, for the same client. [Server.handle] must serve it itself.
func subcall[A proto.Message](ctx context.Context, s *Server, name string, request proto.Message) (answer A, err error) {
	got, err := s.serve(ctx, name, request, nil)
	if err != nil {
		return answer, err
	}
	if a, ok := got.(*lazyAnswer); ok { // the leader's response is whole
		got = a.unpack()
	}
	return got.(A), nil
}

// electionPause is the interval between checks for a leader.
const electionPause = 10 * time.Millisecond

// repeat retries a call if the leader failed before it responded. The call must be idempotent.
func repeat[A any](ctx context.Context, call func() (A, error)) (A, error) {
	for again := false; ; again = true {
		answer, err := call()
		if again && errors.Is(err, rpctypes.ErrGRPCNoLeader) { // the earlier attempt may still commit
			return answer, rpctypes.ErrGRPCTimeoutDueToLeaderFail
		}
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
