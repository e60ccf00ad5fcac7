package tcp

import (
	"net"
	"sync"

	"github.com/forkbikash/keyval/transport/internal/secure"
)

// conn is a connection that its layer knows of until it is closed, so that
// closing the layer cuts it whoever holds it: raft keeps accepted and pooled
// connections open when it closes.
type conn struct {
	net.Conn // raw; later with TLS over it, and then with bounds

	// raw is what the layer closes: closing TLS waits to say goodbye.
	raw     net.Conn
	owner   *layer
	inbound bool
	out     *outgoing // nil for an inbound one
	forget  sync.Once
	recheck secure.Recheck

	encrypted  bool
	introduced bool // guarded by the layer's mu; what is above changes no more then
}

// Close may be called more than once. For an inbound connection it is the last
// thing that raft's handler does, which is how the layer knows that it ended.
func (c *conn) Close() error {
	c.recheck.Stop()
	err := c.Conn.Close()
	c.forget.Do(func() { c.owner.forget(c) })
	return err
}
