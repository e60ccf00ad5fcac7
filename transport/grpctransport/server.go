package grpctransport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"github.com/forkbikash/keyval/transport/grpctransport/raftpb"
	"github.com/forkbikash/keyval/transport/internal/peering"
)

const (
	// maxStreams bounds the concurrent calls on one connection. Raft needs only a few;
	// any more wait at the caller.
	maxStreams = 32

	// window is the flow-control window of a call. It lets a snapshot saturate a link of
	// 80 MB/s and 50 ms, and with maxStreams it bounds a connection's memory. A fixed
	// window also avoids the pings that gRPC uses to size it dynamically.
	window = 4 << 20

	// maxHeaders fits the three ids, which base64 makes a third longer.
	maxHeaders = 8 << 10
)

func (n *network) listen(bind string) error {
	l, err := new(net.ListenConfig).Listen(n.ctx, "tcp", bind)
	if err != nil {
		return peering.ListenError(bind, err)
	}
	limit := min(n.settings.timeout, connectLimit)
	n.listener = &listener{Listener: l, creds: n.creds, warnings: n.warnings}
	n.server = grpc.NewServer(
		grpc.Creds(n.listener),
		grpc.ForceServerCodecV2(&codec{warnings: n.warnings}),
		grpc.ConnectionTimeout(limit),
		grpc.InTapHandle(n.admit),
		grpc.MaxRecvMsgSize(int(n.settings.message)),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.StaticStreamWindowSize(window),
		grpc.StaticConnWindowSize(window),
		grpc.MaxHeaderListSize(maxHeaders),
		// Twice the clients' idle limit, so that clients close first.
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: pingAfter, Timeout: pingLimit, MaxConnectionIdle: 2 * idleLimit}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: pingAfter / 2}),
		grpc.WaitForHandlers(true),
	)
	s := &service{network: n}
	raftpb.RegisterRaftServiceServer(n.server, s)
	raftpb.RegisterSnapshotServiceServer(n.server, s)
	n.loops.Go(func() { _ = n.server.Serve(n.listener) }) // it ends when the listener is closed
	return nil
}

// admit accepts or rejects a call before any of its message is read.
func (n *network) admit(ctx context.Context, call *tap.Info) (context.Context, error) {
	from, _ := peer.FromContext(ctx)
	cert := from.AuthInfo.(*inbound).peerCert
	caller, want, err := introduced(call.Header)
	if err == nil {
		err = n.self.Receive(caller, want)
		// A node without a cluster accepts the call, but has no other way to learn the caller's HTTP address.
		listens := err == nil && n.self.Cluster == "" && caller.Cluster != "" && caller.Proven(cert) == nil
		if n.claims != nil && (listens || n.self.ClaimedBy(caller, want, cert)) {
			peering.ReportClaim(n.claims, caller, want, strings.Join(call.Header.Get(contactKey), ""))
		}
	}
	if err == nil {
		err = caller.Proven(cert)
	}
	if err == nil {
		from.AuthInfo.(*inbound).admitted(caller.ID)
		return ctx, nil
	}
	n.listener.refused(from.Addr, caller, err)
	refusal, failed := status.New(codes.FailedPrecondition, err.Error()).
		WithDetails(&raftpb.Refusal{Cluster: n.self.Cluster, Node: n.self.ID})
	if failed != nil {
		return ctx, failed
	}
	return ctx, refusal.Err()
}

// introduced reads what introduce wrote.
func introduced(md metadata.MD) (caller peering.Node, want string, err error) {
	read := func(what, key string) string {
		values := md.Get(key)
		if len(values) != 1 {
			err = errors.New("speaks gRPC and does not introduce itself as a node: this is a Raft address")
			return ""
		}
		if peering.CheckID(what, values[0]) != nil && err == nil {
			err = fmt.Errorf("sent a %s id that is too long or not printable text", what)
		}
		return values[0]
	}
	caller = peering.Node{Cluster: read("cluster", clusterKey), ID: read("node", nodeKey)}
	want = read("wanted node", wantKey)
	if err != nil {
		return peering.Node{}, "", err
	}
	return caller, want, nil
}

// service hands the requests of peers to raft.
type service struct {
	raftpb.UnimplementedRaftServiceServer
	raftpb.UnimplementedSnapshotServiceServer
	network *network
}

// ask passes command to Raft and waits for the response. answer must be buffered, so that
// Raft never blocks even if the caller is gone. If Raft returns an error, the caller
// receives its text.
func ask[Resp any](ctx context.Context, n *network, answer chan raft.RPCResponse, command any, data io.Reader) (*Resp, error) {
	rpc := raft.RPC{Command: command, Reader: data, RespChan: answer}
	if handle := n.heartbeat.Load(); handle != nil && *handle != nil && peering.IsHeartbeat(command) {
		(*handle)(rpc)
	} else {
		select {
		case n.requests <- rpc:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	select {
	case got := <-answer:
		if got.Error != nil {
			return nil, status.Error(codes.Unknown, got.Error.Error())
		}
		resp, ok := got.Response.(*Resp)
		if !ok {
			return nil, status.Errorf(codes.Internal, "raft answered %T with %T", command, got.Response)
		}
		return resp, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func newResponseChan() chan raft.RPCResponse { return make(chan raft.RPCResponse, 1) }

func (s *service) AppendEntries(stream raftpb.RaftService_AppendEntriesServer) error {
	answer := newResponseChan()
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil && m.GetSize() > 0 {
			m, err = s.readLarge(stream, m.GetSize())
		}
		if err != nil {
			return err
		}
		resp, err := ask[raft.AppendEntriesResponse](stream.Context(), s.network, answer, appendFromWire(m), nil)
		if err != nil {
			return err
		}
		if err := stream.Send(appendedToWire(resp)); err != nil {
			return err
		}
	}
}

func (s *service) RequestVote(ctx context.Context, m *raftpb.RequestVoteRequest) (*raftpb.RequestVoteResponse, error) {
	resp, err := ask[raft.RequestVoteResponse](ctx, s.network, newResponseChan(), voteFromWire(m), nil)
	if err != nil {
		return nil, err
	}
	return votedToWire(resp), nil
}

func (s *service) RequestPreVote(ctx context.Context, m *raftpb.RequestPreVoteRequest) (*raftpb.RequestPreVoteResponse, error) {
	resp, err := ask[raft.RequestPreVoteResponse](ctx, s.network, newResponseChan(), preVoteFromWire(m), nil)
	if err != nil {
		return nil, err
	}
	return preVotedToWire(resp), nil
}

func (s *service) TimeoutNow(ctx context.Context, m *raftpb.TimeoutNowRequest) (*raftpb.TimeoutNowResponse, error) {
	resp, err := ask[raft.TimeoutNowResponse](ctx, s.network, newResponseChan(), &raft.TimeoutNowRequest{RPCHeader: headerFromWire(m.GetHeader())}, nil)
	if err != nil {
		return nil, err
	}
	return &raftpb.TimeoutNowResponse{Header: headerToWire(resp.RPCHeader)}, nil
}
