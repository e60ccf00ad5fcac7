// Package resolve dials host names, and remembers their addresses, so that nodes can reach each other
// while DNS is down or slow.
package resolve

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// patience is how long a dial waits for a lookup if it has remembered addresses. A working name
	// server answers sooner, and an election does not notice the delay.
	patience = 50 * time.Millisecond

	// stagger is how long an attempt to connect may take before the next address is tried beside it, as
	// in RFC 8305. The name is then looked up again, because it may just be moving.
	stagger = 250 * time.Millisecond

	// lookupLimit lets the resolver wait for several name servers that do not answer.
	lookupLimit = time.Minute

	// maxNames bounds the memory. A node dials only a few names.
	maxNames = 1024
)

// A Dialer makes TCP connections. Each dial looks its name up, and so follows a new address at once. If the
// lookup fails or is slow, the dial uses the last addresses that were found. They may belong to another
// machine by then, so the caller must check whom it has reached.
//
// A lookup outlasts the dial that began it, so even one that takes longer than any dial serves the next.
//
// The zero value is ready to use. It is safe for concurrent use.
type Dialer struct {
	// Net connects to IP addresses, and its Resolver looks names up.
	Net net.Dialer

	// Logger is told when a name stops resolving. It may be nil.
	Logger *slog.Logger

	// Tests replace these.
	lookUp  func(ctx context.Context, network, host string) ([]netip.Addr, error)
	connect func(ctx context.Context, network, address string) (net.Conn, error)

	mu      sync.Mutex
	names   map[string]*name
	closed  bool
	lookups sync.WaitGroup
}

// name is what is known about a host name. It is guarded by Dialer.mu.
type name struct {
	addrs   []netip.Addr // from the last lookup that succeeded; never modified
	failing bool         // a later one has failed
	last    *lookup
}

type lookup struct {
	began  time.Time
	cancel context.CancelFunc
	done   chan struct{}
	err    error // set before done is closed
}

func (l *lookup) ended() bool {
	select {
	case <-l.done:
		return true
	default:
		return false
	}
}

// DialContext is like [net.Dialer.DialContext].
func (d *Dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if _, notIP := netip.ParseAddr(host); err != nil || notIP == nil || host == "" {
		return d.dial(ctx, network, address)
	}
	n, l := d.refresh(host)
	if n == nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: net.ErrClosed}
	}
	var impatient <-chan time.Time
	if len(d.addrsOf(n)) > 0 {
		impatient = time.After(patience - time.Since(l.began))
	}
	select {
	case <-l.done:
		err = l.err
	case <-impatient:
	case <-ctx.Done():
		err = &net.DNSError{Err: "no answer in time", Name: host, UnwrapErr: ctx.Err(), IsTimeout: true}
	}
	if len(d.addrsOf(n)) == 0 {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	return d.dialAny(ctx, network, host, port, n)
}

// dialAny returns the first connection to any address of n. It fails once all of them have failed.
func (d *Dialer) dialAny(ctx context.Context, network, host, port string, n *name) (net.Conn, error) {
	type attempt struct {
		addr netip.Addr
		conn net.Conn
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	ended, running := make(chan attempt), 0
	defer func() {
		for cancel(); running > 0; running-- {
			if a := <-ended; a.err == nil {
				a.conn.Close()
			}
		}
	}()
	tried := map[netip.Addr]error{} // nil while the attempt is running
	for {
		addrs := d.addrsOf(n)
		if !slices.ContainsFunc(addrs, func(a netip.Addr) bool { return tried[a] == nil }) {
			return nil, tried[addrs[0]]
		}
		for _, addr := range addrs {
			if _, began := tried[addr]; !began {
				tried[addr] = nil
				running++
				go func() {
					conn, err := d.dial(ctx, network, net.JoinHostPort(addr.Unmap().String(), port))
					ended <- attempt{addr, conn, err}
				}()
				break
			}
		}
		select {
		case a := <-ended:
			if running--; a.err == nil {
				return a.conn, nil
			}
			tried[a.addr] = a.err
		case <-time.After(stagger):
			d.refresh(host)
		}
	}
}

func (d *Dialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if d.connect != nil {
		return d.connect(ctx, network, address)
	}
	return d.Net.DialContext(ctx, network, address)
}

func (d *Dialer) addrsOf(n *name) []netip.Addr {
	d.mu.Lock()
	defer d.mu.Unlock()
	return n.addrs
}

// refresh begins a lookup of host, unless one is running. It returns nil if d is closed.
func (d *Dialer) refresh(host string) (*name, *lookup) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, nil
	}
	n := d.names[host]
	if n == nil {
		n = d.add(host)
	}
	if n.last == nil || n.last.ended() {
		ctx, cancel := context.WithTimeout(context.Background(), lookupLimit)
		l := &lookup{began: time.Now(), cancel: cancel, done: make(chan struct{})}
		n.last = l
		d.lookups.Go(func() { d.resolve(ctx, host, n, l) })
	}
	return n, n.last
}

// add makes room by forgetting the name that was dialed longest ago. The caller holds mu.
func (d *Dialer) add(host string) *name {
	if d.names == nil {
		d.names = map[string]*name{}
	}
	if len(d.names) >= maxNames {
		oldest := ""
		for host, n := range d.names {
			if oldest == "" || n.last.began.Before(d.names[oldest].last.began) {
				oldest = host
			}
		}
		d.names[oldest].last.cancel()
		delete(d.names, oldest)
	}
	d.names[host] = new(name)
	return d.names[host]
}

// resolve keeps the old addresses even if the name is said not to exist. Kubernetes says that of a pod that
// is not ready, and a node without a leader is not ready.
func (d *Dialer) resolve(ctx context.Context, host string, n *name, l *lookup) {
	defer l.cancel()
	lookUp := d.lookUp
	if lookUp == nil {
		lookUp = cmp.Or(d.Net.Resolver, net.DefaultResolver).LookupNetIP
	}
	addrs, err := lookUp(ctx, "ip", host)
	if err == nil && len(addrs) == 0 {
		err = &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	d.mu.Lock()
	if err == nil {
		n.addrs = addrs
	}
	known, began := n.addrs, err != nil && !n.failing && !d.closed
	n.failing, l.err = err != nil, err
	close(l.done)
	d.mu.Unlock()
	if began && len(known) > 0 && d.Logger != nil {
		d.Logger.Warn("cannot resolve a host name, using its last known address", "host", host, "address", known[0].Unmap().String(), "error", err)
	}
}

// Close ends the lookups, and makes later dials of names fail. It leaves connections open.
func (d *Dialer) Close() {
	d.mu.Lock()
	d.closed = true
	for _, n := range d.names {
		n.last.cancel()
	}
	d.mu.Unlock()
	d.lookups.Wait()
}
