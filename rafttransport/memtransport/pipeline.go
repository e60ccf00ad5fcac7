package memtransport

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
)

// maxInFlight is how many requests a pipeline holds that it has not handed back. Further
// sends block.
const maxInFlight = 16

// pipeline sends requests that arrive and are handled in order. Like a real connection,
// it breaks at the first request that gets no response.
type pipeline struct {
	owner  *endpoint
	id     raft.ServerID
	target raft.ServerAddress
	fifo   fifo

	ctx       context.Context // done once it or its transport is closed
	cancel    context.CancelCauseFunc
	whole     context.Context // done once it is broken, too
	breakConn context.CancelCauseFunc

	slots chan struct{} // one is taken for each request in flight
	done  chan raft.AppendFuture

	mu      sync.Mutex // orders sending and closing
	sent    chan *future
	through uint64 // the last index that the requests so far cover
}

// AppendEntriesPipeline implements raft.Transport.
func (e *endpoint) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	if err := e.Probe(id, target); err != nil {
		return nil, err
	}
	if !e.begin() {
		return nil, raft.ErrTransportShutdown
	}
	p := &pipeline{
		owner: e, id: id, target: target,
		slots: make(chan struct{}, maxInFlight),
		sent:  make(chan *future, maxInFlight),
		done:  make(chan raft.AppendFuture),
	}
	p.ctx, p.cancel = context.WithCancelCause(e.ctx)
	p.whole, p.breakConn = context.WithCancelCause(p.ctx)
	go func() {
		defer e.work.Done()
		p.collect()
	}()
	return p, nil
}

var (
	errResponsesUnread = errors.New("pipeline responses are not being read")
	errNoticeRefused   = errors.New("the peer refused a notice")
)

// AppendEntries implements raft.AppendPipeline. It waits for a free slot, but with a
// timeout, because Raft may stop reading responses in the middle of a request.
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	ctx, cancel := context.WithTimeoutCause(p.whole, p.owner.timeout, errResponsesUnread)
	defer cancel()
	select {
	case p.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil {
		return nil, context.Cause(p.ctx)
	}
	p.through = args.PrevLogEntry + uint64(len(args.Entries))
	return p.send(args, resp, false), nil
}

var _ rafttransport.Notifier = (*pipeline)(nil)

// Notify implements rafttransport.Notifier. It leaves half of the slots to requests.
func (p *pipeline) Notify(args *raft.AppendEntriesRequest) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(args.Entries) > 0 || args.PrevLogEntry > p.through || p.whole.Err() != nil || len(p.slots) >= maxInFlight/2 {
		return false
	}
	select {
	case p.slots <- struct{}{}:
		p.send(args, new(raft.AppendEntriesResponse), true)
		return true
	default:
		return false
	}
}

// send sends a request. The caller must hold mu and a slot.
func (p *pipeline) send(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, notice bool) *future {
	f := &future{
		request: p.owner.request(p.id, p.target, args), start: time.Now(),
		args: args, resp: resp, notice: notice, over: make(chan struct{}),
	}
	f.request.send(&p.fifo)
	p.sent <- f // never blocks: sent has the same capacity as slots
	return f
}

// Consumer implements raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.done }

// Close implements raft.AppendPipeline. In-flight requests fail.
func (p *pipeline) Close() error {
	p.cancel(raft.ErrPipelineShutdown)
	return nil
}

// collect hands back the requests in their order, until the pipeline is closed.
func (p *pipeline) collect() {
	for p.ctx.Err() == nil {
		select {
		case f := <-p.sent:
			p.await(f)
		case <-p.ctx.Done():
		}
	}
	p.mu.Lock() // no more sends after this
	defer p.mu.Unlock()
	for len(p.sent) > 0 {
		(<-p.sent).finish(answer{err: context.Cause(p.ctx)})
	}
}

func (p *pipeline) await(f *future) {
	ctx, cancel := f.request.within(p.whole, time.Until(f.start.Add(p.owner.timeout)))
	defer cancel()
	a := f.request.wait(ctx)
	if !a.ofRaft {
		p.breakConn(a.err)
	}
	f.finish(a)
	if f.notice {
		if f.err != nil || !f.resp.Success {
			p.breakConn(errNoticeRefused)
		}
		<-p.slots
		return
	}
	select {
	case p.done <- f:
		<-p.slots
	case <-p.ctx.Done():
	}
}

// future is the caller's handle on a pipelined request.
type future struct {
	request *request
	start   time.Time
	args    *raft.AppendEntriesRequest
	resp    *raft.AppendEntriesResponse
	notice  bool // it is not handed back
	err     error
	over    chan struct{} // closed once resp and err are set
}

func (f *future) finish(a answer) {
	f.err = take(a, f.resp)
	close(f.over)
}

// Error implements raft.Future.
func (f *future) Error() error {
	<-f.over
	return f.err
}

// Start implements raft.AppendFuture.
func (f *future) Start() time.Time { return f.start }

// Request implements raft.AppendFuture.
func (f *future) Request() *raft.AppendEntriesRequest { return f.args }

// Response implements raft.AppendFuture.
func (f *future) Response() *raft.AppendEntriesResponse { return f.resp }

// fifo keeps requests in the order in which they were sent, until they have been
// answered.
type fifo struct {
	mu      sync.Mutex
	last    time.Time  // when the last of them arrives
	coming  []*request // on their way
	arrived []*request
	busy    bool // a goroutine is delivering arrived requests
}

func (f *fifo) add(r *request, delay time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	at := time.Now().Add(delay)
	if at.Before(f.last) {
		at = f.last
	}
	f.last = at
	f.coming = append(f.coming, r)
	// Timers for the same instant fire in any order, so each delivers the oldest request.
	time.AfterFunc(time.Until(at), f.next)
}

// next delivers the oldest request in transit.
func (f *fifo) next() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.arrived = append(f.arrived, f.coming[0])
	f.coming = f.coming[1:]
	if f.busy {
		return
	}
	f.busy = true
	for len(f.arrived) > 0 {
		r := f.arrived[0]
		f.arrived = f.arrived[1:]
		f.mu.Unlock()
		r.arrive()
		f.mu.Lock()
	}
	f.busy = false
}
