package etcdapi

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"

	"github.com/forkbikash/keyval/core/node"
)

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
