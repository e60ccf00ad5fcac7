package grpctransport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/transport/grpctransport/raftpb"
	"github.com/forkbikash/keyval/transport/internal/flow"
	"github.com/forkbikash/keyval/transport/internal/peering"
	"github.com/forkbikash/keyval/transport/internal/standby"
)

const (
	// connectLimit bounds connection setup at both ends. A reachable peer needs only a
	// few round trips.
	connectLimit = 5 * time.Second

	// retryPause is the delay before redialing an unreachable peer. It is far below any
	// election timeout, and Raft calls each of its peers much more often than that.
	retryPause = 50 * time.Millisecond

	// idleLimit is how long connections and connection attempts to an unused peer, such
	// as a removed one, are kept up.
	idleLimit = time.Minute

	// Keepalive pings detect a dead machine within half a minute.
	pingAfter, pingLimit = 15 * time.Second, 15 * time.Second
)

// remote is the client for one node at one address.
type remote struct {
	owner   *network
	id      string
	address string
	ctx     context.Context // parent of all calls; carries the caller's and callee's ids

	// Two connections, so that heartbeats and votes never wait behind entries and
	// snapshots that fill the socket's buffer on a slow link.
	urgent, bulk *connection

	watchdog  standby.Watchdog
	snapshots atomic.Int32 // that are being sent

	path        *flow.Path
	called      atomic.Bool // since Preconnect last found it unlisted
	reports     atomic.Bool // the peer's last response offered to report parts
	noTransfers atomic.Bool // SnapshotService is out of reach: a proxy may know only RaftService
}

// remote returns the client for the node id at target. A node has one address at a time,
// so a new address ends the calls to its old one.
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
		known.called.Store(true)
		return known, nil
	}
	p, err := n.newRemote(string(id), string(target))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", target, err)
	}
	p.called.Store(true)
	moved, n.peers[id] = known, p
	return p, nil
}

func (n *network) newRemote(id, address string) (*remote, error) {
	if err := peering.CheckID("node", id); err != nil {
		return nil, err
	}
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(n.creds.to(peering.Node{Cluster: n.self.Cluster, ID: id})),
		// Resolve the name through the system for each connection, and ignore proxy
		// settings in the environment.
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return n.names.DialContext(ctx, "tcp", address)
		}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: retryPause, Multiplier: 1, Jitter: 0.2, MaxDelay: retryPause},
			MinConnectTimeout: min(n.settings.timeout, connectLimit),
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: pingAfter, Timeout: pingLimit}),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(&codec{warnings: n.warnings, peer: address})),
		grpc.WithIdleTimeout(idleLimit),
		grpc.WithStaticStreamWindowSize(window), // avoids window-sizing pings here too
	}
	open := func() (*grpc.ClientConn, error) {
		return grpc.NewClient("passthrough:///"+url.PathEscape(address), options...)
	}
	urgent, err := n.newConnection(open)
	if err != nil {
		return nil, err
	}
	bulk, err := n.newConnection(open)
	if err != nil {
		urgent.close()
		return nil, err
	}
	return &remote{owner: n, id: id, address: address, ctx: introduce(n.ctx, n.self, n.contact, id), urgent: urgent, bulk: bulk, path: n.uplink.NewPath()}, nil
}

func (rm *remote) close() {
	rm.urgent.close()
	rm.bulk.close()
}

// The metadata of every call; see raftpb/raft.proto.
const (
	clusterKey = "keyval-cluster-bin"
	nodeKey    = "keyval-node-bin"
	wantKey    = "keyval-want-bin"
	contactKey = "keyval-contact-bin" // optional; see [peering.Contact]
)

func introduce(ctx context.Context, self peering.Node, contact, want string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, clusterKey, self.Cluster, nodeKey, self.ID, wantKey, want, contactKey, contact)
}

// explain converts the gRPC error of a call into one suitable for Raft's log.
func (rm *remote) explain(err error) error {
	if err == nil {
		return nil
	}
	if rm.owner.ctx.Err() != nil {
		return raft.ErrTransportShutdown
	}
	s := status.Convert(err)
	if s.Code() == codes.Unknown {
		return errors.New(s.Message()) // an error from the peer's Raft
	}
	for _, detail := range s.Details() {
		if by, ok := detail.(*raftpb.Refusal); ok {
			return rm.refused(peering.Node{Cluster: by.GetCluster(), ID: by.GetNode()}, s.Message())
		}
	}
	return fmt.Errorf("%s: %s", rm.address, plain(s.Message()))
}

// refused returns the error for a refused call. It describes the peer if that is the
// wrong node; says is the peer's own reason, which describes the caller.
func (rm *remote) refused(by peering.Node, says string) error {
	reason := "refuses this node, which " + says
	if err := rm.owner.self.Reach(by, rm.id); err != nil {
		reason = err.Error()
	}
	rm.owner.warnings.Warn(rm.address+" "+reason, "cannot talk to a peer", "peer", rm.address, "reason", reason)
	return fmt.Errorf("%s %s", rm.address, reason)
}

// plain strips the prefixes that gRPC adds to a connection error.
func plain(message string) string {
	message = strings.TrimPrefix(message, "connection error: desc = ")
	message = strings.TrimPrefix(strings.Trim(message, `"`), "transport: ")
	return strings.TrimPrefix(message, "Error while dialing: ")
}

// unary calls a method of [raftpb.RaftServiceClient] on the node id at target.
func unary[Req, Resp any](
	n *network, id raft.ServerID, target raft.ServerAddress, req *Req,
	method func(raftpb.RaftServiceClient, context.Context, *Req, ...grpc.CallOption) (*Resp, error),
) (*Resp, error) {
	p, err := n.remote(id, target)
	if err != nil {
		return nil, err
	}
	var resp *Resp
	err = p.call(p.urgent, func(ctx context.Context) (err error) {
		resp, err = method(p.urgent, ctx, req)
		return err
	})
	return resp, err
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
	if p.inParts(args) {
		return p.appendLarge(args, resp)
	}
	client := p.urgent
	if len(args.Entries) > 0 {
		client = p.bulk
	}
	return p.call(client, func(ctx context.Context) error {
		began := time.Now()
		stream, err := client.AppendEntries(ctx)
		if err != nil {
			return err
		}
		if err := stream.Send(appendToWire(args)); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		_ = stream.CloseSend() // it never fails
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		*resp = appendedFromWire(m)
		if p.reports.Store(m.GetReports()); peering.IsHeartbeat(args) {
			p.path.NoteHeartbeat(time.Since(began))
		}
		_, _ = stream.Recv() // read to the end, or gRPC would reset the stream
		return nil
	})
}

// Probe implements rafttransport.PeerWatcher.
func (n *network) Probe(id raft.ServerID, target raft.ServerAddress) error {
	p, err := n.newRemote(string(id), string(target))
	if err != nil {
		return fmt.Errorf("%s: %w", target, err)
	}
	defer p.close()
	ctx, cancel := context.WithTimeout(p.ctx, n.settings.timeout)
	defer cancel()
	return p.explain(ping(ctx, p.urgent))
}

// ping makes a call without requests, which the peer answers without Raft.
func ping(ctx context.Context, c raftpb.RaftServiceClient) error {
	stream, err := c.AppendEntries(ctx)
	if err != nil {
		return err
	}
	_ = stream.CloseSend() // it never fails
	if _, err := stream.Recv(); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// inParts reports whether r should be sent in parts.
func (rm *remote) inParts(r *raft.AppendEntriesRequest) bool {
	return rm.reports.Load() && rm.path.Metered(flow.SizeOf(r))
}

// appendLarge sends one request in a pipeline of its own, which handles parts and reports.
func (rm *remote) appendLarge(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	pipe, err := rm.owner.newPipeline(rm)
	if err != nil {
		return err
	}
	defer pipe.Close() //nolint:errcheck // it never fails
	f, err := pipe.AppendEntries(args, resp)
	if err != nil {
		return err
	}
	return f.Error()
}
