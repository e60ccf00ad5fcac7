package tcp

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/identity"
)

var _ rafttransport.Tunneler = (*network)(nil)

// errTunnel ends the handshake of a connection that has become a tunnel.
var errTunnel = errors.New("the peer opened a tunnel")

// Tunnel implements rafttransport.Tunneler.
func (n *network) Tunnel(ctx context.Context, target raft.ServerAddress) (net.Conn, string, error) {
	if n.layer.ctx.Err() != nil {
		return nil, "", raft.ErrTransportShutdown
	}
	return n.layer.locate(ctx, string(target), wantTunnel)
}

// serveTunnel hands an accepted tunnel to the program.
func (l *layer) serveTunnel(c *conn, peer identity.Node) {
	if conn, err := c.release(); err == nil {
		l.tunnels.ServeTunnel(conn, peer.ID, certificate(c))
	}
}

// release returns the connection without its deadline, for an owner other than the layer. It is still
// closed when its peer's certificate is no longer accepted. On error it closes the connection.
func (c *conn) release() (net.Conn, error) {
	if err := c.raw.SetDeadline(time.Time{}); err != nil {
		_ = c.Close()
		return nil, err
	}
	c.forget.Do(func() { c.owner.forget(c) })
	leaf := certificate(c)
	if leaf == nil || c.owner.checker == nil {
		return c.Conn, nil
	}
	c.recheck.Start(c.owner.checker, leaf, func(error) { _ = c.raw.Close() })
	return c, nil
}
