package transporttest

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// A queue is a pipeline that sends requests one at a time. It is correct unless a hook changes it.
type queue struct {
	owner *twisted
	id    raft.ServerID
	addr  raft.ServerAddress

	slots chan struct{} // one is taken for each unanswered request
	done  chan raft.AppendFuture
	last  *queued

	change func(*queued)                       // before it is sent
	judge  func(*queued)                       // before it is returned
	early  func(*queued) (pause time.Duration) // sends without waiting for earlier requests

	ctx context.Context // done when it is closed
	end context.CancelFunc
}

func newQueue(t *twisted, id raft.ServerID, addr raft.ServerAddress) *queue {
	q := &queue{owner: t, id: id, addr: addr, slots: make(chan struct{}, 16), done: make(chan raft.AppendFuture, 2*most)}
	q.last = &queued{over: make(chan struct{}), handed: make(chan struct{})}
	close(q.last.over)
	close(q.last.handed)
	q.ctx, q.end = context.WithCancel(t.ctx)
	return q
}

func (q *queue) Consumer() <-chan raft.AppendFuture { return q.done }

func (q *queue) Close() error {
	q.end()
	return nil
}

func (q *queue) AppendEntries(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	select {
	case q.slots <- struct{}{}:
	case <-q.ctx.Done():
		return nil, raft.ErrPipelineShutdown
	}
	before, f := q.last, &queued{start: time.Now(), req: req, resp: resp, sent: *req, over: make(chan struct{}), handed: make(chan struct{})}
	q.last = f
	go q.run(before, f)
	return f, q.ctx.Err()
}

func (q *queue) run(before, f *queued) {
	if q.early != nil {
		time.Sleep(q.early(f))
	} else {
		<-before.over
	}
	if q.change != nil {
		q.change(f)
	}
	f.err = q.owner.AppendEntries(q.id, q.addr, &f.sent, f.resp)
	if q.judge != nil {
		q.judge(f)
	}
	close(f.over)
	<-before.handed
	select {
	case q.done <- f:
	case <-q.ctx.Done():
	}
	close(f.handed)
	<-q.slots
}

// queued is a request in a queue.
type queued struct {
	start  time.Time
	req    *raft.AppendEntriesRequest
	sent   raft.AppendEntriesRequest
	resp   *raft.AppendEntriesResponse
	read   func() *raft.AppendEntriesResponse // replaces resp for the consumer
	err    error
	over   chan struct{} // closed when it is answered
	handed chan struct{} // closed when it is in done
}

func (f *queued) Error() error {
	<-f.over
	return f.err
}
func (f *queued) Start() time.Time                    { return f.start }
func (f *queued) Request() *raft.AppendEntriesRequest { return f.req }

func (f *queued) Response() *raft.AppendEntriesResponse {
	if f.read != nil {
		return f.read()
	}
	return f.resp
}
