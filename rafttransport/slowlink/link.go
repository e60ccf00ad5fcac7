// Package slowlink puts a delay and a bandwidth limit on real TCP connections, for tests and
// benchmarks. A [Link] is a proxy on the loopback interface, so it needs no privileges and works
// with any program: let a node advertise the link's address instead of its own.
//
// A link delays data, but not the TCP handshake, and loses no packets. It is never early. How late
// it is depends on the load of the machine, and [Link.Stats] reports that.
package slowlink

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Config describes a link. The zero value passes data on at once.
type Config struct {
	// Delay is the time that data takes in each direction: half of the round trip.
	Delay time.Duration

	// BytesPerSecond limits each direction. The link's connections share it fairly. Zero means no
	// limit.
	BytesPerSecond int64
}

// Stats counts what a link has delivered, in both directions.
type Stats struct {
	Bytes  int64
	Writes int64         // the number of pieces in which the bytes were delivered
	Late   time.Duration // the sum, over these writes, of the time by which each began late
}

// A Link forwards the connections that it accepts to one address. It is safe for concurrent use.
type Link struct {
	listener net.Listener
	target   string
	config   atomic.Pointer[Config]
	up, down wire // to the target, and back

	bytes, writes, late atomic.Int64

	stop    context.CancelFunc
	running sync.WaitGroup
}

// Listen returns a link to target, on a free port of 127.0.0.1. The target need not listen yet: a
// connection that cannot be forwarded is closed.
func Listen(target string, c Config) (*Link, error) {
	if _, _, err := net.SplitHostPort(target); err != nil {
		return nil, fmt.Errorf("slowlink: the target must be HOST:PORT: %w", err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	l := &Link{listener: listener, target: target, stop: stop}
	l.Set(c)
	l.running.Go(func() { l.accept(ctx) })
	return l, nil
}

// Addr returns the address to dial instead of the target.
func (l *Link) Addr() string { return l.listener.Addr().String() }

// Set changes the link, also for open connections. Data that is in flight keeps its arrival time,
// and holds up later data of the same connection.
func (l *Link) Set(c Config) {
	c.Delay = max(c.Delay, 0)
	if old := l.config.Swap(&c); old != nil && old.BytesPerSecond != c.BytesPerSecond {
		l.up.reset()
		l.down.reset()
	}
}

// Stats returns the totals since Listen.
func (l *Link) Stats() Stats {
	return Stats{Bytes: l.bytes.Load(), Writes: l.writes.Load(), Late: time.Duration(l.late.Load())}
}

// Close closes the link and its connections, and drops the data in flight.
func (l *Link) Close() error {
	l.stop()
	err := l.listener.Close()
	l.running.Wait()
	return err
}

func (l *Link) accept(ctx context.Context) {
	for {
		conn, err := l.listener.Accept()
		if err == nil {
			l.running.Go(func() { l.forward(ctx, conn.(*net.TCPConn)) })
			continue
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(10 * time.Millisecond): // the process may be out of file descriptors
		}
	}
}

// forward connects client to the target until both directions have ended.
func (l *Link) forward(ctx context.Context, client *net.TCPConn) {
	defer client.Close() //nolint:errcheck // it has nothing left to send
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", l.target)
	if err != nil {
		return
	}
	defer conn.Close()
	server := conn.(*net.TCPConn)
	defer context.AfterFunc(ctx, func() { _, _ = client.Close(), server.Close() })()

	var both sync.WaitGroup
	both.Go(func() { l.copy(ctx, server, client, &l.up) })
	l.copy(ctx, client, server, &l.down)
	both.Wait()
}
