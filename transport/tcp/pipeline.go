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

// untaken is how many answers a pipeline keeps that nobody has taken. raft stops to
// take them at one that is no success, while its sender may be in the middle of a
// request: to let that one wait would be to let it wait for ever, and with it the
// shutdown of raft.
const untaken = 1024

var errDeserted = errors.New("nobody takes the answers of the append pipeline")

// pipeline sends requests without waiting for the answers to those before. It speaks as
// raft's own pipeline does (newNetPipeline in its net_transport.go), which hands each
// answer through three goroutines: here the one that reads it gives it to raft. That
// matters, since every log entry passes here once for each follower.
type pipeline struct {
	owner   *network
	dial    func() (net.Conn, error) // again, to the same peer
	out     *outgoing                // nil for a connection that is not replaced
	to      *bufio.Writer
	encoder *codec.Encoder
	room    chan struct{} // has as many as there are requests under way
	answers chan raft.AppendFuture
	late    *time.Timer

	mu       sync.Mutex
	conn     net.Conn
	sent     []*future // and not answered
	answered time.Time // when the last one was
	ended    error
	over     chan struct{} // closed when ended is set
}

// future is a request that was sent, and its answer.
type future struct {
	start time.Time
	req   *raft.AppendEntriesRequest
	resp  *raft.AppendEntriesResponse
	done  sync.WaitGroup
	err   error
}

// AppendEntriesPipeline implements raft.Transport. It returns raft's errors as
// they are: raft compares with [raft.ErrPipelineReplicationNotSupported].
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
		room:    make(chan struct{}, s.inflight),
		answers: make(chan raft.AppendFuture, untaken),
		over:    make(chan struct{}),
	}
	p.encoder = codec.NewEncoder(p.to, messages())
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		_ = conn.Close()
		return nil, raft.ErrTransportShutdown
	}
	n.pipelines[p] = struct{}{}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.late = time.AfterFunc(s.timeout/4, p.checkTime)
	n.readers.Go(p.read)
	return p, nil
}

// AppendEntries implements raft.AppendPipeline. It waits while as many requests as
// the settings allow are not answered. It is not for several goroutines at once.
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	select {
	case p.room <- struct{}{}:
	case <-p.over:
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

// end ends the pipeline for the first reason that it is given.
func (p *pipeline) end(err error) {
	p.mu.Lock()
	first, conn := p.ended == nil, p.conn
	if first {
		p.ended = err
		close(p.over)
		p.late.Stop()
	}
	p.mu.Unlock()
	if first {
		_ = conn.Close() // read fails, and tells those that wait
	}
}

// checkTime ends the pipeline when an answer takes too long. The peer handles one request
// after the other, so the time for each begins with the answer before. This looks now and
// then: a deadline for each request would be one more timer for each.
func (p *pipeline) checkTime() {
	timeout := p.owner.layer.settings.timeout
	p.mu.Lock()
	late := len(p.sent) > 0 && time.Since(p.sent[0].start) > timeout && time.Since(p.answered) > timeout
	if !late && p.ended == nil {
		p.late.Reset(timeout / 4)
	}
	p.mu.Unlock()
	if late {
		p.end(fmt.Errorf("%s: no answer within %v", p.current().RemoteAddr(), timeout))
	}
}

// read takes the answers until one fails, and with it the pipeline.
func (p *pipeline) read() {
	conn := p.current()
	decoder := codec.NewDecoder(bufio.NewReader(conn), messages())
	for {
		var refused string
		err := decoder.Decode(&refused)
		if now := p.current(); err != nil && now != conn {
			conn, decoder = now, codec.NewDecoder(bufio.NewReader(now), messages())
			continue
		}
		f := p.first()
		if f == nil {
			err = errors.Join(err, errUnasked)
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
			p.end(errDeserted)
		}
	}
}

var errUnasked = errors.New("the peer answers what was not asked, or has closed the connection")

// first is the request that was sent first of those without an answer, nil if there is none.
func (p *pipeline) first() *future {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.sent) == 0 {
		return nil
	}
	return p.sent[0]
}

// drop forgets the first request.
func (p *pipeline) drop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sent = slices.Delete(p.sent, 0, 1) // there are few
	p.answered = time.Now()
}

// answer hands f out, unless too many answers wait.
func (p *pipeline) answer(f *future) bool {
	f.done.Done()
	<-p.room
	select {
	case p.answers <- f:
		return true
	default:
		return false
	}
}

// abandon fails all requests without an answer. No more are sent once the pipeline has
// ended. Raft looks at no error, only at whether an answer says success.
func (p *pipeline) abandon() {
	for f := p.first(); f != nil; f = p.first() {
		p.drop()
		*f.resp = raft.AppendEntriesResponse{}
		f.err = p.ended
		p.answer(f)
	}
}

// closePipelines ends all pipelines and lets no further one begin.
func (n *network) closePipelines() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closed = true
	for p := range n.pipelines {
		p.end(raft.ErrTransportShutdown)
	}
	clear(n.pipelines)
}

// Error implements raft.Future. It waits for the answer or the end of the pipeline.
func (f *future) Error() error {
	f.done.Wait()
	return f.err
}

func (f *future) Start() time.Time                      { return f.start }
func (f *future) Request() *raft.AppendEntriesRequest   { return f.req }
func (f *future) Response() *raft.AppendEntriesResponse { return f.resp }

// What follows is as in raft's net_transport.go.

const (
	appendEntries = 0       // rpcAppendEntries
	writeBuffer   = 1 << 18 // connSendBufferSize
)

// messages is how raft's network transport encodes them.
func messages() *codec.MsgpackHandle {
	h := new(codec.MsgpackHandle)
	h.TimeNotBuiltin = true
	return h
}

// pipelined returns what replaces a connection of a pipeline once its encryption is not
// wanted any more; nil where that cannot happen.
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

// renew goes on with another connection to the peer, once all is answered that was sent.
// To end the pipeline instead would cost raft up to two commit timeouts, in which writes
// wait. The caller, who is about to send, has a place in room already.
func (p *pipeline) renew() error {
	taken := 1
	defer func() {
		for range taken - 1 {
			<-p.room
		}
	}()
	for taken < cap(p.room) {
		select {
		case p.room <- struct{}{}:
			taken++
		case <-p.over:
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
	_ = before.Close() // so read goes on with the new one
	return nil
}
