package tcp

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/peering"
)

// encrypt sets up TLS and puts c on top of it.
func encrypt(c *conn, tlsConn *tls.Conn) error {
	if err := tlsConn.Handshake(); err != nil {
		if reason := peering.Unencrypted(err, magic); reason != "" {
			return &untrustedError{reason: reason}
		}
		return fmt.Errorf("set up TLS: %w", err)
	}
	if err := peering.CheckTLSVersion(tlsConn.ConnectionState()); err != nil {
		return untrustedf("%v", err)
	}
	c.Conn, c.encrypted = tlsConn, true
	return nil
}

// certificate returns the certificate of c's peer, or nil if there is none.
func certificate(c io.ReadWriter) *x509.Certificate {
	if ours, ok := c.(*conn); ok {
		c = ours.Conn
	}
	tlsConn, ok := c.(*tls.Conn)
	if !ok {
		return nil
	}
	if chain := tlsConn.ConnectionState().PeerCertificates; len(chain) > 0 {
		return chain[0]
	}
	return nil
}

var _ rafttransport.Switchable = (*network)(nil)

// SetEncryption implements rafttransport.Switchable. Requests use the old connections until their
// replacements are ready, for which it waits at most the handshake timeout.
func (n *network) SetEncryption(e rafttransport.Encryption) error {
	var err error
	if e.TLS, err = peering.TLSConfig(e.TLS); err != nil {
		return fmt.Errorf("tcp transport: %w", err)
	}
	outdated := n.layer.setEncryption(e)
	var peers []peer
	for _, c := range outdated {
		peers = append(peers, c.to)
	}
	n.dialSpares(peers)
	for _, c := range outdated {
		c.retired.Store(true)
	}
	return nil
}

// setEncryption switches to e. Of the connections that do not match it, it closes the accepted ones
// and returns the dialed ones that have been used.
func (l *layer) setEncryption(e rafttransport.Encryption) (outdated []*conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.encryption = e
	for c := range l.conns {
		switch {
		case !c.introduced || l.wants(c): // introduced rechecks those still in the handshake
		case c.inbound:
			c.raw.Close()
		case c.unused.Load():
			c.retired.Store(true)
		case !c.retired.Load():
			outdated = append(outdated, c)
		}
	}
	return outdated
}

func (l *layer) currentEncryption() rafttransport.Encryption {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.encryption
}

// wants reports whether c matches the current encryption. The caller must hold mu.
func (l *layer) wants(c *conn) bool {
	e := l.encryption
	if c.inbound {
		return c.encrypted && e.TLS != nil || !c.encrypted && (e.TLS == nil || e.AcceptPlain)
	}
	return c.encrypted == (e.TLS != nil && !e.DialPlain)
}

// errSwitched indicates that the encryption changed during connection setup.
var errSwitched = errors.New("this node's encryption changed during the handshake")

// introduced marks c as usable, unless it no longer matches the current encryption.
func (l *layer) introduced(c *conn) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.wants(c) {
		return errSwitched
	}
	c.introduced = true
	return nil
}

// acceptTLS sets up TLS on an accepted connection, if TLS is enabled. If plain text is
// accepted too, the first byte tells the two apart.
func (l *layer) acceptTLS(c *conn) error {
	e := l.currentEncryption()
	switch {
	case e.TLS == nil:
		return nil
	case !e.AcceptPlain:
		return encrypt(c, tls.Server(c.raw, e.TLS))
	}
	const tlsHandshake = 0x16 // first byte of TLS, never of a plain-text hello
	replayConn := &replayConn{Conn: c.raw, first: make([]byte, 1)}
	if n, err := c.raw.Read(replayConn.first); err != nil {
		return describeReadError(err, n)
	}
	if replayConn.first[0] == tlsHandshake {
		return encrypt(c, tls.Server(replayConn, e.TLS))
	}
	c.Conn = replayConn
	return nil
}

// replayConn is a connection that replays bytes already read from it.
type replayConn struct {
	net.Conn
	first []byte
}

// Read implements net.Conn.
func (c *replayConn) Read(p []byte) (int, error) {
	if len(c.first) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.first)
	c.first = c.first[n:]
	return n, nil
}
