package client

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/client/api/mux"
)

// endpoint is a node as this client reaches it.
type endpoint struct {
	url     string
	inClear bool         // others could read what is sent there
	rests   atomic.Int64 // until when it is passed over, on the clock of the client
	answers atomic.Bool  // it did so last
	silent  atomic.Bool  // it kept a call waiting in vain, and is passed over until it answers
	asked   atomic.Bool  // whether it does, again and again

	calls    atomic.Int32 // under way
	stream   atomic.Pointer[mux.Conn]
	noStream atomic.Int64 // until when none is opened, on the same clock

	mu      sync.Mutex
	opening <-chan struct{} // see Client.opening; nil if no stream is being opened
}

const (
	// restAfterFailure is how long an endpoint that failed is passed over, as long as
	// there are others. One that took its time to fail rests for restFactor times as long,
	// so that it costs little of all calls' time.
	restAfterFailure = time.Second
	restFactor       = 10
	longestRest      = 30 * time.Second
)

// inARow is how many reads of a busy client go to the same node, so that they travel
// and wait together.
const inARow = 64

// clock is for what many goroutines share: nanoseconds since the client was made. It
// takes no part in a change of the system's time.
func (c *Client) clock() int64 { return int64(time.Since(c.made)) }

// next returns the endpoints in turn.
func (c *Client) next() *endpoint {
	turn, count := c.turn.Add(1), uint64(len(c.endpoints))
	if c.known.Load().session.Load() != nil { // it has been busy
		turn /= inARow
	}
	var answering *endpoint
	for i := range count {
		switch e := c.endpoints[(turn+i)%count]; {
		case e.silent.Load():
			c.passOver(e, 0)
		case c.clock() >= e.rests.Load():
			return e
		case answering == nil && e.answers.Load():
			answering = e
		}
	}
	if answering != nil {
		return answering
	}
	return c.endpoints[turn%count]
}

// leader is where writes go. Any node passes them on, so it need not be the
// leader itself.
type leader struct {
	at *endpoint
	id string // of the node that serves what is sent there; empty while unknown
}

// forWrites returns the leader, or any node if none is found within some time.
func (c *Client) forWrites(ctx context.Context, within time.Duration) *endpoint {
	if l := c.leader.Load(); l != nil {
		return l.at
	}
	if len(c.endpoints) > 1 && c.finding.TryLock() {
		defer c.finding.Unlock()
		l := c.findLeader(ctx, min(within, findTimeout))
		if l == nil { // it may be none of the endpoints
			l = &leader{at: c.next()}
		}
		c.leader.Store(l)
		return l.at
	}
	return c.next()
}

// findTimeout is short: a write reaches the leader through any node as well.
const findTimeout = time.Second

// findLeader asks all endpoints whether they lead. Addresses that nodes tell of
// each other need not be reachable from here.
func (c *Client) findLeader(ctx context.Context, within time.Duration) *leader {
	ctx, cancel := context.WithCancel(ctx)
	var asked sync.WaitGroup
	defer asked.Wait()
	defer cancel()
	found := make(chan *leader, len(c.endpoints))
	for _, e := range c.endpoints {
		asked.Go(func() {
			s, err := c.status(ctx, e, within)
			if err != nil || s.Node.State != "leader" || c.known.Load().isOther(s.ClusterID) {
				found <- nil
				return
			}
			found <- &leader{e, s.Node.ID}
		})
	}
	for range c.endpoints {
		if l := <-found; l != nil {
			return l
		}
	}
	return nil
}

// servedBy notes which node served a write that was sent to e. When another one
// does than before, the leader has changed, and the next write looks for it.
func (c *Client) servedBy(e *endpoint, id string) {
	l := c.leader.Load()
	switch {
	case l == nil || l.at != e:
	case l.id == "":
		c.leader.CompareAndSwap(l, &leader{e, id})
	case l.id != id:
		c.leader.CompareAndSwap(l, nil)
	}
}

// failedAt notes that e did not serve a request, which took some time. A node that
// refuses writes says who takes them.
func (c *Client) failedAt(e *endpoint, err error, took time.Duration) {
	var answered Error
	if errors.Is(err, ErrTooManyRequests) {
		return // it is not the node's fault
	}
	if refused := (*Error)(nil); errors.As(err, &refused) {
		answered = *refused
	} else {
		e.answers.Store(false)
	}
	if to := answered.Leader; to != nil && answered.Status < 500 && to.HTTPAddr != "" {
		// An endpoint with TLS may be a proxy before nodes that have none.
		scheme, _, _ := strings.Cut(e.url, "://")
		at := newEndpoint(scheme + "://" + to.HTTPAddr)
		if (scheme == "http" || answered.overHTTPS) && c.mayTell(at) == nil {
			c.leaves(e, &leader{at, to.ID})
			return
		}
	}
	if keptWaiting(err) {
		c.passOver(e, restAfterFailure)
	} else {
		rest := max(restAfterFailure, answered.RetryAfter, restFactor*took)
		e.rests.Store(c.clock() + int64(min(rest, longestRest)))
	}
	c.leaves(e, nil)
}

// leaves has writes no longer go to e, but to another node; nil if that is to be found.
func (c *Client) leaves(e *endpoint, to *leader) {
	if l := c.leader.Load(); l == nil || l.at == e {
		c.leader.CompareAndSwap(l, to)
	}
}

// A machine that is switched off refuses nothing: whoever asks it waits. So a node that
// gave no answer is passed over until it was seen to answer, which no call waits for.

const (
	// askTimeout is how long a node may take to say that it is there.
	askTimeout = 2 * time.Second
	// asksUnused is how often a node is asked while the client is not used. The next call
	// has it asked again.
	asksUnused = 10
)

// keptWaiting says whether a call that its caller did not give up failed because no answer
// came in time.
func keptWaiting(err error) bool {
	var network net.Error
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || errors.As(err, &network) && network.Timeout()
}

// passOver has e passed over until it answers. It is asked first after some time.
func (c *Client) passOver(e *endpoint, after time.Duration) {
	e.silent.Store(true)
	if c.hasOther(e) && e.asked.CompareAndSwap(false, true) {
		time.AfterFunc(after, func() { c.awaitAnswer(c.asks.Load(), e, 0, c.turn.Load()) })
	}
}

// hasOther says whether calls have a node to go to while e is silent. Else they try it
// themselves.
func (c *Client) hasOther(e *endpoint) bool {
	return slices.ContainsFunc(c.endpoints, func(other *endpoint) bool { return other != e && !other.silent.Load() })
}

// asks are what a client asks by itself, until it is closed.
type asks struct {
	ctx    context.Context
	cancel context.CancelFunc
}

func newAsks() *asks {
	a := &asks{}
	a.ctx, a.cancel = context.WithCancel(context.Background())
	return a
}

func (c *Client) awaitAnswer(a *asks, e *endpoint, unused int, turn uint64) {
	if c.ask(a.ctx, e); e.silent.Load() {
		c.leaves(e, nil)
	}
	now := c.turn.Load()
	if unused++; now != turn {
		unused = 0
	}
	if !e.silent.Load() || !c.hasOther(e) || unused == asksUnused || a.ctx.Err() != nil {
		e.asked.Store(false)
		return
	}
	time.AfterFunc(restAfterFailure, func() { c.awaitAnswer(a, e, unused, now) })
}

// ask asks e for any answer, which open notes.
func (c *Client) ask(ctx context.Context, e *endpoint) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if resp, err := c.open(ctx, e, &call{method: http.MethodHead, path: "/status"}); err == nil {
		_ = resp.Body.Close() // it is empty
	}
}

// answered notes that e has answered something.
func (e *endpoint) answered() {
	if !e.answers.Load() {
		e.answers.Store(true)
	}
	if e.silent.Load() {
		e.silent.Store(false)
	}
}
