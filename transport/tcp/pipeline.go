package tcp

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
)

// maxUnread is how many unread responses a pipeline buffers. Raft stops reading at the
// first unsuccessful response, possibly while its sender is in the middle of a request.
// Blocking that sender would block it, and Raft's shutdown, forever.
const maxUnread = 1024

var errResponsesUnread = errors.New("pipeline responses are not being read")

// pipeline sends requests without waiting for earlier responses. It uses the same wire
// format as Raft's own pipeline (newNetPipeline in its net_transport.go), which passes
// each response through three goroutines; here the reader hands it directly to Raft. That
// matters because every log entry passes through here once per follower.
type pipeline struct {
	owner     *network
	dial      func() (net.Conn, error) // redials the same peer
	out       *outgoing                // nil if the connection cannot be replaced
	to        *bufio.Writer
	encoder   *codec.Encoder
	slots     chan struct{} // semaphore with one token per request in flight
	answers   chan raft.AppendFuture
	lateTimer *time.Timer

	mu       sync.Mutex
	conn     net.Conn
	sent     []*future // awaiting a response
	answered time.Time // time of the last response
	ended    error
	done     chan struct{} // closed when ended is set
}

// future is a sent request and its response.
type future struct {
	start time.Time
	req   *raft.AppendEntriesRequest
	resp  *raft.AppendEntriesResponse
	done  sync.WaitGroup
	err   error
}

// AppendEntriesPipeline implements raft.Transport. It returns Raft's errors unwrapped,
// because Raft compares them with [raft.ErrPipelineReplicationNotSupported].
func (n *network) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	s := n.layer.settings
	if s.inflight == 1 {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	dial := func() (net.Conn, error) { return n.layer.Dial(withID(id, target), s.timeout) }
	conn, err := dial()
	if err != nil {
		return nil, err
	}
	p, err := n.pipelineOn(conn)
	if err != nil {
		return nil, err
	}
	p.dial = dial
	return p, nil
}

func (n *network) pipelineOn(conn net.Conn) (*pipeline, error) {
	s := n.layer.settings
	p := &pipeline{
		owner:   n,
		conn:    conn,
		out:     pipelined(conn),
		to:      bufio.NewWriterSize(conn, writeBuffer),
		slots:   make(chan struct{}, s.inflight),
		answers: make(chan raft.AppendFuture, maxUnread),
		done:    make(chan struct{}),
	}
	p.encoder = codec.NewEncoder(p.to, msgpackHandle())
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		_ = conn.Close()
		return nil, raft.ErrTransportShutdown
	}
	n.pipelines[p] = struct{}{}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lateTimer = time.AfterFunc(s.timeout/4, p.checkTimeout)
	n.readers.Go(p.read)
	return p, nil
}

// AppendEntries implements raft.AppendPipeline. It blocks while the maximum number of
// requests is in flight. It is not safe for concurrent use.
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	select {
	case p.slots <- struct{}{}:
	case <-p.done:
		return nil, p.ended
	}
	if p.out != nil && p.out.retired.Load() {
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
	p.sent = append(p.sent, f)
	p.mu.Unlock()
	if err := p.send(args); err != nil {
		p.end(err)
		return nil, p.ended
	}
	return f, nil
}

func (p *pipeline) send(args *raft.AppendEntriesRequest) error {
	if err := p.to.WriteByte(appendEntries); err != nil {
		return err
	}
	if err := p.encoder.Encode(args); err != nil {
		return err
	}
	return p.to.Flush()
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
	first, conn := p.ended == nil, p.conn
	if first {
		p.ended = err
		close(p.done)
		p.lateTimer.Stop()
	}
	p.mu.Unlock()
	if first {
		_ = conn.Close() // read then fails and notifies the waiters
	}
}

// checkTimeout ends the pipeline if a response is overdue. The peer handles requests one at
// a time, so each timeout starts at the previous response. Checking periodically avoids a
// timer per request.
func (p *pipeline) checkTimeout() {
	timeout := p.owner.layer.settings.timeout
	p.mu.Lock()
	overdue := len(p.sent) > 0 && time.Since(p.sent[0].start) > timeout && time.Since(p.answered) > timeout
	if !overdue && p.ended == nil {
		p.lateTimer.Reset(timeout / 4)
	}
	p.mu.Unlock()
	if overdue {
		p.end(fmt.Errorf("%s: no answer within %v", p.current().RemoteAddr(), timeout))
	}
}

// read reads responses until an error ends the pipeline.
func (p *pipeline) read() {
	conn := p.current()
	decoder := codec.NewDecoder(bufio.NewReader(conn), msgpackHandle())
	for {
		var refused string
		err := decoder.Decode(&refused)
		if now := p.current(); err != nil && now != conn {
			conn, decoder = now, codec.NewDecoder(bufio.NewReader(now), msgpackHandle())
			continue
		}
		f := p.first()
		if f == nil {
			err = errors.Join(err, errUnexpectedResponse)
		} else if err == nil {
			err = decoder.Decode(f.resp)
		}
		if err != nil {
			p.end(err)
			p.abandon()
			return
		}
		if refused != "" {
			f.err = errors.New(refused)
		}
		p.drop()
		if !p.answer(f) {
			p.end(errResponsesUnread)
		}
	}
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
	p.sent = slices.Delete(p.sent, 0, 1) // there are few
	p.answered = time.Now()
}

// answer completes f and delivers it to the consumer. It returns false if too many
// responses are unread.
func (p *pipeline) answer(f *future) bool {
	f.done.Done()
	<-p.slots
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

// closePipelines ends all pipelines and prevents new ones.
func (n *network) closePipelines() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closed = true
	for p := range n.pipelines {
		p.end(raft.ErrTransportShutdown)
	}
	clear(n.pipelines)
}

// Error implements raft.Future. It waits for the response or the end of the pipeline.
func (f *future) Error() error {
	f.done.Wait()
	return f.err
}

func (f *future) Start() time.Time                      { return f.start }
func (f *future) Request() *raft.AppendEntriesRequest   { return f.req }
func (f *future) Response() *raft.AppendEntriesResponse { return f.resp }

// These must match Raft's net_transport.go.

const (
	appendEntries = 0       // rpcAppendEntries
	writeBuffer   = 1 << 18 // connSendBufferSize
)

// msgpackHandle returns the MessagePack settings of Raft's network transport.
func msgpackHandle() *codec.MsgpackHandle {
	h := new(codec.MsgpackHandle)
	h.TimeNotBuiltin = true
	return h
}

// pipelined marks c as belonging to a pipeline, and returns its outgoing side, which
// signals when c must be replaced. It returns nil if c cannot be replaced.
func pipelined(c net.Conn) *outgoing {
	own, ok := c.(*conn)
	if !ok {
		return nil
	}
	own.out.pipelined = true
	return own.out
}

func (p *pipeline) current() net.Conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.conn
}

// renew switches to a new connection once all in-flight requests have been answered.
// Ending the pipeline instead would stall writes for up to two commit timeouts. The
// caller, which is about to send, already holds one slot.
func (p *pipeline) renew() error {
	taken := 1
	defer func() {
		for range taken - 1 {
			<-p.slots
		}
	}()
	for taken < cap(p.slots) {
		select {
		case p.slots <- struct{}{}:
			taken++
		case <-p.done:
			return p.ended
		}
	}
	conn, err := p.dial()
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended != nil {
		_ = conn.Close()
		return p.ended
	}
	before := p.conn
	p.conn, p.out = conn, pipelined(conn)
	p.to.Reset(conn)
	_ = before.Close() // makes read switch to the new connection
	return nil
}
