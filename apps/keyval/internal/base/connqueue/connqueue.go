// Package connqueue passes connections that already exist to a server, which wants a listener.
package connqueue

import (
	"context"
	"net"
)

// A Listener accepts the connections that are added to it.
type Listener struct {
	conns chan net.Conn
	addr  net.Addr
	ctx   context.Context
	close context.CancelFunc
}

// New returns a Listener that reports addr as its address.
func New(addr net.Addr) *Listener { return From(make(chan net.Conn), addr) }

// From is like [New], and also accepts what is sent on conns. That channel can outlast the Listener.
func From(conns chan net.Conn, addr net.Addr) *Listener {
	l := &Listener{conns: conns, addr: addr}
	l.ctx, l.close = context.WithCancel(context.Background())
	return l
}

// Add waits until c is accepted, or closes it if l is closed first.
func (l *Listener) Add(c net.Conn) {
	select {
	case l.conns <- c:
	case <-l.ctx.Done():
		_ = c.Close()
	}
}

// Context returns a context that ends when l is closed.
func (l *Listener) Context() context.Context { return l.ctx }

// Accept implements [net.Listener].
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close implements [net.Listener].
func (l *Listener) Close() error {
	l.close()
	return nil
}

// Addr implements [net.Listener].
func (l *Listener) Addr() net.Addr { return l.addr }
