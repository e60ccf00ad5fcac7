package tcp

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/transport/internal/identity"
	"github.com/forkbikash/keyval/transport/internal/secure"
)

// Dial connects to the node that target names, as withID does, and introduces this
// node, within timeout.
func (l *layer) Dial(target raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	want, address := splitID(target)
	if err := identity.Check("node", want); err != nil {
		return nil, fmt.Errorf("%s: %w", address, err)
	}
	limit := l.limit
	if timeout > 0 {
		limit = min(limit, timeout)
	}
	deadline := time.Now().Add(limit)
	ctx, cancel := context.WithDeadline(l.ctx, deadline)
	defer cancel()
	c, err := l.connect(ctx, want, address, deadline)
	for errors.Is(err, errSwitched) {
		c, err = l.connect(ctx, want, address, deadline)
	}
	if err == nil {
		return c, nil
	}
	if l.ctx.Err() != nil {
		return nil, raft.ErrTransportShutdown
	}
	return nil, err
}

func (l *layer) connect(ctx context.Context, want, address string, deadline time.Time) (*conn, error) {
	raw, err := l.dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	c, err := l.track(raw, false)
	if err != nil {
		return nil, err
	}
	if err := l.greet(c, want, address, deadline); err != nil {
		_ = c.Close()
		if refused := (*untrustedError)(nil); errors.As(err, &refused) {
			l.warnings.Warn(address+" "+err.Error(), "cannot talk to a peer", "peer", address, "reason", err.Error())
			return nil, fmt.Errorf("%s %w", address, err)
		}
		return nil, fmt.Errorf("%s: %w", address, err)
	}
	return c, nil
}

// greet is the dialing side of TLS and handshake, under one deadline.
func (l *layer) greet(c *conn, want, address string, deadline time.Time) error {
	if err := l.call(c, address, deadline); err != nil {
		return err
	}
	if err := introduce(c, l.self, want); err != nil {
		return err
	}
	c.out = &outgoing{Conn: c.Conn}
	// The peer sends only answers here. The next request dials again, and the handshake decides.
	c.recheck.Start(l.checker, certificate(c), func(error) { c.out.retired.Store(true) })
	c.Conn = c.out
	if err := l.introduced(c); err != nil {
		return err
	}
	return c.raw.SetDeadline(time.Time{})
}

// call sets up TLS on a connection to address, if that is wanted.
func (l *layer) call(c *conn, address string, deadline time.Time) error {
	if err := c.raw.SetDeadline(deadline); err != nil {
		return err
	}
	e := l.encryptsNow()
	if e.TLS == nil || e.DialPlain {
		return nil
	}
	return encrypt(c, tls.Client(c.raw, secure.ForPeer(e.TLS, address)))
}
