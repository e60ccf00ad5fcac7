package etcdapi

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A Meter counts a server's calls and their bytes, for etcd's metrics. It must not block.
type Meter interface {
	// Method is called once for each method, before the server serves. It returns the functions to
	// call when a call begins and when it ends. The duration of a long-lived call is negative.
	Method(service string, m grpc.MethodInfo) (begin func(), end func(codes.Code, time.Duration))
	// Received and Sent count the bytes of a gRPC message.
	Received(bytes int)
	Sent(bytes int)
}

// methodMeter is the result of [Meter.Method].
type methodMeter struct {
	begin func()
	end   func(codes.Code, time.Duration)
}

// newMeters returns the meters of all methods, by their full names.
func (s *Server) newMeters() map[string]*methodMeter {
	if s.Meter == nil {
		return nil
	}
	all := map[string]*methodMeter{}
	for service, info := range s.grpc.GetServiceInfo() {
		for _, m := range info.Methods {
			begin, end := s.Meter.Method(service, m)
			all["/"+service+"/"+m.Name] = &methodMeter{begin, end}
		}
	}
	return all
}

// observedCall is a call in progress, for Config.Observe and Config.Meter.
type observedCall struct {
	method string
	began  time.Time
	meter  *methodMeter // may be nil
}

func (s *Server) beginCall(method string) observedCall {
	c := observedCall{method, time.Now(), s.meters[method]}
	if c.meter != nil {
		c.meter.begin()
	}
	return c
}

// endCall reports a call's outcome. The context is the client's.
func (s *Server) endCall(ctx context.Context, c observedCall, err error) {
	took := time.Since(c.began)
	if s.Observe != nil {
		s.Observe(c.method, httpStatus(err), took)
	}
	if c.meter == nil {
		return
	}
	code := status.Code(err)
	if longLived[c.method] {
		if took = -1; err != nil && ctx.Err() != nil {
			code = codes.Canceled // a client ends such a call by leaving, or by a deadline: that is no failure
		}
	}
	c.meter.end(code, took)
}
