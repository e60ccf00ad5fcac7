package tcp

// A voter keeps unused connections to each member, which have completed the handshake. They take the place
// of new ones, so an election, and the leader that it yields, need not connect to anyone.

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/standby"
)

var _ rafttransport.Preconnector = (*network)(nil)

// standbyConns is what a new leader uses at once: for heartbeats, a pipeline, entries outside it, and a
// commit broadcast.
const standbyConns = 4

// A reserve holds the standby connections to one member.
type reserve struct {
	conns  []*watchedConn // guarded by network.mu
	refill chan struct{}  // ends the pause between two rounds of dials

	watchdog standby.Watchdog
}

// A watchedConn is being read while it is unused, to notice when it ends. That read then serves as the first
// of its user.
type watchedConn struct {
	net.Conn
	owner *conn

	returned chan struct{} // closed when first and err are set
	first    []byte
	err      error
}

func (w *watchedConn) watch() {
	defer close(w.returned)
	first := make([]byte, 1)
	n, err := w.Conn.Read(first)
	w.first, w.err = first[:n], err
}

func (w *watchedConn) Read(p []byte) (int, error) {
	<-w.returned
	if len(w.first) == 0 && w.err == nil {
		return w.Conn.Read(p)
	}
	n := copy(p, w.first)
	w.first = w.first[n:]
	return n, w.err
}

// usable applies only to an unused connection, on which a peer sends nothing.
func (w *watchedConn) usable() bool {
	select {
	case <-w.returned:
		return false
	default:
		return !w.owner.retired.Load()
	}
}

// Preconnect implements rafttransport.Preconnector.
func (n *network) Preconnect(members []raft.Server) {
	var unlisted []link
	defer func() {
		for _, l := range unlisted {
			_ = l.Close()
		}
	}()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return
	}
	for to := range n.reserves {
		if standby.Moved(members, to.id, to.address) {
			n.layer.abandon(to)
		}
	}
	n.standby.Sync(n.layer.ctx, n.layer.self.ID, members, func(ctx context.Context, id raft.ServerID, address raft.ServerAddress) {
		to, r := peer{id, address}, &reserve{refill: make(chan struct{}, 1)}
		n.reserves[to] = r
		n.readers.Go(func() { n.maintain(ctx, to, r) })
	})
	for to, p := range n.pools {
		if !standby.Lists(members, to.id, to.address) && p.waiting == 0 {
			for l, ok := p.pop(true); ok; l, ok = p.pop(true) {
				unlisted = append(unlisted, l)
			}
			delete(n.pools, to)
			n.paths.Delete(to)
		}
	}
}

// maintain keeps r full until ctx is done, and then closes its connections.
func (n *network) maintain(ctx context.Context, to peer, r *reserve) {
	for ctx.Err() == nil {
		left, reset := n.prune(r, (*watchedConn).usable)
		missing, refill := standbyConns-left, r.refill
		if reset { // skip a round: these handshakes would delay those of the heartbeats
			missing, refill = 0, nil
		}
		for range missing {
			if ctx.Err() != nil || n.addStandby(to, r) != nil {
				break
			}
		}
		select {
		case <-time.After(standby.RetryEvery):
		case <-refill:
		case <-ctx.Done():
		}
	}
	n.prune(r, func(*watchedConn) bool { return false })
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.reserves[to] == r {
		delete(n.reserves, to)
	}
}

// prune closes the connections of r that are not to be kept, and returns how many are left. It also
// reports whether one was dropped that this node had not retired.
func (n *network) prune(r *reserve, keep func(*watchedConn) bool) (left int, reset bool) {
	var dropped []*watchedConn
	n.mu.Lock()
	r.conns = slices.DeleteFunc(r.conns, func(w *watchedConn) bool {
		drop := !keep(w)
		if drop {
			dropped = append(dropped, w)
		}
		return drop
	})
	left = len(r.conns)
	n.mu.Unlock()
	for _, w := range dropped {
		reset = reset || !w.owner.retired.Load()
		_ = w.owner.Close()
	}
	return left, reset
}

func (n *network) addStandby(to peer, r *reserve) error {
	c, err := n.layer.dial(to)
	if err != nil {
		return err
	}
	c.setKeepAlive(standby.KeepAlive)
	c.unused.Store(true)
	w := &watchedConn{Conn: c.Conn, owner: c, returned: make(chan struct{})}
	c.Conn = w
	n.readers.Go(w.watch)
	n.mu.Lock()
	defer n.mu.Unlock()
	r.conns = append(r.conns, w)
	return nil
}

// reserveOf returns nil if no connections to a peer are kept.
func (n *network) reserveOf(to peer) *reserve {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.reserves[to]
}

// takeStandby returns a standby connection to a peer, or nil. It also reports whether any are kept.
func (n *network) takeStandby(to peer) (c *conn, kept bool) {
	n.mu.Lock()
	r := n.reserves[to]
	if r != nil {
		if i := slices.IndexFunc(r.conns, (*watchedConn).usable); i >= 0 {
			c = r.conns[i].owner
			r.conns = slices.Delete(r.conns, i, i+1)
		}
	}
	n.mu.Unlock()
	if c != nil {
		c.unused.Store(false)
		c.setKeepAlive(keepAlive)
	}
	return c, r != nil
}

// refill is called when a peer has accepted a connection, and so will probably accept more.
func (n *network) refill(to peer) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if r := n.reserves[to]; r != nil {
		select {
		case r.refill <- struct{}{}:
		default:
		}
	}
}

func (c *conn) setKeepAlive(config net.KeepAliveConfig) {
	if socket, ok := c.raw.(*net.TCPConn); ok {
		_ = socket.SetKeepAliveConfig(config) // requests time out in any case
	}
}
