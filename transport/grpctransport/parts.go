package grpctransport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/transport/grpctransport/raftpb"
	"github.com/forkbikash/keyval/transport/internal/flow"
	"github.com/forkbikash/keyval/transport/internal/peering"
)

// Snapshots and large requests travel in parts. A sender cannot tell from gRPC whether they arrive,
// because its buffers hold megabytes. So a peer reports each part, and the reports pace the transfer
// and extend its deadline. Until a peer has reported, it gets only snapshots in parts.

// sendParts sends size bytes of data. next returns the size of each part, or 0 if the call has
// ended. Like gRPC, sendParts then returns io.EOF, and leaves the reason to the receiving side.
func sendParts(data io.Reader, size int64, next func(left int64) int, send func(part []byte) error) error {
	pool := mem.DefaultBufferPool()
	buf := pool.Get(int(min(size, flow.MaxPiece)))
	defer pool.Put(buf)
	for left := size; left > 0; {
		n := next(left)
		if n == 0 {
			return io.EOF
		}
		got, err := io.ReadFull(data, (*buf)[:n])
		if left -= int64(got); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return fmt.Errorf("the snapshot ends %d bytes early: %w", left, io.ErrUnexpectedEOF)
		} else if err != nil {
			return err
		}
		if send((*buf)[:n]) != nil { // it copies the part
			return io.EOF
		}
	}
	return nil
}

// InstallSnapshot implements raft.Transport. It reads exactly args.Size bytes of data,
// and never reads after it has returned.
func (n *network) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	p, err := n.remote(id, target)
	if err != nil {
		return err
	}
	send := p.installSnapshot
	if p.reports.Load() && !p.noTransfers.Load() {
		send = p.transferSnapshot
	}
	p.snapshots.Add(1)
	defer p.snapshots.Add(-1)
	defer p.watch(p.bulk)()
	m, err := send(args, data)
	if err == nil {
		*resp = installedFromWire(m)
	}
	return err
}

// installSnapshot sends a snapshot without reports, under one deadline.
func (rm *remote) installSnapshot(args *raft.InstallSnapshotRequest, data io.Reader) (*raftpb.InstallSnapshotResponse, error) {
	ctx, cancel := context.WithTimeout(rm.ctx, flow.SnapshotTimeout(rm.owner.settings.timeout, args.Size)(args.Size))
	defer cancel()
	stream, err := rm.bulk.InstallSnapshot(ctx)
	if err != nil {
		return nil, rm.explain(err)
	}
	if stream.Send(snapshotToWire(args)) == nil {
		err = sendParts(data, args.Size,
			func(left int64) int { return int(min(left, flow.MaxPiece)) },
			func(part []byte) error { return stream.Send(&raftpb.InstallSnapshotRequest{Data: part}) })
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	m, err := stream.CloseAndRecv()
	return m, rm.explain(err)
}

// transferSnapshot sends a snapshot to a peer that reports its progress.
func (rm *remote) transferSnapshot(args *raft.InstallSnapshotRequest, data io.Reader) (*raftpb.InstallSnapshotResponse, error) {
	ctx, end := context.WithCancelCause(rm.ctx)
	defer end(nil)
	timeout := flow.SnapshotTimeout(rm.owner.settings.timeout, args.Size)
	lateTimer := time.AfterFunc(timeout(0), func() { end(lateError{fmt.Errorf("%s: the snapshot makes no progress", rm.address)}) })
	defer lateTimer.Stop()
	stream, err := raftpb.NewSnapshotServiceClient(rm.bulk).Transfer(ctx)
	if err != nil {
		return nil, rm.explain(err)
	}
	meter, received := flow.NewMeter(rm.path), int64(0)
	var result *raftpb.InstallSnapshotResponse
	var reading sync.WaitGroup
	reading.Go(func() {
		var err error
		result, err = rm.awaitInstalled(stream, func(n int64) error {
			received += n
			lateTimer.Reset(timeout(received))
			return meter.Received(n)
		})
		end(err)
	})
	if stream.Send(&raftpb.TransferRequest{Snapshot: snapshotToWire(args)}) == nil {
		err = sendParts(data, args.Size,
			func(left int64) int { return meter.Reserve(left, ctx.Done()) },
			func(part []byte) error { return stream.Send(&raftpb.TransferRequest{Data: part}) })
	}
	if err != nil && !errors.Is(err, io.EOF) {
		end(err)
	}
	_ = stream.CloseSend() // it never fails
	if reading.Wait(); result == nil {
		return nil, context.Cause(ctx)
	}
	return result, nil
}

// awaitInstalled passes reports to progress until the result arrives.
func (rm *remote) awaitInstalled(stream raftpb.SnapshotService_TransferClient, progress func(n int64) error) (*raftpb.InstallSnapshotResponse, error) {
	for {
		m, err := stream.Recv()
		if code := status.Code(err); code == codes.Unimplemented || code == codes.PermissionDenied {
			rm.noTransfers.Store(true)
		}
		if err != nil || m.GetResult() != nil {
			return m.GetResult(), rm.explain(err)
		}
		if err := progress(m.GetReceived()); err != nil {
			return nil, fmt.Errorf("%s: %w", rm.address, err)
		}
	}
}

func (s *service) InstallSnapshot(stream raftpb.RaftService_InstallSnapshotServer) error {
	m, err := stream.Recv()
	if err != nil {
		return err
	}
	resp, err := s.install(stream.Context(), m, receiver(stream.Recv, func(int64) error { return nil }))
	if err != nil {
		return err
	}
	return stream.SendAndClose(resp)
}

func (s *service) Transfer(stream raftpb.SnapshotService_TransferServer) error {
	m, err := stream.Recv()
	if err != nil {
		return err
	}
	resp, err := s.install(stream.Context(), m.GetSnapshot(), receiver(stream.Recv, func(n int64) error {
		return stream.Send(&raftpb.TransferResponse{Received: n})
	}))
	if err != nil {
		return err
	}
	return stream.Send(&raftpb.TransferResponse{Result: resp})
}

// receiver returns a function that receives the next part, and reports its size.
func receiver[M interface{ GetData() []byte }](recv func() (M, error), report func(n int64) error) func() ([]byte, error) {
	return func() ([]byte, error) {
		m, err := recv()
		if err != nil {
			return nil, err
		}
		if len(m.GetData()) == 0 {
			return nil, errors.New("a part of a snapshot or request has no data")
		}
		return m.GetData(), report(int64(len(m.GetData())))
	}
}

// install passes a snapshot to Raft. It does not call receive after it has returned.
func (s *service) install(ctx context.Context, m *raftpb.InstallSnapshotRequest, receive func() ([]byte, error)) (*raftpb.InstallSnapshotResponse, error) {
	req := snapshotFromWire(m)
	data := s.newPartReader(ctx, "snapshot", req.Size, receive)
	defer data.release()
	resp, err := ask[raft.InstallSnapshotResponse](ctx, s.network, newResponseChan(), req, data)
	if err != nil {
		return nil, err
	}
	return installedToWire(resp), nil
}

// readLarge reads a request of the given size from its parts.
func (s *service) readLarge(stream raftpb.RaftService_AppendEntriesServer, size uint64) (*raftpb.AppendEntriesRequest, error) {
	if limit := s.network.settings.message; size > uint64(limit) {
		return nil, status.Errorf(codes.ResourceExhausted, "a request of %d bytes exceeds %d, the limit set by the message option", size, limit)
	}
	data := s.newPartReader(stream.Context(), "request", int64(size), receiver(stream.Recv, func(n int64) error {
		return stream.Send(&raftpb.AppendEntriesResponse{Received: n})
	}))
	defer data.release()
	pool := mem.DefaultBufferPool()
	buf := pool.Get(int(size))
	defer pool.Put(buf)
	if _, err := io.ReadFull(data, *buf); err != nil {
		return nil, err
	}
	m := new(raftpb.AppendEntriesRequest)
	return m, proto.Unmarshal(*buf, m)
}

// partReader reads the parts on a stream. Raft's main loop may block on it, so a peer that stalls
// midway is disconnected.
type partReader struct {
	what        string // what the parts form
	receive     func() ([]byte, error)
	readTimeout time.Duration
	lateTimer   *time.Timer // disconnects the peer

	mu       sync.Mutex
	part     []byte // what is unread of the last one
	left     int64  // not read yet
	released bool
}

func (s *service) newPartReader(ctx context.Context, what string, size int64, receive func() ([]byte, error)) *partReader {
	r := &partReader{what: what, receive: receive, left: size, readTimeout: s.network.settings.timeout}
	from, _ := peer.FromContext(ctx)
	r.lateTimer = time.AfterFunc(r.readTimeout, func() {
		s.network.listener.refused(from.Addr, peering.Node{}, errors.New("stopped in the middle of a "+what))
		_ = from.AuthInfo.(*inbound).Conn.Close()
	})
	r.lateTimer.Stop()
	return r
}

func (r *partReader) Read(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.left <= 0 {
		return 0, io.EOF
	}
	if len(r.part) == 0 {
		if r.released {
			return 0, fmt.Errorf("the %s is cut off %d bytes early: %w", r.what, r.left, io.ErrUnexpectedEOF)
		}
		r.lateTimer.Reset(r.readTimeout)
		part, err := r.receive()
		r.lateTimer.Stop()
		if errors.Is(err, io.EOF) {
			return 0, fmt.Errorf("the %s ends %d bytes early: %w", r.what, r.left, io.ErrUnexpectedEOF)
		} else if err != nil {
			return 0, err
		}
		r.part = part
	}
	n := copy(p[:min(int64(len(p)), r.left)], r.part)
	r.part, r.left = r.part[n:], r.left-int64(n)
	return n, nil
}

// release detaches the stream, because Raft may keep reading after the call has ended.
func (r *partReader) release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.released, r.part = true, nil
}
