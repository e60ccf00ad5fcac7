package tcp

// Without TLS, a connection carries the frames of package checksum in both directions. The acceptor
// offers that in the handshake, and the dialer takes the offer by beginning with a frame, whose first byte is
// not the kind of a request. Damage ends the connection, and Raft sends its request again.

import (
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"

	"github.com/forkbikash/keyval/transport/checksum"
	"github.com/forkbikash/keyval/transport/internal/throttle"
)

// checkedConn is a connection with checksums.
type checkedConn struct {
	net.Conn
	warnings *throttle.Warnings
	damaged  atomic.Bool

	reading, writing sync.Mutex // a net.Conn is safe for concurrent use
	r                *checksum.Reader
	w                *checksum.Writer
}

func (l *layer) withChecksums(c net.Conn) *checkedConn {
	return &checkedConn{Conn: c, warnings: l.warnings, r: checksum.NewReader(c), w: checksum.NewWriter(c)}
}

func (c *checkedConn) Read(p []byte) (int, error) {
	c.reading.Lock()
	defer c.reading.Unlock()
	n, err := c.r.Read(p)
	if errors.Is(err, checksum.ErrDamaged) && !c.damaged.Swap(true) {
		c.warnings.Damaged(c.RemoteAddr().String())
	}
	return n, err
}

func (c *checkedConn) Write(p []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	return c.w.Write(p)
}

// awaitFirstRequest returns what carries the requests of an accepted connection, once one begins.
func (l *layer) awaitFirstRequest(c net.Conn) (net.Conn, error) {
	first := make([]byte, 1)
	if _, err := io.ReadFull(c, first); err != nil {
		return nil, err
	}
	c = &replayConn{Conn: c, first: first}
	if first[0] == checksum.Marker {
		return l.withChecksums(c), nil
	}
	return c, nil
}
