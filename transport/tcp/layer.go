package tcp

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/peering"
	"github.com/forkbikash/keyval/transport/internal/throttle"
	"github.com/forkbikash/keyval/transport/resolve"
)

const (
	// handshakeTimeout bounds connection setup, including TLS and the handshake, at both
	// ends. A reachable peer needs only a few round trips.
	handshakeTimeout = 5 * time.Second

	// maxWaiting bounds the connections that have not completed the handshake. Beyond it
	// the oldest is closed: a legitimate peer finishes in milliseconds, so the oldest is
	// the one that is stalling.
	maxWaiting = 64
)

// keepAlive detects a dead machine within half a minute. An accepted connection
// waits for its next request without a deadline.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 3}

// A dialFunc connects to a peer.
type dialFunc func(ctx context.Context, address string) (net.Conn, error)

// cancelable makes dial return when its context is done. The Dial of a [raft.StreamLayer] has no
// context, and would delay Close.
func cancelable(dial dialFunc) dialFunc {
	type result struct {
		conn net.Conn
		err  error
	}
	return func(ctx context.Context, address string) (net.Conn, error) {
		dialed := make(chan result)
		go func() {
			conn, err := dial(ctx, address)
			select {
			case dialed <- result{conn, err}:
			case <-ctx.Done():
				if err == nil {
					conn.Close()
				}
			}
		}()
		select {
		case r := <-dialed:
			return r.conn, r.err
		case <-ctx.Done():
			return nil, fmt.Errorf("dial %s: %w", address, ctx.Err())
		}
	}
}

// layer accepts and dials connections, and hands out only those whose peer has passed the
// handshake.
type layer struct {
	listener net.Listener
	self     peering.Node
	http     string // this node's HTTP address
	contact  string // see [peering.Contact]
	settings settings
	limit    time.Duration // handshake timeout
	dialer   dialFunc
	names    resolve.Dialer // the default dialer; Go sets TCP_NODELAY, as it does on accepted connections
	warnings *throttle.Warnings
	present  peering.Presence
	dials    sync.Map // the peer of each dial in progress, by its *context.CancelFunc

	checker rafttransport.PeerChecker   // rechecks open connections; may be nil
	claims  rafttransport.ClaimObserver // may be nil
	tunnels rafttransport.TunnelServer  // may be nil

	serve func(*conn)     // handles an accepted connection, and closes it
	ctx   context.Context // done once close has begun
	stop  context.CancelFunc
	loops sync.WaitGroup // the handshakes

	acceptEnded chan struct{} // closed when the accept loop has returned

	mu      sync.Mutex
	closed  bool
	conns   map[*conn]struct{}
	waiting []*conn       // inbound, not introduced yet, oldest first
	inbound int           // in conns, introduced or not
	idle    chan struct{} // closed once the layer is closed and no inbound connection is left
	// Applies to new connections.
	encryption rafttransport.Encryption
}

func newLayer(c rafttransport.Config, addr string, s settings, encryption rafttransport.Encryption, log *slog.Logger) *layer {
	l := &layer{
		self:     peering.Node{Cluster: c.ClusterID, ID: c.ID},
		http:     c.HTTPAddr,
		contact:  peering.Contact(addr, c.HTTPAddr),
		settings: s,
		limit:    min(s.timeout, handshakeTimeout),
		names:    resolve.Dialer{Net: net.Dialer{KeepAliveConfig: keepAlive}, Logger: log},
		warnings: throttle.New(log),
		conns:    map[*conn]struct{}{},
		idle:     make(chan struct{}),

		checker:     c.Peers,
		claims:      c.Claims,
		tunnels:     c.Tunnels,
		encryption:  encryption,
		acceptEnded: make(chan struct{}),
	}
	return l
}

func (l *layer) dialTCP(ctx context.Context, address string) (net.Conn, error) {
	return l.names.DialContext(ctx, "tcp", address)
}

// start begins to accept connections.
func (l *layer) start(listener net.Listener, dial dialFunc, serve func(*conn)) {
	l.listener, l.dialer, l.serve = listener, dial, serve
	l.ctx, l.stop = context.WithCancel(context.Background())
	go l.acceptLoop()
}

// acceptLoop accepts connections. Handshakes run on their own goroutines, so it never
// waits for a peer.
func (l *layer) acceptLoop() {
	defer close(l.acceptEnded)
	const shortest, longest = 5 * time.Millisecond, time.Second
	delay := shortest
	for {
		raw, err := l.listener.Accept()
		if err == nil {
			delay = shortest
			c, err := l.track(raw, true)
			if err != nil {
				return
			}
			l.loops.Go(func() { l.admit(c) })
			continue
		}
		if l.ctx.Err() != nil {
			return
		}
		// Most likely out of file descriptors, which is temporary.
		l.warnings.Warn("accept: "+err.Error(), "cannot accept connections", "err", err)
		select {
		case <-l.ctx.Done():
			return
		case <-time.After(delay):
			delay = min(2*delay, longest)
		}
	}
}

// admit serves c once its peer has introduced itself, or closes it.
func (l *layer) admit(c *conn) {
	peer, err := l.answer(c)
	if !l.settle(c) && l.ctx.Err() == nil {
		err = untrustedf("was evicted: %d newer connections were waiting to introduce themselves", maxWaiting)
	}
	if err == nil {
		c.ended = l.present.Add(peer.ID)
		go l.serve(c) // drain waits for it
		return
	}
	if errors.Is(err, errTunnel) {
		l.serveTunnel(c, peer, errors.Is(err, errCheckedTunnel))
		return
	}
	_ = c.Close()
	if l.ctx.Err() == nil && !errors.Is(err, errLocated) {
		l.warnings.Refused(c.RemoteAddr(), peer.ID, err)
	}
	if refused := (*untrustedError)(nil); l.claims != nil && errors.As(err, &refused) && refused.claims {
		peering.ReportClaim(l.claims, peer, refused.want, refused.contact)
	}
}

// answer is the accepting side of TLS and handshake, under one deadline.
func (l *layer) answer(c *conn) (peering.Node, error) {
	if err := c.raw.SetDeadline(time.Now().Add(l.limit)); err != nil {
		return peering.Node{}, err
	}
	if err := l.acceptTLS(c); err != nil {
		return peering.Node{}, err
	}
	peer, err := receive(c, l.self, l.http, l.tunnels != nil)
	if err != nil {
		return peer, err
	}
	c.recheck.Start(l.checker, certificate(c), func(err error) {
		l.warnings.Refused(c.raw.RemoteAddr(), peer.ID, err)
		c.raw.Close()
	})
	if err := l.introduced(c); err != nil {
		return peer, err
	}
	return peer, c.raw.SetDeadline(time.Time{})
}

// track registers raw with the layer, or closes it if the layer is closed.
func (l *layer) track(raw net.Conn, inbound bool) (*conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		raw.Close()
		return nil, raft.ErrTransportShutdown
	}
	c := &conn{Conn: raw, raw: raw, owner: l, inbound: inbound}
	l.conns[c] = struct{}{}
	if inbound {
		l.inbound++
		l.waiting = append(l.waiting, c)
		if len(l.waiting) > maxWaiting {
			l.waiting[0].raw.Close()
			l.waiting = slices.Delete(l.waiting, 0, 1)
		}
	}
	return c, nil
}

// settle removes c from the waiting list. It returns false if c had been evicted.
func (l *layer) settle(c *conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(l.waiting, c)
	if i < 0 {
		return false
	}
	l.waiting = slices.Delete(l.waiting, i, i+1)
	return true
}

// abandon ends the dials and connections to an address that a peer has left, so that no request waits there.
func (l *layer) abandon(to peer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.conns {
		if c.introduced && c.to == to {
			c.drop(errMoved)
		}
	}
	for cancel, target := range l.dials.Range {
		if target == to {
			(*cancel.(*context.CancelFunc))()
		}
	}
}

func (l *layer) forget(c *conn) {
	if c.ended != nil {
		c.ended()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, c)
	if c.inbound {
		l.inbound--
		l.signalIdle()
	}
}

// signalIdle is called with mu held, whenever closed or inbound changes. No
// connection is added after closed, so inbound reaches zero once.
func (l *layer) signalIdle() {
	if l.closed && l.inbound == 0 {
		close(l.idle)
	}
}

// close stops listening, closes every connection and waits for the handshakes. It does
// not wait for the handlers of accepted connections: drain does. It is called once.
func (l *layer) close() error {
	l.mu.Lock()
	l.closed = true
	l.stop()
	for c := range l.conns {
		c.raw.Close()
	}
	l.signalIdle()
	l.mu.Unlock()
	err := l.listener.Close()
	if errors.Is(err, net.ErrClosed) { // the program has closed a shared port first
		err = nil
	}
	select {
	case <-l.acceptEnded:
	case <-time.After(closeLimit):
		err = errors.Join(err, fmt.Errorf("the listener's Accept has not returned %v after its Close: make Close end it", closeLimit))
	}
	l.loops.Wait()
	l.names.Close()
	return err
}

// drain waits until the handlers have closed all accepted connections.
func (l *layer) drain(limit time.Duration) error {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-l.idle:
		return nil
	case <-timer.C:
		l.mu.Lock()
		defer l.mu.Unlock()
		return fmt.Errorf("%d peer requests are still being handled after %v", l.inbound, limit)
	}
}

// conn is a connection that its layer tracks until it is closed, so that closing the
// layer closes it too.
type conn struct {
	net.Conn // raw at first, then wrapped in TLS, checksums and limits

	// raw is what the layer closes, because closing a TLS connection can block on its
	// close alert.
	raw     net.Conn
	owner   *layer
	inbound bool
	to      peer   // of a dialed connection
	ended   func() // of a connection that is served
	forget  sync.Once
	recheck peering.Recheck

	// retired means that no new request may start on this dialed connection.
	retired atomic.Bool
	unused  atomic.Bool           // it is on standby
	dropped atomic.Pointer[error] // why this node has given it up
	reads   atomic.Uint64         // that have returned

	encrypted  bool
	introduced bool // guarded by the layer's mu; once set, the fields above are fixed
}

// Read implements io.Reader.
func (c *conn) Read(p []byte) (int, error) {
	defer c.reads.Add(1)
	return c.Conn.Read(p)
}

// Close may be called more than once. For an inbound connection it is the last thing that
// its handler does, which tells the layer that the handler has ended.
func (c *conn) Close() error {
	c.recheck.Stop()
	err := c.Conn.Close()
	c.forget.Do(func() { c.owner.forget(c) })
	return err
}

// dial connects to a peer and completes the handshake.
func (l *layer) dial(to peer) (*conn, error) {
	want, address := string(to.id), string(to.address)
	if err := peering.CheckID("node", want); err != nil {
		return nil, fmt.Errorf("%s: %w", address, err)
	}
	deadline := time.Now().Add(l.limit)
	ctx, cancel := context.WithDeadline(l.ctx, deadline)
	defer cancel()
	l.dials.Store(&cancel, to)
	defer l.dials.Delete(&cancel)
	c, err := l.connect(ctx, want, address, deadline)
	for errors.Is(err, errSwitched) {
		c, err = l.connect(ctx, want, address, deadline)
	}
	if err == nil {
		return c, nil
	}
	if l.ctx.Err() != nil {
		return nil, raft.ErrTransportShutdown
	}
	return nil, err
}

func (l *layer) connect(ctx context.Context, want, address string, deadline time.Time) (*conn, error) {
	raw, err := l.dialer(ctx, address)
	if err != nil {
		return nil, err
	}
	c, err := l.track(raw, false)
	if err != nil {
		return nil, err
	}
	c.to = peer{raft.ServerID(want), raft.ServerAddress(address)}
	if err := l.dialHandshake(c, want, address, deadline); err != nil {
		_ = c.Close()
		if refused := (*untrustedError)(nil); errors.As(err, &refused) {
			l.warnings.Warn(address+" "+err.Error(), "cannot talk to a peer", "peer", address, "reason", err.Error())
			return nil, fmt.Errorf("%s %w", address, err)
		}
		return nil, fmt.Errorf("%s: %w", address, err)
	}
	return c, nil
}

// dialHandshake is the dialing side of TLS and handshake, under one deadline.
func (l *layer) dialHandshake(c *conn, want, address string, deadline time.Time) error {
	if err := l.call(c, address, deadline); err != nil {
		return err
	}
	offered, err := introduce(c, l.self, want)
	if refused, ok := errors.AsType[*untrustedError](err); ok && refused.otherCluster {
		_, _ = c.Write((frame{kindHere, l.self, l.contact}).encode()) // the refusal is the error to report
	}
	if err != nil {
		return err
	}
	if err := checkOffers(offered); err != nil {
		return err
	}
	// The peer sends only answers here. The next request dials again, and the handshake decides.
	c.recheck.Start(l.checker, certificate(c), func(error) { c.retired.Store(true) })
	if !c.encrypted {
		c.Conn = l.withChecksums(c.Conn)
	}
	c.Conn = &outgoing{Conn: c.Conn}
	if err := l.introduced(c); err != nil {
		return err
	}
	return c.raw.SetDeadline(time.Time{})
}

// call sets up TLS on a connection to address, if TLS is enabled for dialing.
func (l *layer) call(c *conn, address string, deadline time.Time) error {
	if err := c.raw.SetDeadline(deadline); err != nil {
		return err
	}
	e := l.currentEncryption()
	if e.TLS == nil || e.DialPlain {
		return nil
	}
	return encrypt(c, tls.Client(c.raw, peering.TLSForPeer(e.TLS, address)))
}
