package grpctransport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/peering"
)

// creds holds the transport credentials: TLS with the current state of conf, or plain
// text.
type creds struct {
	credentials.TransportCredentials
	conf *tls.Config  // nil means plain text
	peer peering.Node // the expected peer; empty accepts any

	checker rafttransport.PeerChecker // rechecks open connections; may be nil
}

// to returns cr for dialing peer. The handshake fails if the certificate names another
// node.
func (cr creds) to(peer peering.Node) creds {
	cr.peer = peer
	return cr
}

func newCreds(conf *tls.Config, checker rafttransport.PeerChecker) creds {
	if conf == nil {
		return creds{TransportCredentials: insecure.NewCredentials()}
	}
	return creds{TransportCredentials: credentials.NewTLS(conf), conf: conf, checker: checker}
}

// ClientHandshake implements credentials.TransportCredentials.
func (cr creds) ClientHandshake(ctx context.Context, address string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if cr.conf == nil {
		return cr.TransportCredentials.ClientHandshake(ctx, address, raw)
	}
	now := peering.TLSForPeer(cr.conf, address)
	c, info, err := credentials.NewTLS(now).ClientHandshake(ctx, now.ServerName, raw)
	if err != nil || cr.peer.ID == "" {
		return c, info, err
	}
	if other := cr.peer.Proven(peerCertificate(info)); other != nil {
		_ = c.Close()
		return nil, nil, fmt.Errorf("expected node %s: %w", cr.peer.ID, other)
	}
	out := &outbound{Conn: c}
	out.recheck.Start(cr.checker, peerCertificate(info), func(error) { _ = raw.Close() })
	return out, info, nil
}

// outbound is an encrypted connection to a peer.
type outbound struct {
	net.Conn
	recheck peering.Recheck
}

// Close implements net.Conn.
func (o *outbound) Close() error {
	o.recheck.Stop()
	return o.Conn.Close()
}

// peerCertificate returns the peer's certificate, or nil if it presented none.
func peerCertificate(info credentials.AuthInfo) *x509.Certificate {
	over, ok := info.(credentials.TLSInfo)
	if !ok || len(over.State.PeerCertificates) == 0 {
		return nil
	}
	return over.State.PeerCertificates[0]
}
