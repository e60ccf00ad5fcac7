package tcp

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/peering"
)

var _ rafttransport.Tunneler = (*network)(nil)

// These errors end the handshake of a connection that has become a tunnel.
var (
	errTunnel        = errors.New("the peer opened a tunnel")
	errCheckedTunnel = fmt.Errorf("%w with checksums", errTunnel)
)

func isTunnel(want string) bool { return want == wantTunnel || want == wantCheckedTunnel }

// Tunnel implements rafttransport.Tunneler.
func (n *network) Tunnel(ctx context.Context, target raft.ServerAddress) (net.Conn, string, error) {
	if n.layer.ctx.Err() != nil {
		return nil, "", raft.ErrTransportShutdown
	}
	if e := n.layer.currentEncryption(); e.TLS == nil || e.DialPlain {
		return n.layer.locate(ctx, string(target), wantCheckedTunnel)
	}
	return n.layer.locate(ctx, string(target), wantTunnel)
}

// serveTunnel hands an accepted tunnel to the program.
func (l *layer) serveTunnel(c *conn, peer peering.Node, checked bool) {
	if conn, err := c.release(checked); err == nil {
		l.tunnels.ServeTunnel(conn, peer.ID, certificate(c))
	}
}

// release returns the connection without its deadline, for an owner other than the layer. It is still
// closed when its peer's certificate is no longer accepted. On error it closes the connection.
func (c *conn) release(checked bool) (net.Conn, error) {
	if err := c.raw.SetDeadline(time.Time{}); err != nil {
		_ = c.Close()
		return nil, err
	}
	c.forget.Do(func() { c.owner.forget(c) })
	released := c.Conn
	if leaf := certificate(c); leaf != nil && c.owner.checker != nil {
		c.recheck.Start(c.owner.checker, leaf, func(error) { _ = c.raw.Close() })
		released = c
	}
	if checked {
		return c.owner.withChecksums(released), nil
	}
	return released, nil
}
