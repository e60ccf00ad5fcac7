package grpctransport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/forkbikash/keyval/transport"
	"github.com/forkbikash/keyval/transport/internal/identity"
	"github.com/forkbikash/keyval/transport/internal/secure"
)

// wire is how connections are encrypted: with conf as it is at that moment, or not
// at all.
type wire struct {
	credentials.TransportCredentials
	conf *tls.Config   // nil means plain text
	peer identity.Node // who is to answer; empty for anybody

	checker transport.PeerChecker // of open connections; may be nil
}

// to is w for calling a node: another one, as its certificate says, is not called.
func (w wire) to(peer identity.Node) wire {
	w.peer = peer
	return w
}

func newWire(conf *tls.Config, checker transport.PeerChecker) wire {
	if conf == nil {
		return wire{TransportCredentials: insecure.NewCredentials()}
	}
	return wire{TransportCredentials: credentials.NewTLS(conf), conf: conf, checker: checker}
}

// ClientHandshake implements credentials.TransportCredentials.
func (w wire) ClientHandshake(ctx context.Context, address string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if w.conf == nil {
		return w.TransportCredentials.ClientHandshake(ctx, address, raw)
	}
	now := secure.ForPeer(w.conf, address)
	c, info, err := credentials.NewTLS(now).ClientHandshake(ctx, now.ServerName, raw)
	if err != nil || w.peer.ID == "" {
		return c, info, err
	}
	if other := w.peer.Proven(shownIn(info)); other != nil {
		_ = c.Close()
		return nil, nil, fmt.Errorf("is to be node %s: %w", w.peer.ID, other)
	}
	out := &outbound{Conn: c}
	out.recheck.Start(w.checker, shownIn(info), func(error) { _ = raw.Close() })
	return out, info, nil
}

// outbound is an encrypted connection to a peer.
type outbound struct {
	net.Conn
	recheck secure.Recheck
}

// Close implements net.Conn.
func (o *outbound) Close() error {
	o.recheck.Stop()
	return o.Conn.Close()
}

// shownIn is the certificate that the peer has shown; nil for none.
func shownIn(info credentials.AuthInfo) *x509.Certificate {
	over, ok := info.(credentials.TLSInfo)
	if !ok || len(over.State.PeerCertificates) == 0 {
		return nil
	}
	return over.State.PeerCertificates[0]
}
