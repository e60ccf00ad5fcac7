package client

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// A node that freezes or loses power keeps its connections open, and the cluster replaces such a leader
// long before a call times out. So the client pings a node for which calls or watches wait in silence.
// If the ping gets no answer either, and another node leads, the client abandons the node: its watches
// and repeatable calls continue elsewhere. A slow leader is never abandoned, because no other node could
// serve its writes.

const (
	// callSilence is how long a node with calls in flight may be silent before it is pinged, and how
	// long it then has to answer. Both are extended by its distance.
	callSilence = 75 * time.Millisecond
	// watchSilence is longer, because watches are often idle, and many clients may have one.
	watchSilence = 2 * time.Second
	// leaderPoll is the least time between two requests that ask a node who leads.
	leaderPoll = 25 * time.Millisecond
	// maxSearch is how long the client waits for one ping. It asks who leads ever more rarely meanwhile.
	maxSearch = 30 * time.Second
)

var errAbandoned = errors.New("it has stopped responding, and another node leads")

// waiters counts the calls or the watches that wait for an endpoint. They share one timer.
type waiters struct {
	count     atomic.Int32
	monitored atomic.Bool // a check is scheduled or running
}

// join adds a waiter, and checks e whenever it has been silent for the given time, until all have left.
func (c *Client) join(e *endpoint, w *waiters, silence time.Duration) {
	w.count.Add(1)
	if len(c.endpoints) > 1 {
		c.monitor(e, w, silence)
	}
}

func (w *waiters) leave() { w.count.Add(-1) }

func (c *Client) monitor(e *endpoint, w *waiters, silence time.Duration) {
	if w.monitored.Load() || w.count.Load() == 0 || !w.monitored.CompareAndSwap(false, true) {
		return
	}
	answers := e.answers.Load()
	stuck := func() bool { return w.count.Load() > 0 && e.answers.Load() == answers }
	time.AfterFunc(silence+e.distance(), func() {
		if stuck() {
			if l := c.findReplacement(e, stuck); l != nil {
				c.abandon(e, l)
			}
		}
		w.monitored.Store(false)
		c.monitor(e, w, silence)
	})
}

// distance returns what to allow for a new connection to e and one request, if that is known.
func (e *endpoint) distance() time.Duration {
	return min(2*time.Duration(e.fastest.Load()), time.Second)
}

// noteLatency records how long a successful call took.
func (e *endpoint) noteLatency(took time.Duration) {
	if fastest := e.fastest.Load(); fastest == 0 || int64(took) < fastest {
		e.fastest.CompareAndSwap(fastest, max(int64(took), 1))
	}
}

// findReplacement pings e. For as long as that takes and stuck is true, it looks for another endpoint
// that serves writes without e. It returns nil if it finds none.
func (c *Client) findReplacement(e *endpoint, stuck func() bool) *leader {
	ctx, cancel := context.WithTimeout(c.probes.Load().ctx, maxSearch)
	defer cancel()
	go func() {
		if resp, err := c.open(ctx, e, &call{method: http.MethodHead, path: "/healthz"}); err == nil {
			_ = resp.Body.Close() // it is empty
		}
		if !stuck() {
			cancel()
		}
	}()
	pinged := time.Now()
	sleep(ctx, callSilence+e.distance())
	var found atomic.Pointer[leader]
	var asking sync.WaitGroup
	for _, other := range c.endpoints {
		asking.Go(func() {
			for other.url != e.url && ctx.Err() == nil && stuck() {
				asked := time.Now()
				l := c.leaderWithout(ctx, other, e)
				// If the other node was slow too, the cause may be this client or its link.
				if l != nil && time.Since(pinged) > 4*time.Since(asked) && stuck() {
					found.Store(l)
					cancel()
				}
				sleep(ctx, max(leaderPoll, time.Since(pinged)/8))
			}
		})
	}
	asking.Wait()
	return found.Load()
}

// leaderWithout asks an endpoint who leads. It returns nil unless that is certainly not the silent node.
func (c *Client) leaderWithout(ctx context.Context, ask, silent *endpoint) *leader {
	s, err := c.status(ctx, ask, findTimeout)
	switch {
	case err != nil || c.state.Load().isOther(s.ClusterID):
	case s.Node.State == "leader":
		return &leader{ask, s.Node.ID}
	case s.Leader != nil && silent.nodeID() != "" && silent.nodeID() != s.Leader.ID:
		return &leader{at: ask}
	}
	return nil
}

// abandon ends the watches and repeatable calls at e, and skips it until it responds.
func (c *Client) abandon(e *endpoint, to *leader) {
	c.markSilent(e, failureCooldown)
	c.redirectWrites(e, to)
	e.inUse.Swap(newScope()).cancel()
	if s := e.stream.Load(); s != nil {
		s.Close() // at once for new calls
		s.Abort()
	}
}
