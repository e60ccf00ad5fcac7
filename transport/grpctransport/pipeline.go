package grpctransport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/transport/grpctransport/raftpb"
	"github.com/forkbikash/keyval/transport/internal/flow"
)

// maxUnread is how many unread responses a pipeline buffers. Raft stops reading at the
// first unsuccessful response, possibly while its sender is in the middle of a request.
// Blocking that sender would block it forever.
const maxUnread = 1024

var errResponsesUnread = errors.New("pipeline responses are not being read")

// pipeline is a stream of requests and a stream of their responses, in the same order.
type pipeline struct {
	peer      *remote
	stream    raftpb.RaftService_AppendEntriesClient
	ctx       context.Context
	end       context.CancelCauseFunc
	window    *flow.Window
	meter     *flow.Meter
	sent      chan *future // in flight, excluding the one read is waiting for; never full
	answers   chan raft.AppendFuture
	over      chan struct{} // closed when read has ended, after ctx
	lateTimer *time.Timer   // ends the pipeline if the peer takes too long
}

// AppendEntriesPipeline implements raft.Transport.
func (n *network) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	if n.settings.inflight == 1 {
		return nil, raft.ErrPipelineReplicationNotSupported // raft compares with ==
	}
	peer, err := n.remote(id, target)
	if err != nil {
		return nil, err
	}
	return n.newPipeline(peer)
}

func (n *network) newPipeline(peer *remote) (_ raft.AppendPipeline, err error) {
	p := &pipeline{
		peer:    peer,
		window:  flow.NewWindow(peer.path, n.settings.inflight),
		meter:   flow.NewMeter(peer.path),
		sent:    make(chan *future, maxUnread),
		answers: make(chan raft.AppendFuture, maxUnread),
		over:    make(chan struct{}),
	}
	p.ctx, p.end = context.WithCancelCause(peer.ctx)
	timeout := n.settings.timeout
	p.lateTimer = time.AfterFunc(timeout, func() { p.end(lateError{fmt.Errorf("%s: no answer within %v", peer.address, timeout)}) })
	if p.stream, err = peer.bulk.AppendEntries(p.ctx); err == nil {
		err = n.run(p.read)
	}
	if err != nil {
		p.lateTimer.Stop()
		p.end(err)
		return nil, peer.explain(err)
	}
	return p, nil
}

// AppendEntries implements raft.AppendPipeline. It blocks while the maximum number of
// requests is in flight. It is not safe for concurrent use.
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if !p.window.Acquire(p.ctx.Done()) || p.ctx.Err() != nil {
		return nil, context.Cause(p.ctx)
	}
	f := &future{pipeline: p, start: time.Now(), req: args, resp: resp, done: make(chan struct{})}
	if p.send(f) != nil {
		p.end(f.Error()) // read has the actual error
		return nil, context.Cause(p.ctx)
	}
	p.window.Pace(len(args.Entries), p.ctx.Done())
	return f, nil
}

// send hands f to read, and sends its request.
func (p *pipeline) send(f *future) error {
	m := appendToWire(f.req)
	if !p.peer.inParts(f.req) {
		p.sent <- f
		return p.stream.Send(m)
	}
	pool := mem.DefaultBufferPool()
	buf := pool.Get(proto.Size(m))
	defer pool.Put(buf)
	b, _ := proto.MarshalOptions{}.MarshalAppend((*buf)[:0], m) // only strings can be invalid, and it has none
	f.unreported = int64(len(b))
	p.sent <- f
	if err := p.stream.Send(&raftpb.AppendEntriesRequest{Size: uint64(len(b))}); err != nil {
		return err
	}
	return sendParts(bytes.NewReader(b), int64(len(b)),
		func(left int64) int { return p.meter.Reserve(left, p.ctx.Done()) },
		func(part []byte) error { return p.stream.Send(&raftpb.AppendEntriesRequest{Data: part}) })
}

// Consumer implements raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

// Close implements raft.AppendPipeline.
func (p *pipeline) Close() error {
	p.end(raft.ErrPipelineShutdown)
	return nil
}

// read reads responses until an error ends the pipeline.
func (p *pipeline) read() {
	defer close(p.over)
	defer p.lateTimer.Stop()
	for {
		p.lateTimer.Stop()
		select {
		case f := <-p.sent:
			if err := p.receive(f); err != nil {
				p.end(err)
				*f.resp, f.err = raft.AppendEntriesResponse{}, context.Cause(p.ctx)
			}
			p.window.Release(f.start, len(f.req.Entries))
			close(f.done)
			select {
			case p.answers <- f:
			default:
				p.end(errResponsesUnread)
			}
		case <-p.ctx.Done():
			return
		}
	}
}

// receive reads reports until a response arrives. Each of them restarts the timeout.
func (p *pipeline) receive(f *future) error {
	for {
		p.lateTimer.Reset(p.peer.owner.settings.timeout)
		stop := p.peer.watch(p.peer.bulk)
		m, err := p.stream.Recv()
		if stop(); err != nil {
			return p.peer.explain(err)
		}
		if m.GetReceived() == 0 {
			*f.resp = appendedFromWire(m)
			if p.peer.reports.Store(m.GetReports()); f.unreported != 0 {
				return fmt.Errorf("%s responded to a part of a request: it may have been downgraded", p.peer.address)
			}
			return nil
		}
		f.unreported -= m.GetReceived()
		if err := p.meter.Received(m.GetReceived()); err != nil {
			return fmt.Errorf("%s: %w", p.peer.address, err)
		}
	}
}

// future is a sent request and its response.
type future struct {
	pipeline *pipeline
	start    time.Time
	req      *raft.AppendEntriesRequest
	resp     *raft.AppendEntriesResponse
	done     chan struct{} // closed when err and resp are set
	err      error

	unreported int64 // bytes, if the request is sent in parts
}

// Error implements raft.Future. It waits for the response or the end of the pipeline.
func (f *future) Error() error {
	select {
	case <-f.done:
	case <-f.pipeline.over:
	}
	select {
	case <-f.done:
		return f.err
	default:
		return context.Cause(f.pipeline.ctx)
	}
}

func (f *future) Start() time.Time                      { return f.start }
func (f *future) Request() *raft.AppendEntriesRequest   { return f.req }
func (f *future) Response() *raft.AppendEntriesResponse { return f.resp }
