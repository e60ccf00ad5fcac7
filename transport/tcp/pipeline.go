package tcp

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/flow"
	"github.com/forkbikash/keyval/transport/internal/standby"
)

// maxUnread is how many unread responses a pipeline buffers. Raft stops reading at the
// first unsuccessful response, possibly while its sender is in the middle of a request.
// Blocking that sender would block it, and Raft's shutdown, forever.
const maxUnread = 1024

var errResponsesUnread = errors.New("pipeline responses are not being read")

// maxUnconfirmed bounds the bytes that may precede a notice without the peer being known to have
// read them. A socket's buffer holds several times as much, so a notice never blocks.
const maxUnconfirmed = 8 << 10

var _ rafttransport.Notifier = (*pipeline)(nil)

// pipeline sends requests without waiting for earlier responses. Its reader hands each response
// directly to Raft, because every log entry passes through here once per follower.
type pipeline struct {
	owner     *network
	to        peer
	window    *flow.Window
	answers   chan raft.AppendFuture
	lateTimer *time.Timer

	writing sync.Mutex // held while a message is written; acquired before mu
	through uint64     // the last index that the requests written so far cover

	mu        sync.Mutex
	link      link
	sent      []*future // awaiting a response
	written   int64     // estimated bytes of all messages
	confirmed int64     // the part of written that precedes the last response
	answered  time.Time // time of the last response or report
	unwatch   func()    // ends the watch for the next of these; may be nil
	ended     error
	done      chan struct{} // closed when ended is set
}

// future is a sent request and its response.
type future struct {
	start time.Time
	end   int64 // the pipeline's written, including this request
	req   *raft.AppendEntriesRequest
	resp  *raft.AppendEntriesResponse
	done  sync.WaitGroup
	err   error
}

// AppendEntriesPipeline implements raft.Transport. It returns Raft's errors unwrapped,
// because Raft compares them with [raft.ErrPipelineReplicationNotSupported].
func (n *network) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	if n.layer.settings.inflight == 1 {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	to := peer{id, target}
	if c, kept := n.takeStandby(to); c != nil {
		return n.pipelineOn(to, n.linkOn(c))
	} else if kept {
		// A dial may hang, and Raft sends no entries meanwhile. It asks again after its next request.
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	l, err := n.dial(to)
	if err != nil {
		return nil, err
	}
	return n.pipelineOn(to, l)
}

func (n *network) pipelineOn(to peer, l link) (raft.AppendPipeline, error) {
	s := n.layer.settings
	p := &pipeline{
		owner:   n,
		to:      to,
		link:    l,
		window:  flow.NewWindow(l.path, s.inflight),
		answers: make(chan raft.AppendFuture, maxUnread),
		done:    make(chan struct{}),
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		_ = l.Close()
		return nil, raft.ErrTransportShutdown
	}
	n.pipelines[p] = struct{}{}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lateTimer = time.AfterFunc(p.checkInterval(), p.checkTimeout)
	n.readers.Go(p.read)
	return p, nil
}

// AppendEntries implements raft.AppendPipeline. It blocks while the maximum number of
// requests is in flight. It is not safe for concurrent use.
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if !p.window.Acquire(p.done) {
		return nil, p.ended
	}
	if p.current().retired.Load() {
		if err := p.renew(); err != nil {
			p.end(err)
			return nil, p.ended
		}
	}
	f := &future{start: time.Now(), req: args, resp: resp}
	f.done.Add(1)
	p.mu.Lock()
	if p.ended != nil {
		p.mu.Unlock()
		return nil, p.ended
	}
	p.written += flow.SizeOf(args)
	f.end = p.written
	p.sent = append(p.sent, f)
	l := p.link
	p.mu.Unlock()

	if err := p.write(l, args); err != nil {
		p.end(err)
		return nil, p.ended
	}
	p.window.Pace(len(args.Entries), p.done)
	return f, nil
}

func (p *pipeline) write(l link, args *raft.AppendEntriesRequest) error {
	p.writing.Lock()
	defer p.writing.Unlock()
	p.through = args.PrevLogEntry + uint64(len(args.Entries))
	if l.marks(args) {
		return l.writeMarked(appendEntries, args, nil, p.done)
	}
	return l.writeRequest(appendEntries, args, nil)
}

// Notify implements rafttransport.Notifier.
func (p *pipeline) Notify(args *raft.AppendEntriesRequest) bool {
	if len(args.Entries) > 0 || !p.writing.TryLock() {
		return false
	}
	defer p.writing.Unlock()
	p.mu.Lock()
	l := p.link
	ok := !l.retired.Load() && p.ended == nil &&
		args.PrevLogEntry <= p.through && p.written-p.confirmed <= maxUnconfirmed
	if ok {
		p.written += flow.SizeOf(args)
	}
	p.mu.Unlock()
	if !ok {
		return false
	}
	err := l.writeRequest(notice, args, nil)
	if err != nil {
		p.end(err)
	}
	return err == nil
}

// Consumer implements raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

// Close implements raft.AppendPipeline.
func (p *pipeline) Close() error {
	p.owner.mu.Lock()
	delete(p.owner.pipelines, p)
	p.owner.mu.Unlock()
	p.end(raft.ErrPipelineShutdown)
	return nil
}

// end ends the pipeline. Only the first error is kept.
func (p *pipeline) end(err error) {
	p.mu.Lock()
	first, l := p.ended == nil, p.link
	if first {
		p.ended = err
		close(p.done)
		p.lateTimer.Stop()
	}
	p.mu.Unlock()
	if first {
		_ = l.raw.Close() // read then fails and notifies the waiters
	}
}

// checkTimeout ends the pipeline if a response is overdue. The peer handles requests one at
// a time, so each timeout starts at its previous response or report. Checking periodically
// avoids a timer per request.
func (p *pipeline) checkTimeout() {
	timeout, r := p.owner.layer.settings.timeout, p.owner.reserveOf(p.to)
	p.mu.Lock()
	overdue := len(p.sent) > 0 && time.Since(p.sent[0].start) > timeout && time.Since(p.answered) > timeout
	if !overdue && p.ended == nil {
		p.lateTimer.Reset(p.checkInterval())
		if len(p.sent) > 0 && p.unwatch == nil {
			p.unwatch = p.owner.watch(r, p.link, p.sent[0].req)
		}
	}
	p.mu.Unlock()
	if overdue {
		p.end(fmt.Errorf("%s: no answer within %v", p.current().RemoteAddr(), timeout))
	}
}

func (p *pipeline) checkInterval() time.Duration {
	return min(p.owner.layer.settings.timeout/4, standby.Patience)
}

// noteAnswer records a response or a report. The caller holds mu.
func (p *pipeline) noteAnswer() {
	p.answered = time.Now()
	if p.unwatch != nil {
		p.unwatch()
		p.unwatch = nil
	}
}

// read reads responses until an error ends the pipeline.
func (p *pipeline) read() {
	l := p.current()
	for {
		err := l.awaitResponse(p.noteProgress)
		if now := p.current(); err != nil && now != l {
			l = now
			continue
		}
		f := p.first()
		if f == nil {
			err = errors.Join(err, errUnexpectedResponse)
		} else if err == nil {
			f.err, err = l.readResponse(f.resp)
		}
		if err != nil {
			p.end(l.explain(err))
			p.abandon()
			_ = l.Close()
			return
		}
		p.drop()
		if !p.answer(f) {
			p.end(errResponsesUnread)
		}
	}
}

func (p *pipeline) noteProgress(int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.noteAnswer()
}

var errUnexpectedResponse = errors.New("the peer sent an unexpected response or closed the connection")

// first returns the oldest request that awaits a response, or nil.
func (p *pipeline) first() *future {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.sent) == 0 {
		return nil
	}
	return p.sent[0]
}

// drop removes the oldest request.
func (p *pipeline) drop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.confirmed = p.sent[0].end
	p.sent = slices.Delete(p.sent, 0, 1) // there are few
	p.noteAnswer()
}

// answer completes f and delivers it to the consumer. It returns false if too many
// responses are unread.
func (p *pipeline) answer(f *future) bool {
	p.window.Release(f.start, len(f.req.Entries))
	f.done.Done()
	select {
	case p.answers <- f:
		return true
	default:
		return false
	}
}

// abandon fails all outstanding requests; none are added once the pipeline has ended. It
// also clears their responses, because Raft checks only Success and ignores the error.
func (p *pipeline) abandon() {
	for f := p.first(); f != nil; f = p.first() {
		p.drop()
		*f.resp = raft.AppendEntriesResponse{}
		f.err = p.ended
		p.answer(f)
	}
}

// Error implements raft.Future. It waits for the response or the end of the pipeline.
func (f *future) Error() error {
	f.done.Wait()
	return f.err
}

func (f *future) Start() time.Time                      { return f.start }
func (f *future) Request() *raft.AppendEntriesRequest   { return f.req }
func (f *future) Response() *raft.AppendEntriesResponse { return f.resp }

func (p *pipeline) current() link {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.link
}

// renew switches to a new connection once all in-flight requests have been answered.
// Ending the pipeline instead would stall writes for up to two commit timeouts. The
// caller, which is about to send, is already counted in the window.
func (p *pipeline) renew() error {
	if !p.window.Drain(p.done) {
		return p.ended
	}
	l, err := p.owner.dial(p.to)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended != nil {
		_ = l.Close()
		return p.ended
	}
	before := p.link
	p.link = l
	_ = before.Close() // makes read switch to the new connection
	return nil
}
