package tcp

// This file keeps dialed connections between requests. A new one takes three round trips with TLS,
// and a leader whose heartbeats wait that long for distant followers steps down.

import (
	"slices"
	"sync"
	"time"
)

// acquire returns an idle connection to a peer, or a new one.
func (n *network) acquire(to peer) (link, error) {
	if l, ok := n.reuse(to); ok {
		return l, nil
	}
	return n.dial(to)
}

// reuseInterval is how often acquireSoonest looks for an idle connection. Nearby peers connect sooner.
const reuseInterval = 20 * time.Millisecond

// acquireSoonest is like acquire, but also takes a connection that becomes idle while it dials. A new
// leader has only the one on which it asked for a vote, and sends its first entry on that.
func (n *network) acquireSoonest(to peer) (link, error) {
	if l, ok := n.reuse(to); ok {
		return l, nil
	}
	dialed, failed, done := make(chan link), make(chan error, 1), make(chan struct{})
	defer close(done)
	go func() {
		l, err := n.dial(to)
		if err != nil {
			failed <- err
			return
		}
		select {
		case dialed <- l:
		case <-done:
			n.release(to, l)
		}
	}()
	for {
		select {
		case l := <-dialed:
			return l, nil
		case err := <-failed:
			return link{}, err
		case <-time.After(reuseInterval):
			if l, ok := n.reuse(to); ok {
				return l, nil
			}
		}
	}
}

// reuse returns an idle connection that is not retired.
func (n *network) reuse(to peer) (link, bool) {
	for {
		l, ok := n.popIdle(to)
		if !ok || !l.retired.Load() {
			return l, ok
		}
		_ = l.Close()
	}
}

func (n *network) popIdle(to peer) (l link, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	idle := n.idle[to]
	if len(idle) == 0 {
		return link{}, false
	}
	last := len(idle) - 1
	l, idle[last] = idle[last], link{}
	n.idle[to] = idle[:last]
	return l, true
}

// release keeps l for the next request, or closes it.
func (n *network) release(to peer, l link) {
	n.mu.Lock()
	keep := !n.closed && len(n.idle[to]) < n.layer.settings.pool
	if keep {
		n.idle[to] = append(n.idle[to], l)
	}
	n.mu.Unlock()
	if !keep {
		_ = l.Close()
	}
}

// dialSpares adds an idle connection for each element of peers, to replace those about to be retired.
func (n *network) dialSpares(peers []peer) {
	var dials sync.WaitGroup
	for _, to := range peers {
		dials.Go(func() {
			l, err := n.dial(to)
			if err != nil {
				return // the next request dials again
			}
			n.mu.Lock()
			defer n.mu.Unlock()
			if n.closed {
				_ = l.Close()
				return
			}
			n.idle[to] = slices.Insert(n.idle[to], 0, l) // so that reuse finds the retired ones first
		})
	}
	dials.Wait()
}
