package tcp

// This file keeps dialed connections between requests. A new one takes three round trips with TLS,
// and a leader whose heartbeats wait that long for distant followers steps down. So does one whose
// heartbeats wait behind a commit broadcast, because Raft does not see that response. Heartbeats
// therefore keep a connection for themselves.

import (
	"slices"
	"sync"
)

// A pool holds the unused connections to a peer. It is guarded by network.mu.
type pool struct {
	idle     []link
	reserved chan link // holds the connection for heartbeats
	waiting  int       // heartbeats that have no connection yet
}

// pool returns the pool for a peer. The caller holds n.mu.
func (n *network) pool(to peer) *pool {
	if n.pools[to] == nil {
		n.pools[to] = &pool{reserved: make(chan link, 1)}
	}
	return n.pools[to]
}

// pop removes a connection. An urgent request prefers the one for heartbeats.
func (p *pool) pop(urgent bool) (l link, ok bool) {
	if urgent {
		select {
		case l = <-p.reserved:
			return l, true
		default:
		}
	}
	if len(p.idle) == 0 {
		return link{}, false
	}
	last := len(p.idle) - 1
	l, p.idle[last] = p.idle[last], link{}
	p.idle = p.idle[:last]
	return l, true
}

// reuse returns an unused connection that is not retired.
func (n *network) reuse(to peer, urgent bool) (link, bool) {
	for {
		n.mu.Lock()
		l, ok := n.pool(to).pop(urgent)
		n.mu.Unlock()
		if !ok || !l.retired.Load() {
			return l, ok
		}
		_ = l.Close()
	}
}

// acquire returns an unused connection to a peer, or a new one.
func (n *network) acquire(to peer, urgent bool) (link, error) {
	if l, ok := n.reuse(to, urgent); ok {
		return l, nil
	}
	return n.dial(to)
}

// acquireForHeartbeat is like acquire, but also takes a connection that is released while it dials.
func (n *network) acquireForHeartbeat(to peer) (link, error) {
	n.mu.Lock()
	p := n.pool(to)
	p.waiting++
	n.mu.Unlock()
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		p.waiting--
	}()
	if l, ok := n.reuse(to, true); ok {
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
			n.release(to, l, false)
		}
	}()
	for {
		select {
		case l := <-dialed:
			return l, nil
		case err := <-failed:
			return link{}, err
		case l := <-p.reserved:
			if !l.retired.Load() {
				return l, nil
			}
			_ = l.Close()
		}
	}
}

// release keeps l for the next request, or closes it. If l has carried a heartbeat, or one is
// waiting, it is reserved for heartbeats.
func (n *network) release(to peer, l link, heartbeat bool) {
	n.mu.Lock()
	p := n.pool(to)
	switch {
	case !n.closed && (heartbeat || p.waiting > 0) && len(p.reserved) == 0:
		p.reserved <- l
	case !n.closed && len(p.idle) < n.layer.settings.pool:
		p.idle = append(p.idle, l)
	default:
		defer l.Close() //nolint:errcheck // it is unused
	}
	n.mu.Unlock()
}

// dialForLeading adds a connection besides the one on which a candidate asks for a vote. If it wins,
// its heartbeats keep one, and its first entries need the other.
func (n *network) dialForLeading(to peer) {
	if l, err := n.dial(to); err == nil {
		n.release(to, l, false)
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
			p := n.pool(to)
			p.idle = slices.Insert(p.idle, 0, l) // so that reuse finds the retired ones first
		})
	}
	dials.Wait()
}
