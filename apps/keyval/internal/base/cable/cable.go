// Package cable lets a test cut all TCP connections of a node, in both directions, and restore them.
//
// Connections are not wrapped, so the node treats them exactly as it does in production.
package cable

import (
	"context"
	"net"
	"slices"
	"sync"
	"syscall"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/tcp"
)

// A Cable carries the connections of one node. The zero value is connected. A nil Cable is never cut.
type Cable struct {
	mu    sync.Mutex
	cut   bool
	conns []net.Conn // some may be closed
}

// Cut closes all connections. Until [Cable.Restore], dials fail and incoming connections are closed unread.
func (c *Cable) Cut() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.conns {
		_ = conn.Close() // its owner may have done so
	}
	c.cut, c.conns = true, nil
}

// Restore allows new connections.
func (c *Cable) Restore() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cut = false
}

// IsCut reports whether the cable is cut.
func (c *Cable) IsCut() bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cut
}

// carry notes conn for the next cut. If the cable is cut, it closes conn and returns false.
func (c *Cable) carry(conn net.Conn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cut {
		_ = conn.Close() // it has carried no data
		return false
	}
	if len(c.conns) == cap(c.conns) {
		c.conns = slices.DeleteFunc(c.conns, isClosed)
	}
	c.conns = append(c.conns, conn)
	return true
}

func isClosed(conn net.Conn) bool {
	raw, err := conn.(syscall.Conn).SyscallConn()
	return err != nil || raw.Control(func(uintptr) {}) != nil
}

// Dial connects with dial, unless the cable is cut.
func (c *Cable) Dial(ctx context.Context, dial func(ctx context.Context, network, addr string) (net.Conn, error), network, addr string) (net.Conn, error) {
	if !c.IsCut() {
		if conn, err := dial(ctx, network, addr); c == nil || err != nil || c.carry(conn) {
			return conn, err
		}
	}
	return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ENETUNREACH}
}

// Listener returns l behind the cable.
func (c *Cable) Listener(l net.Listener) net.Listener {
	if c == nil {
		return l
	}
	return listener{l, c}
}

type listener struct {
	net.Listener
	cable *Cable
}

func (l listener) Accept() (net.Conn, error) {
	for {
		if conn, err := l.Listener.Accept(); err != nil || l.cable.carry(conn) {
			return conn, err
		}
	}
}

// OpenTransport is [tcp.Open] behind the cable.
func (c *Cable) OpenTransport(config rafttransport.Config) (rafttransport.Transport, error) {
	l, err := new(net.ListenConfig).Listen(context.Background(), "tcp", config.Bind)
	if err != nil {
		return nil, err
	}
	return tcp.OpenOn(config, c.Listener(l), func(ctx context.Context, addr string) (net.Conn, error) {
		return c.Dial(ctx, new(net.Dialer).DialContext, "tcp", addr)
	})
}
