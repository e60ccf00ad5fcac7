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

// endpoint is the client's view of one node.
type endpoint struct {
	url        string
	cleartext  bool         // requests to it could be read in transit
	skipUntil  atomic.Int64 // it is skipped until this time on Client.clock
	responsive atomic.Bool  // it responded to the last request
	silent     atomic.Bool  // a call timed out; it is skipped until it responds
	probing    atomic.Bool  // it is being probed in the background

	id               atomic.Value          // see nodeID
	answers          atomic.Uint64         // counts its responses and events
	fastest          atomic.Int64          // the duration of its fastest call; 0 if unknown
	inUse            atomic.Pointer[scope] // ends when the endpoint is abandoned
	callers, watches waiters
	sharing          watchSharing

	local      mux.Local    // nil unless the node is embedded in this process
	calls      atomic.Int32 // in flight
	renewals   atomic.Int32 // among them
	largeUntil atomic.Int64 // routine calls may have large responses until this time on Client.clock
	alone      atomic.Int32 // recent routine calls that have found no stream
	lastAlone  atomic.Int64 // the time of the last of them, on Client.clock
	stream     atomic.Pointer[mux.Conn]
	noStream   atomic.Int64 // no stream is opened until this time on Client.clock

	mu      sync.Mutex
	opening <-chan struct{} // see Client.opening; nil if no stream is being opened
}

// nodeID returns the id in the endpoint's last status, or "".
func (e *endpoint) nodeID() string {
	id, _ := e.id.Load().(string)
	return id
}

const (
	// failureCooldown is how long a failed endpoint is skipped, provided that there are
	// others. One that failed slowly is skipped for cooldownFactor times as long as it took,
	// so that it costs only a small share of the total call time.
	failureCooldown = time.Second
	cooldownFactor  = 10
	maxCooldown     = 30 * time.Second
)

// readsPerNode is how many consecutive reads of a busy client go to the same node, so that
// they are batched.
const readsPerNode = 64

// clock returns the nanoseconds since the client was created. It is monotonic, and its values
// fit in an atomic integer.
func (c *Client) clock() int64 { return int64(time.Since(c.created)) }

// next returns the endpoints round-robin, skipping those that failed.
func (c *Client) next() *endpoint {
	turn, count := c.turn.Add(1), uint64(len(c.endpoints))
	if c.busy.Load() {
		turn /= readsPerNode
	}
	var answering *endpoint
	for i := range count {
		switch e := c.endpoints[(turn+i)%count]; {
		case e.silent.Load():
			c.markSilent(e, 0)
		case c.clock() >= e.skipUntil.Load():
			return e
		case answering == nil && e.responsive.Load():
			answering = e
		}
	}
	if answering != nil {
		return answering
	}
	return c.endpoints[turn%count]
}

// leader is the endpoint that writes go to. Any node forwards writes, so it need not be the
// Raft leader.
type leader struct {
	at *endpoint
	id string // the node that serves requests sent there; empty while unknown
}

// forWrites returns the leader, or any node if no leader is found in time.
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

// findTimeout is short because a write also reaches the leader through any other node.
const findTimeout = time.Second

// findLeader asks every endpoint whether it is the leader. The addresses that nodes report for
// each other may not be reachable from the client. While it waits for one that may be a frozen leader,
// it keeps asking the others.
func (c *Client) findLeader(ctx context.Context, within time.Duration) *leader {
	ctx, cancel := context.WithCancel(ctx)
	var asked sync.WaitGroup
	defer asked.Wait()
	defer cancel()
	found := make(chan *leader, 2*len(c.endpoints))
	for _, e := range c.endpoints {
		asked.Go(func() {
			for first := true; first || ctx.Err() == nil; first = false {
				s, err := c.status(ctx, e, within)
				if err == nil && s.Node.State == "leader" && !c.state.Load().isOther(s.ClusterID) {
					found <- &leader{e, s.Node.ID}
					return
				}
				if first {
					found <- nil
				}
				if err != nil {
					return
				}
				sleep(ctx, 2*leaderPoll)
			}
		})
	}
	for range c.endpoints {
		if l := <-found; l != nil {
			return l
		}
	}
	return nil
}

// servedBy records which node served a write sent to e. If that node has changed, so has the
// leader, and the next write looks for it.
func (c *Client) servedBy(e *endpoint, id string) {
	l := c.leader.Load()
	switch {
	case l == nil || l.at != e:
	case l.id == "": // e may have been chosen during an election
		if i := slices.IndexFunc(c.endpoints, func(at *endpoint) bool { return at.nodeID() == id && c.available(at) }); i >= 0 {
			e = c.endpoints[i]
		}
		c.leader.CompareAndSwap(l, &leader{e, id})
	case l.id != id:
		c.leader.CompareAndSwap(l, nil)
	}
}

// failedAt records that a request to e failed, and how long that took. A node that refuses
// writes names the leader.
func (c *Client) failedAt(e *endpoint, err error, took time.Duration) {
	var answered Error
	if errors.Is(err, ErrTooManyRequests) {
		return // it is not the node's fault
	}
	if refused := (*Error)(nil); errors.As(err, &refused) {
		answered = *refused
	} else {
		e.responsive.Store(false)
	}
	if to := answered.Leader; to != nil && answered.Status < 500 && to.HTTPAddr != "" {
		// An HTTPS endpoint may be a proxy in front of nodes without TLS.
		scheme, _, _ := strings.Cut(e.url, "://")
		at := newEndpoint(scheme + "://" + to.HTTPAddr)
		if (scheme == "http" || answered.overHTTPS) && c.checkCleartext(at) == nil {
			c.redirectWrites(e, &leader{at, to.ID})
			return
		}
	}
	if timedOut(err) {
		e.skipUntil.Store(c.clock() + int64(failureCooldown)) // until its probe, even if it answers a ping
		c.markSilent(e, failureCooldown)
	} else {
		rest := max(failureCooldown, answered.RetryAfter, cooldownFactor*took)
		e.skipUntil.Store(c.clock() + int64(min(rest, maxCooldown)))
	}
	c.redirectWrites(e, nil)
}

// redirectWrites sends future writes to another node instead of e. If to is nil, the next
// write looks for the leader.
func (c *Client) redirectWrites(e *endpoint, to *leader) {
	if l := c.leader.Load(); l == nil || l.at == e {
		c.leader.CompareAndSwap(l, to)
	}
}

// A machine that is powered off does not refuse connections; callers just wait. So a node that
// did not respond is skipped until it answers a background probe.

const (
	// probeTimeout is how long a node has to answer a probe.
	probeTimeout = 2 * time.Second
	// maxIdleProbes is how often a node is probed while the client is idle. The next call
	// restarts the probes.
	maxIdleProbes = 10
)

// timedOut reports whether a call failed for lack of a timely response. It assumes that the
// caller did not cancel the call.
func timedOut(err error) bool {
	var network net.Error
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || errors.As(err, &network) && network.Timeout()
}

// markSilent skips e until it responds, and starts probing it after a delay.
func (c *Client) markSilent(e *endpoint, after time.Duration) {
	e.silent.Store(true)
	if c.hasOther(e) && e.probing.CompareAndSwap(false, true) {
		time.AfterFunc(after, func() { c.awaitAnswer(c.probes.Load(), e, 0, c.turn.Load()) })
	}
}

// hasOther reports whether calls can use another node while e is silent. If not, the calls
// themselves probe e.
func (c *Client) hasOther(e *endpoint) bool {
	return slices.ContainsFunc(c.endpoints, func(other *endpoint) bool { return other != e && !other.silent.Load() })
}

// scope is the lifetime of a group of requests.
type scope struct {
	ctx    context.Context
	cancel context.CancelFunc
}

func newScope() *scope {
	a := &scope{}
	a.ctx, a.cancel = context.WithCancel(context.Background())
	return a
}

func (c *Client) awaitAnswer(a *scope, e *endpoint, unused int, turn uint64) {
	if c.probe(a.ctx, e); e.silent.Load() {
		c.redirectWrites(e, nil)
	}
	now := c.turn.Load()
	if unused++; now != turn {
		unused = 0
	}
	if !e.silent.Load() || !c.hasOther(e) || unused == maxIdleProbes || a.ctx.Err() != nil {
		e.probing.Store(false)
		return
	}
	time.AfterFunc(failureCooldown, func() { c.awaitAnswer(a, e, unused, now) })
}

// probe sends e a request. Any response counts, and open records it. A node that responds but is
// not ready, as on the minority side of a partition, would let the next call time out too.
func (c *Client) probe(ctx context.Context, e *endpoint) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	resp, err := c.open(ctx, e, &call{method: http.MethodHead, path: "/readyz"})
	if err == nil {
		_ = resp.Body.Close() // it is empty
	} else if refused := (*Error)(nil); errors.As(err, &refused) && refused.Status == http.StatusServiceUnavailable {
		e.skipUntil.Store(c.clock() + int64(maxCooldown))
	}
}

// answered records that e has responded.
func (e *endpoint) answered() {
	e.answers.Add(1)
	if !e.responsive.Load() {
		e.responsive.Store(true)
	}
	if e.silent.Load() {
		e.silent.Store(false)
	}
}
