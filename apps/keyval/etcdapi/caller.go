package etcdapi

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/service"
)

// Caller identifies the client that makes a call.
type Caller = service.Caller

type callerKey struct{}

func withCaller(ctx context.Context, c *Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

func callerIn(ctx context.Context) *Caller { return ctx.Value(callerKey{}).(*Caller) }

// callerOf identifies the caller. Without authentication and rate limits, all calls share one
// anonymous caller.
func (s *Server) callerOf(ctx context.Context) *Caller {
	if l := s.node.Limits(); l.RequestsPerSecond == 0 && l.RequestsAtOnce == 0 && !s.node.Access().Enforced() {
		return s.anonymous
	}
	return s.HTTP.CallerOf(asHTTPRequest(ctx))
}

// asHTTPRequest returns the address, TLS state and credentials of a call as an HTTP request.
func asHTTPRequest(ctx context.Context) *http.Request {
	r := &http.Request{Header: http.Header{}}
	if p, ok := peer.FromContext(ctx); ok {
		r.RemoteAddr = p.Addr.String()
		switch info := p.AuthInfo.(type) {
		case credentials.TLSInfo:
			r.TLS = &info.State
		case http2Info:
			r.TLS = &info.conn.state
		}
	}
	for _, name := range []string{rpctypes.TokenFieldNameGRPC, rpctypes.TokenFieldNameSwagger} {
		if shown := metadata.ValueFromIncomingContext(ctx, name); len(shown) > 0 && shown[0] != "" {
			if !strings.Contains(shown[0], " ") { // a bare token, as etcd's clients send it
				shown[0] = "Bearer " + shown[0]
			}
			r.Header.Set("Authorization", shown[0])
			break
		}
	}
	return r
}

// propose proposes a command on behalf of the caller.
func (s *Server) propose(ctx context.Context, c *commandpb.Command) (fsm.Result, error) {
	from, p := callerIn(ctx), service.Proposal{Command: c}
	r, err := from.Propose(ctx, s.node, p)
	if err == nil && errors.Is(r.Err, fsm.ErrTooLarge) && s.allowLarger(ctx, c) {
		r, err = from.Propose(ctx, s.node, p)
	}
	if err == nil {
		err = r.Err
	}
	s.refused.note(s.node, err)
	return r, err
}

// mayRead returns an error unless the caller may read all keys in a range. After a read
// barrier, the rules that it uses are as new as the data.
func mayRead(ctx context.Context, keys fsm.Range) error {
	return callerIn(ctx).Allow(ctx, service.ToRead(keys))
}
