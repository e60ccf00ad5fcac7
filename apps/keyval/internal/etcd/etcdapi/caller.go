package etcdapi

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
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
	// A call that waits for a node to catch up may then need its credentials.
	if caughtUp, l := s.hasCaughtUp(), s.node.Limits(); caughtUp && l.RequestsPerSecond == 0 && l.RequestsAtOnce == 0 && !s.node.Access().Enforced() {
		return s.anonymous
	}
	return s.newCaller(ctx)
}

// newCaller returns the caller of a call that a client has made to this node.
func (s *Server) newCaller(ctx context.Context) *Caller {
	var authorization string
	for _, name := range []string{rpctypes.TokenFieldNameGRPC, rpctypes.TokenFieldNameSwagger} {
		if shown := metadata.ValueFromIncomingContext(ctx, name); len(shown) > 0 && shown[0] != "" {
			if authorization = shown[0]; !strings.Contains(authorization, " ") { // a bare token, as etcd's clients send it
				authorization = "Bearer " + authorization
			}
			break
		}
	}
	if info := connInfoOf(ctx); info.http2 != nil && info.opener == nil {
		proof := &connProof{info.http2, authorization}
		return s.service.NewCaller(service.Origin{Addr: info.http2.remoteAddr, Encrypted: true, Proof: proof})
	}
	return s.HTTP.CallerOn(carrierOf(ctx), authorization)
}

// connProof is the [service.Proof] of a call on a connection from [RouteHTTP2].
type connProof struct {
	conn          *http2Conn
	authorization string
}

func (*connProof) Node() (id string, ok bool) { return "", false }

func (p *connProof) CertificateUser() (name string) {
	if p.conn.user != nil {
		if name, ok := p.conn.user(&p.conn.state); ok {
			return name
		}
	}
	return ""
}

func (p *connProof) Credentials() service.Credentials {
	return service.Credentials{Authorization: p.authorization}
}

// overTLS reports whether the client of a call uses TLS.
func overTLS(ctx context.Context) bool {
	r := carrierOf(ctx)
	return connInfoOf(ctx).http2 != nil || r != nil && r.TLS != nil || callerIn(ctx).Encrypted()
}

type carrierKey struct{}

// withCarrier returns the context for the calls that r carries.
func withCarrier(r *http.Request) context.Context {
	return context.WithValue(r.Context(), carrierKey{}, r)
}

// carrierOf returns the request that carries a call, or that opened its connection. It is nil for a
// forwarded call, and on a connection from [RouteHTTP2].
func carrierOf(ctx context.Context) *http.Request {
	if r := connInfoOf(ctx).opener; r != nil {
		return r
	}
	r, _ := ctx.Value(carrierKey{}).(*http.Request)
	return r
}

// propose proposes a command on behalf of the caller.
func (s *Server) propose(ctx context.Context, c *commandpb.Command) (fsm.Result, error) {
	if s.holdsWrites() {
		return fsm.Result{}, node.ErrNoLeader
	}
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

func (s *Server) holdsWrites() bool { return s.HoldWrites != nil && s.HoldWrites() }

// mayRead returns an error unless the caller may read all keys in a range. After a read
// barrier, the rules that it uses are as new as the data.
func mayRead(ctx context.Context, keys fsm.Range) error {
	return callerIn(ctx).Allow(ctx, service.ToRead(keys))
}
