package grpctransport

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/transport/grpctransport/raftpb"
)

// connection is a gRPC connection that is replaced when it fails. gRPC itself keeps one for as long as it
// answers pings. But its address may lead to the wrong node, or damage may have changed its table of
// headers or its flow control, and then no call would ever succeed. The replacement connects on demand.
type connection struct {
	raftpb.RaftServiceClient // calls through this connection

	owner    *network
	open     func() (*grpc.ClientConn, error)
	answered atomic.Uint64 // counts responses
	unknown  atomic.Uint64 // counts errors of the code Unknown since the last response

	mu     sync.Mutex
	conn   *grpc.ClientConn
	closed bool
}

var _ grpc.ClientConnInterface = (*connection)(nil)

func (n *network) newConnection(open func() (*grpc.ClientConn, error)) (_ *connection, err error) {
	c := &connection{owner: n, open: open}
	c.RaftServiceClient = raftpb.NewRaftServiceClient(c)
	c.conn, err = open()
	return c, err
}

func (c *connection) current() *grpc.ClientConn {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.conn
}

func (c *connection) close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	_ = c.current().Close() // it fails only if it is closed
}

// Invoke implements grpc.ClientConnInterface.
func (c *connection) Invoke(ctx context.Context, method string, args, reply any, options ...grpc.CallOption) error {
	conn := c.current()
	return c.await(ctx, conn, func() error { return conn.Invoke(ctx, method, args, reply, options...) })
}

// NewStream implements grpc.ClientConnInterface.
func (c *connection) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	conn := c.current()
	s, err := conn.NewStream(ctx, desc, method, options...)
	if err != nil {
		c.failed(ctx, conn)
		return nil, err
	}
	return &clientStream{s, c, ctx, conn}, nil
}

type clientStream struct {
	grpc.ClientStream
	owner *connection
	ctx   context.Context
	conn  *grpc.ClientConn
}

// RecvMsg implements grpc.ClientStream.
func (s *clientStream) RecvMsg(m any) error {
	return s.owner.await(s.ctx, s.conn, func() error { return s.ClientStream.RecvMsg(m) })
}

// await calls receive. A failure counts against conn unless another call was answered meanwhile, as
// heartbeats are while the peer's disk hangs.
func (c *connection) await(ctx context.Context, conn *grpc.ClientConn, receive func() error) error {
	before := c.answered.Load()
	err := receive()
	switch {
	case err == nil || errors.Is(err, io.EOF):
		c.answered.Add(1)
		c.unknown.Store(0)
	case status.Code(err) == codes.Unknown && c.unknown.Add(1)%maxUnknown != 0:
	case c.answered.Load() == before:
		c.failed(ctx, conn)
	}
	return err
}

// maxUnknown is how many errors of the code Unknown in a row count as a failure. They usually come from the
// peer's Raft, but gRPC also reports damaged headers in that way.
const maxUnknown = 8

// lateError ends a call whose peer has taken too long.
type lateError struct{ error }

// failed replaces conn, unless the caller has ended the call for a reason of its own.
func (c *connection) failed(ctx context.Context, conn *grpc.ClientConn) {
	if errors.Is(ctx.Err(), context.Canceled) && !errors.As(context.Cause(ctx), new(lateError)) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.conn != conn {
		return
	}
	next, err := c.open()
	if err != nil {
		return
	}
	if c.owner.run(func() { _ = conn.Close() }) != nil { // that takes a while
		_ = next.Close() // it is unused
		return
	}
	c.conn = next
}
