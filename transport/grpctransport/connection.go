package grpctransport

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/transport/grpctransport/raftpb"
)

// connection is a gRPC connection that is replaced when it fails. gRPC itself keeps one for as long as it
// answers pings. But its address may lead to the wrong node, or damage may have changed its table of
// headers or its flow control, and then no call would ever succeed.
type connection struct {
	raftpb.RaftServiceClient // calls through this connection

	owner    *network
	open     func() (*grpc.ClientConn, error)
	answered atomic.Uint64 // counts responses
	unknown  atomic.Uint64 // counts errors of the code Unknown since the last response
	dropped  atomic.Uint64 // counts the connections that were found dead
	renewing atomic.Bool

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
		c.failed(ctx, conn, err)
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
		c.failed(ctx, conn, err)
	}
	return err
}

// maxUnknown is how many errors of the code Unknown in a row count as a failure. They usually come from the
// peer's Raft, but gRPC also reports damaged headers in that way.
const maxUnknown = 8

// lateError ends a call whose peer has taken too long.
type lateError struct{ error }

// failed replaces conn, unless the caller has ended the call for a reason of its own.
func (c *connection) failed(ctx context.Context, conn *grpc.ClientConn, err error) {
	if errors.Is(ctx.Err(), context.Canceled) && !errors.As(context.Cause(ctx), new(lateError)) {
		return
	}
	late := ctx.Err() != nil || status.Code(err) == codes.DeadlineExceeded // the peer has the deadline too
	switch {
	case !late || conn.GetState() != connectivity.Ready:
		c.replace(conn)
	case c.renewing.CompareAndSwap(false, true):
		_ = c.owner.run(func() { // it fails only if the transport is closed
			defer c.renewing.Store(false)
			c.renew(conn)
		})
	}
}

// replace closes conn at once.
func (c *connection) replace(conn *grpc.ClientConn) {
	if next, err := c.open(); err == nil {
		c.swap(conn, next)
	}
}

// renew replaces conn if another connection can be opened. A peer that is late may only be paused, behind
// a firewall that admits no new connections.
func (c *connection) renew(conn *grpc.ClientConn) {
	next, err := c.open()
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(c.owner.ctx, connectLimit)
	defer cancel()
	next.Connect()
	for state := next.GetState(); state != connectivity.Ready; state = next.GetState() {
		if !next.WaitForStateChange(ctx, state) {
			_ = next.Close() // it is unused
			return
		}
	}
	c.swap(conn, next)
}

// swap puts next in the place of conn, if that is still in use, and closes the one that is left.
func (c *connection) swap(conn, next *grpc.ClientConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.conn != conn || c.owner.run(func() { _ = conn.Close() }) != nil { // closing takes a while
		_ = next.Close() // it is unused
		return
	}
	c.conn = next
}
