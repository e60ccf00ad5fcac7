//go:build linux

package process

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

// Link describes the faults in one direction between two nodes. The zero value is a
// healthy link.
type Link struct {
	// Cut holds back all data. The data arrives when the link is restored, like a TCP
	// retransmission. Connections stay open unless a node closes them.
	Cut bool
	// Delay is added to every packet.
	Delay time.Duration
	// Loss is the fraction of packets that must be retransmitted.
	Loss float64
	// BytesPerSecond limits all connections of the link together, unless it is 0.
	BytesPerSecond int
}

// resend is TCP's minimum retransmission timeout.
const resend = 200 * time.Millisecond

// Network proxies the connections between nodes. Each node listens on its own address and
// advertises the address of a proxy.
type Network struct {
	report func(error)

	mu      sync.Mutex
	members []*member
	links   map[[2]string]Link
	changed chan struct{}           // closed when links has changed
	busy    map[[2]string]time.Time // until when each limited link is transmitting
	open    map[*proxyConn]struct{}

	ended     context.Context
	end       context.CancelFunc
	running   sync.WaitGroup
	listeners []net.Listener
}

// proxyConn is one connection between two nodes.
type proxyConn struct {
	from, to string
	ends     [2]*net.TCPConn
}

// NewNetwork returns a network without nodes. It calls report if it cannot find out where a connection
// comes from.
func NewNetwork(report func(error)) *Network {
	n := &Network{report: report, changed: make(chan struct{}), open: make(map[*proxyConn]struct{})}
	n.ended, n.end = context.WithCancel(context.Background())
	return n
}

// Add opens proxies at the advertised addresses of a node that has not started yet.
func (n *Network) Add(node *fleet.Node) error {
	n.mu.Lock()
	n.members = append(n.members, &member{Node: node})
	n.mu.Unlock()
	return errors.Join(n.proxy(node.AdvertisedHTTP, node.ID, node.HTTP), n.proxy(node.AdvertisedRaft, node.ID, node.Raft))
}

// proxy opens a proxy at the address at, for the node that listens on target.
func (n *Network) proxy(at, node, target string) error {
	l, err := net.Listen("tcp", at)
	if err != nil {
		return err
	}
	n.listeners = append(n.listeners, l)
	n.running.Go(func() {
		for {
			c, err := l.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err == nil {
				n.running.Go(func() { n.connect(c.(*net.TCPConn), node, target) })
			}
		}
	})
	return nil
}

// Set applies the given faults, keyed by sender and receiver. All other links become
// healthy.
func (n *Network) Set(links map[[2]string]Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links, n.busy = links, make(map[[2]string]time.Time)
	close(n.changed)
	n.changed = make(chan struct{})
}

// Reset breaks all connections between two nodes.
func (n *Network) Reset(a, b string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.open {
		if c.from == a && c.to == b || c.from == b && c.to == a {
			c.abort()
		}
	}
}

// Close ends all connections.
func (n *Network) Close() {
	n.end()
	for _, l := range n.listeners {
		l.Close()
	}
	n.mu.Lock()
	for c := range n.open {
		c.abort()
	}
	n.mu.Unlock()
	n.running.Wait()
}

func (c *proxyConn) abort() {
	for _, end := range c.ends {
		_ = end.SetLinger(0) // the other end sees a reset, not an end
		_ = end.Close()      // the connection is abandoned
	}
}

func (n *Network) connect(near *net.TCPConn, to, target string) {
	defer near.Close() //nolint:errcheck // nothing is lost
	from := n.ownerOf(near)
	if n.pass(from, to, time.Now()) != nil {
		return
	}
	c, err := (&net.Dialer{}).DialContext(n.ended, "tcp", target)
	if err != nil {
		_ = near.SetLinger(0) // as if the connection were refused
		return
	}
	far := c.(*net.TCPConn)
	defer far.Close() //nolint:errcheck // nothing is lost
	it := &proxyConn{from: from, to: to, ends: [2]*net.TCPConn{near, far}}
	n.mu.Lock()
	n.open[it] = struct{}{}
	n.mu.Unlock()
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.open, it)
	}()
	if n.ended.Err() != nil {
		return
	}
	var back sync.WaitGroup
	back.Go(func() { n.carry(near, far, to, from) })
	n.carry(far, near, from, to)
	back.Wait()
}

type packet struct {
	data []byte
	sent time.Time
}

// carry copies data from src to dst, applying the faults of the link.
func (n *Network) carry(dst, src *net.TCPConn, from, to string) {
	const window = 64 // packets in flight
	inFlight := make(chan packet, window)
	n.running.Go(func() {
		defer close(inFlight)
		for {
			data := make([]byte, 16<<10)
			size, err := src.Read(data)
			if size > 0 {
				inFlight <- packet{data[:size], time.Now()}
			}
			if err != nil {
				return
			}
		}
	})
	for p := range inFlight {
		n.transmit(from, to, len(p.data))
		err := n.pass(from, to, p.sent)
		if err == nil {
			_, err = dst.Write(p.data)
		}
		if err != nil {
			_ = src.Close()      // the connection is abandoned
			for range inFlight { // unblock the reader
			}
		}
	}
	if n.pass(from, to, time.Now()) == nil {
		_ = dst.CloseWrite() // it may be closed
	}
}

// transmit blocks until a link with a limit has carried size more bytes, or has changed.
func (n *Network) transmit(from, to string, size int) {
	link := [2]string{from, to}
	n.mu.Lock()
	rate, changed := n.links[link].BytesPerSecond, n.changed
	if rate == 0 {
		n.mu.Unlock()
		return
	}
	takes := max(0, time.Until(n.busy[link])) + time.Duration(size)*time.Second/time.Duration(rate)
	n.busy[link] = time.Now().Add(takes)
	n.mu.Unlock()
	select {
	case <-time.After(takes):
	case <-changed:
	case <-n.ended.Done():
	}
}

// pass blocks until data sent at the given time would arrive.
func (n *Network) pass(from, to string, sent time.Time) error {
	lost := rand.Float64()
	for {
		n.mu.Lock()
		link, changed := n.links[[2]string{from, to}], n.changed
		n.mu.Unlock()
		due := time.Until(sent.Add(link.Delay))
		if lost < link.Loss {
			due += resend
		}
		if !link.Cut && due <= 0 {
			return n.ended.Err()
		}
		var arrival <-chan time.Time
		if !link.Cut {
			arrival = time.After(due)
		}
		select {
		case <-arrival:
			return nil
		case <-changed:
		case <-n.ended.Done():
			return n.ended.Err()
		}
	}
}
