//go:build linux

package process

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"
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
	// who returns the node at the other end of a connection, or "" for a client.
	who func(*net.TCPConn) string

	mu      sync.Mutex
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

func newNetwork(who func(*net.TCPConn) string) *Network {
	n := &Network{who: who, changed: make(chan struct{}), open: make(map[*proxyConn]struct{})}
	n.ended, n.end = context.WithCancel(context.Background())
	return n
}

// Proxy opens a proxy at the address at, for the node that listens on target.
func (n *Network) Proxy(at, node, target string) error {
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

// Door is the former name of [Network.Proxy].
//
// Deprecated: Use [Network.Proxy].
func (n *Network) Door(at, node, target string) error { return n.Proxy(at, node, target) }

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
	from := n.who(near)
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

// owns reports whether a process has the socket open. On a loopback interface all
// connections come from the same address, so only the kernel knows their owner.
func owns(pid int, socket string) bool {
	dir, err := os.Open(filepath.Join("/proc", strconv.Itoa(pid), "fd"))
	if err != nil {
		return false // it has ended
	}
	defer dir.Close()                          //nolint:errcheck // it was only read
	files, _ := dir.Readdirnames(-1)           // it may end meanwhile
	for _, f := range slices.Backward(files) { // newest first: thousands of sockets may precede it
		if to, err := os.Readlink(filepath.Join(dir.Name(), f)); err == nil && to == socket {
			return true
		}
	}
	return false
}

// otherEnd returns the /proc name of the socket at the other end of a local connection, or
// "" if it is gone. It queries the kernel for this socket only: with thousands of
// untrusted clients, reading the whole table would exceed a node's timeouts.
func otherEnd(c *net.TCPConn) (string, error) {
	const tcp, anyCookie = 6, "\xff\xff\xff\xff\xff\xff\xff\xff"
	local, remote := c.RemoteAddr().(*net.TCPAddr), c.LocalAddr().(*net.TCPAddr)
	// struct inet_diag_req_v2 of linux/inet_diag.h, behind its netlink header.
	req := make([]byte, unix.SizeofNlMsghdr, 72)
	req = append(req, unix.AF_INET, tcp, 0, 0, 0xff, 0xff, 0xff, 0xff)
	req = binary.BigEndian.AppendUint16(req, uint16(local.Port))  //nolint:gosec // a port
	req = binary.BigEndian.AppendUint16(req, uint16(remote.Port)) //nolint:gosec // a port
	for _, ip := range []net.IP{local.IP, remote.IP} {
		req = append(append(req, ip.To4()...), make([]byte, 12)...)
	}
	req = append(append(req, make([]byte, 4)...), anyCookie...)
	binary.NativeEndian.PutUint32(req, uint32(len(req))) //nolint:gosec // it is 72
	binary.NativeEndian.PutUint16(req[4:], unix.SOCK_DIAG_BY_FAMILY)
	binary.NativeEndian.PutUint16(req[6:], unix.NLM_F_REQUEST)

	s, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return "", err
	}
	defer unix.Close(s) //nolint:errcheck // it was only queried
	answer := make([]byte, 4096)
	if err := unix.Sendto(s, req, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return "", err
	}
	n, _, err := unix.Recvfrom(s, answer, 0)
	if err != nil {
		return "", err
	}
	const inode = unix.SizeofNlMsghdr + 68 // in struct inet_diag_msg
	if binary.NativeEndian.Uint16(answer[4:]) == unix.NLMSG_ERROR {
		err := unix.Errno(-int32(binary.NativeEndian.Uint32(answer[unix.SizeofNlMsghdr:]))) //nolint:gosec // the kernel's encoding of errno
		if err == unix.ENOENT {
			return "", nil
		}
		return "", err
	}
	if n < inode+4 {
		return "", fmt.Errorf("the kernel returned %d bytes of socket information", n)
	}
	return fmt.Sprintf("socket:[%d]", binary.NativeEndian.Uint32(answer[inode:])), nil
}
