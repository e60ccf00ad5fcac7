package grpctransport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/transport/grpctransport/raftpb"
	"github.com/forkbikash/keyval/transport/internal/identity"
)

const (
	// connectLimit bounds how long a connection may take to become one, at both
	// ends. A peer in reach needs a few round trips.
	connectLimit = 5 * time.Second

	// retryPause is how long a peer that could not be reached is left alone. It is
	// far below any election timeout, and every peer that raft talks to is asked
	// much more often.
	retryPause = 50 * time.Millisecond

	// idleLimit ends the connections, and the tries to connect, to a peer that
	// nothing is sent to any more, such as one that was removed.
	idleLimit = time.Minute

	// A machine that vanished without a word is found within half a minute.
	pingAfter, pingLimit = 15 * time.Second, 15 * time.Second
)

// remote is a node at an address, as this node calls it.
type remote struct {
	owner   *network
	id      string
	address string
	ctx     context.Context // of all calls: says who calls whom

	// Two connections, so that heartbeats and votes never wait behind entries and
	// snapshots that fill the socket's buffer on a slow line.
	urgent, bulk connection
}

// connection is made again whenever it is needed and lost.
type connection struct {
	raftpb.RaftServiceClient
	conn *grpc.ClientConn
}

// remote returns the node id at target. A node is at one address: its calls to another
// end, for it has moved.
func (n *network) remote(id raft.ServerID, target raft.ServerAddress) (*remote, error) {
	var moved *remote
	defer func() {
		if moved != nil {
			moved.close() // takes a while, and needs no lock
		}
	}()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return nil, raft.ErrTransportShutdown
	}
	known := n.peers[id]
	if known != nil && known.address == string(target) {
		return known, nil
	}
	p, err := n.newRemote(string(id), string(target))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", target, err)
	}
	moved, n.peers[id] = known, p
	return p, nil
}

func (n *network) newRemote(id, address string) (*remote, error) {
	if err := identity.Check("node", id); err != nil {
		return nil, err
	}
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(n.wire.to(identity.Node{Cluster: n.self.Cluster, ID: id})),
		// The system looks up the name for each connection, and no proxy of the
		// environment is asked.
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: retryPause, Multiplier: 1, Jitter: 0.2, MaxDelay: retryPause},
			MinConnectTimeout: min(n.settings.timeout, connectLimit),
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: pingAfter, Timeout: pingLimit}),
		grpc.WithIdleTimeout(idleLimit),
		grpc.WithStaticStreamWindowSize(window), // spares the pings here too
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(newCodec())),
	}
	p := &remote{owner: n, id: id, address: address, ctx: introduce(n.ctx, n.self, id)}
	for _, l := range []*connection{&p.urgent, &p.bulk} {
		conn, err := grpc.NewClient("passthrough:///"+url.PathEscape(address), options...)
		if err != nil {
			p.close()
			return nil, err
		}
		*l = connection{raftpb.NewRaftServiceClient(conn), conn}
	}
	return p, nil
}

// forget has the next call of p connect anew. Another node has answered: the name may have led
// there for a moment only, and gRPC keeps its connections for as long as they are used.
func (n *network) forget(p *remote) {
	n.mu.Lock()
	known := !n.closed && n.peers[raft.ServerID(p.id)] == p
	if known {
		delete(n.peers, raft.ServerID(p.id))
	}
	n.mu.Unlock()
	if known {
		p.close()
	}
}

func (p *remote) close() {
	for _, l := range []connection{p.urgent, p.bulk} {
		if l.conn != nil {
			_ = l.conn.Close() // it fails only if it is closed
		}
	}
}

// The metadata of every call; raftpb/raft.proto says what it means.
const (
	clusterKey = "keyval-cluster-bin"
	nodeKey    = "keyval-node-bin"
	wantKey    = "keyval-want-bin"
)

func introduce(ctx context.Context, self identity.Node, want string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, clusterKey, self.Cluster, nodeKey, self.ID, wantKey, want)
}

// explain makes of what grpc says about a call what raft's log should.
func (p *remote) explain(err error) error {
	if err == nil {
		return nil
	}
	if p.owner.ctx.Err() != nil {
		return raft.ErrTransportShutdown
	}
	s := status.Convert(err)
	if s.Code() == codes.Unknown {
		return errors.New(s.Message()) // raft's, over there
	}
	for _, detail := range s.Details() {
		if by, ok := detail.(*raftpb.Refusal); ok {
			return p.refused(identity.Node{Cluster: by.GetCluster(), ID: by.GetNode()}, s.Message())
		}
	}
	return fmt.Errorf("%s: %s", p.address, plain(s.Message()))
}

// refused says why peer is not whom this node means; the peer's own words are about
// the caller.
func (p *remote) refused(by identity.Node, says string) error {
	reason := "refuses this node, which " + says
	if err := p.owner.self.Reach(by, p.id); err != nil {
		reason = err.Error()
		p.owner.forget(p)
	}
	p.owner.warnings.Warn(p.address+" "+reason, "cannot talk to a peer", "peer", p.address, "reason", reason)
	return fmt.Errorf("%s %s", p.address, reason)
}

// plain takes off what grpc wraps around the error of a connection.
func plain(message string) string {
	message = strings.TrimPrefix(message, "connection error: desc = ")
	message = strings.TrimPrefix(strings.Trim(message, `"`), "transport: ")
	return strings.TrimPrefix(message, "Error while dialing: ")
}

// unary calls method, one of [raftpb.RaftServiceClient]'s, of the node id at target.
func unary[Req, Resp any](
	n *network, id raft.ServerID, target raft.ServerAddress, req *Req,
	method func(raftpb.RaftServiceClient, context.Context, *Req, ...grpc.CallOption) (*Resp, error),
) (*Resp, error) {
	p, err := n.remote(id, target)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(p.ctx, n.settings.timeout)
	defer cancel()
	resp, err := method(p.urgent, ctx, req)
	return resp, p.explain(err)
}

// RequestVote implements raft.Transport.
func (n *network) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	m, err := unary(n, id, target, voteToWire(args), raftpb.RaftServiceClient.RequestVote)
	if err == nil {
		*resp = votedFromWire(m)
	}
	return err
}

// RequestPreVote implements raft.WithPreVote.
func (n *network) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	m, err := unary(n, id, target, preVoteToWire(args), raftpb.RaftServiceClient.RequestPreVote)
	if err == nil {
		*resp = preVotedFromWire(m)
	}
	return err
}

// TimeoutNow implements raft.Transport.
func (n *network) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	m, err := unary(n, id, target, &raftpb.TimeoutNowRequest{Header: headerToWire(args.RPCHeader)}, raftpb.RaftServiceClient.TimeoutNow)
	if err == nil {
		*resp = raft.TimeoutNowResponse{RPCHeader: headerFromWire(m.GetHeader())}
	}
	return err
}

// AppendEntries implements raft.Transport. Heartbeats go through it too.
func (n *network) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	p, err := n.remote(id, target)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(p.ctx, n.settings.timeout)
	defer cancel()
	way := p.urgent
	if len(args.Entries) > 0 {
		way = p.bulk
	}
	stream, err := way.AppendEntries(ctx)
	if err != nil {
		return p.explain(err)
	}
	if err := stream.SendMsg(args); err != nil && !errors.Is(err, io.EOF) {
		return p.explain(err)
	}
	_ = stream.CloseSend() // it never fails
	if err := stream.RecvMsg(resp); err != nil {
		return p.explain(err)
	}
	_, _ = stream.Recv() // the end, without which the stream would be broken off
	return nil
}

// chunk is how much of a snapshot is in a message.
const chunk = 128 << 10

// InstallSnapshot implements raft.Transport. It reads exactly args.Size bytes of
// data, and nothing after it has returned.
func (n *network) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	p, err := n.remote(id, target)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(p.ctx, snapshotLimit(n.settings.timeout, args.Size))
	defer cancel()
	stream, err := p.bulk.InstallSnapshot(ctx)
	if err != nil {
		return p.explain(err)
	}
	err = stream.Send(snapshotToWire(args))
	for left := args.Size; err == nil && left > 0; {
		buf := mem.DefaultBufferPool().Get(int(min(left, chunk)))
		got, failed := io.ReadFull(data, *buf)
		if left -= int64(got); failed != nil {
			if errors.Is(failed, io.EOF) || errors.Is(failed, io.ErrUnexpectedEOF) {
				return fmt.Errorf("the snapshot ends %d bytes early: %w", left, io.ErrUnexpectedEOF)
			}
			return failed
		}
		err = stream.SendMsg(&part{data: buf})
	}
	// io.EOF says that the answer came before all was sent.
	if err != nil && !errors.Is(err, io.EOF) {
		return p.explain(err)
	}
	m, err := stream.CloseAndRecv()
	if err != nil {
		return p.explain(err)
	}
	*resp = installedFromWire(m)
	return nil
}

// snapshotLimit is as long as raft's own transport gives a snapshot, which the peer
// has to write, read and restore before it answers.
func snapshotLimit(timeout time.Duration, size int64) time.Duration {
	times := max(1, size/raft.DefaultTimeoutScale)
	if int64(timeout) > math.MaxInt64/times {
		return math.MaxInt64
	}
	return timeout * time.Duration(times)
}
