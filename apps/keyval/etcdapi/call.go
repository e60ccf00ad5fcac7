package etcdapi

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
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
