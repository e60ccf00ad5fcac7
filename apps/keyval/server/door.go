package server

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"time"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/httpapi"
)

const (
	// beginLimit is how long a connection may take to begin, where that has to be awaited.
	beginLimit = 10 * time.Second

	// maxBeginning bounds how many are awaited at a time.
	maxBeginning = 1024
)

// door accepts HTTP as it is wanted at the moment: in plain text, with TLS, or both.
type door struct {
	net.Listener
	steps *steps
	node  string

	// Where both are taken, the first byte of a connection tells them apart. Nobody else
	// waits for it: such connections are served by way of sorted.
	sorted  *sortedConns
	waiting chan struct{}

	mu    sync.Mutex
	plain map[net.Conn]struct{} // connections
}

func newDoor(l net.Listener, w *steps, node string) *door {
	d := &door{Listener: l, steps: w, node: node, waiting: make(chan struct{}, maxBeginning), plain: make(map[net.Conn]struct{})}
	d.sorted = &sortedConns{all: make(chan net.Conn), addr: l.Addr()}
	d.sorted.ctx, d.sorted.stop = context.WithCancel(context.Background())
	return d
}

// Accept implements net.Listener.
func (d *door) Accept() (net.Conn, error) {
	for {
		c, err := d.Listener.Accept()
		if err != nil {
			return nil, err
		}
		switch d.steps.now() {
		case pb.Encryption_ENCRYPTION_UNSPECIFIED:
			return d.inPlain(c, nil), nil
		case pb.Encryption_ENCRYPTION_REQUIRED:
			return tls.Server(&beginning{Conn: c, node: d.node}, d.steps.settings()), nil
		}
		select {
		case d.waiting <- struct{}{}:
			go d.sort(c)
		default:
			_ = c.Close()
		}
	}
}

// sort waits for the first byte of a connection.
func (d *door) sort(c net.Conn) {
	defer func() { <-d.waiting }()
	stop := context.AfterFunc(d.sorted.ctx, func() { _ = c.Close() })
	defer stop()
	first := make([]byte, 1)
	_ = c.SetReadDeadline(time.Now().Add(beginLimit))
	if n, _ := c.Read(first); n == 0 {
		_ = c.Close()
		return
	}
	_ = c.SetReadDeadline(time.Time{})
	const handshake = 0x16 // how TLS begins, and HTTP does not
	if first[0] == handshake {
		c = tls.Server(&begun{Conn: c, first: first}, d.steps.settings())
	} else {
		c = d.inPlain(c, first)
	}
	select {
	case d.sorted.all <- c:
	case <-d.sorted.ctx.Done():
		_ = c.Close()
	}
}

// inPlain returns c for a server in plain text, and remembers it until it is closed.
func (d *door) inPlain(c net.Conn, first []byte) net.Conn {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.plain[c] = struct{}{}
	return httpapi.PlainConn(c, first, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.plain, c)
	})
}

// closePlain cuts all connections in plain text.
func (d *door) closePlain() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for c := range d.plain {
		_ = c.Close()
	}
	clear(d.plain)
}

// begun is a connection of which something was read that others are to read.
type begun struct {
	net.Conn
	first []byte
}

// Read implements net.Conn.
func (b *begun) Read(p []byte) (int, error) {
	if len(b.first) == 0 {
		return b.Conn.Read(p)
	}
	n := copy(p, b.first)
	b.first = b.first[n:]
	return n, nil
}

// sortedConns is a listener for connections that another has accepted.
type sortedConns struct {
	all  chan net.Conn
	addr net.Addr
	ctx  context.Context
	stop context.CancelFunc
}

// Accept implements net.Listener.
func (l *sortedConns) Accept() (net.Conn, error) {
	select {
	case c := <-l.all:
		return c, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *sortedConns) Close() error {
	l.stop()
	return nil
}

// Addr implements net.Listener.
func (l *sortedConns) Addr() net.Addr { return l.addr }

// insistOnTLS refuses what comes on connections that were opened before plain text was.
func (w *steps) insistOnTLS(next http.Handler) http.Handler {
	return http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if r.TLS == nil && w.now() == pb.Encryption_ENCRYPTION_REQUIRED {
			rw.Header().Set("Connection", "close")
			refuseWith(rw, w.s.id.nodeID, httpsRequired(r.Host))
			return
		}
		next.ServeHTTP(rw, r)
	})
}
