package grpctransport

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/transport/grpctransport/raftpb"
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
	sent      chan *future // in flight, excluding the one read is waiting for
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
	p := &pipeline{
		peer:    peer,
		sent:    make(chan *future, n.settings.inflight-1),
		answers: make(chan raft.AppendFuture, maxUnread),
		over:    make(chan struct{}),
	}
	p.ctx, p.end = context.WithCancelCause(peer.ctx)
	timeout := n.settings.timeout
	p.lateTimer = time.AfterFunc(timeout, func() { p.end(fmt.Errorf("%s: no answer within %v", peer.address, timeout)) })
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
	f := &future{pipeline: p, start: time.Now(), req: args, resp: resp, done: make(chan struct{})}
	select {
	case p.sent <- f:
	case <-p.ctx.Done():
		return nil, context.Cause(p.ctx)
	}
	if p.stream.SendMsg(args) != nil {
		return nil, f.Error() // read has the actual error
	}
	return f, nil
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
			p.lateTimer.Reset(p.peer.owner.settings.timeout)
			if err := p.stream.RecvMsg(f.resp); err != nil {
				p.end(p.peer.explain(err))
				f.err = context.Cause(p.ctx)
			}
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

// future is a sent request and its response.
type future struct {
	pipeline *pipeline
	start    time.Time
	req      *raft.AppendEntriesRequest
	resp     *raft.AppendEntriesResponse
	done     chan struct{} // closed when err and resp are set
	err      error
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
