package tcp

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/forkbikash/keyval/transport"
	"github.com/forkbikash/keyval/transport/internal/secure"
	"github.com/forkbikash/keyval/transport/internal/untrusted"
)

// encrypt sets up TLS and puts c on top of it.
func encrypt(c *conn, over *tls.Conn) error {
	if err := over.Handshake(); err != nil {
		if reason := untrusted.Unencrypted(err, magic); reason != "" {
			return &untrustedError{reason: reason}
		}
		return fmt.Errorf("set up TLS: %w", err)
	}
	if err := secure.CheckVersion(over.ConnectionState()); err != nil {
		return untrustedf("%v", err)
	}
	c.Conn, c.encrypted = over, true
	return nil
}

// certificate is what the peer at the other end of c has shown; nil if c is not encrypted.
func certificate(c io.ReadWriter) *x509.Certificate {
	if ours, ok := c.(*conn); ok {
		c = ours.Conn
	}
	over, ok := c.(*tls.Conn)
	if !ok {
		return nil
	}
	if chain := over.ConnectionState().PeerCertificates; len(chain) > 0 {
		return chain[0]
	}
	return nil
}

var _ transport.Switchable = (*network)(nil)

// SetEncryption implements transport.Switchable.
func (n *network) SetEncryption(e transport.Encryption) error {
	var err error
	if e.TLS, err = secure.Config(e.TLS); err != nil {
		return fmt.Errorf("tcp transport: %w", err)
	}
	n.layer.encryptAs(e)
	return nil
}

// encryptAs has connections end that would be made otherwise from now on.
func (l *layer) encryptAs(e transport.Encryption) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.encryption = e
	for c := range l.conns {
		switch {
		case !c.introduced || l.wants(c): // settle looks again at those that are not introduced
		case c.inbound:
			c.raw.Close()
		default:
			c.out.retired.Store(true)
		}
	}
}

func (l *layer) encryptsNow() transport.Encryption {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.encryption
}

// wants says whether c would be made as it is now. It is called with mu held.
func (l *layer) wants(c *conn) bool {
	e := l.encryption
	if c.inbound {
		return c.encrypted && e.TLS != nil || !c.encrypted && (e.TLS == nil || e.AcceptPlain)
	}
	return c.encrypted == (e.TLS != nil && !e.DialPlain)
}

// errSwitched is for a connection that was being set up while the encryption changed.
var errSwitched = errors.New("the encryption of this node has changed meanwhile")

// introduced notes that c can be used, unless its encryption is not wanted any more.
func (l *layer) introduced(c *conn) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.wants(c) {
		return errSwitched
	}
	c.introduced = true
	return nil
}

// meet sets up TLS on an accepted connection, if that is wanted. Where plain text is
// taken too, the first byte tells the two apart.
func (l *layer) meet(c *conn) error {
	e := l.encryptsNow()
	switch {
	case e.TLS == nil:
		return nil
	case !e.AcceptPlain:
		return encrypt(c, tls.Server(c.raw, e.TLS))
	}
	const tlsHandshake = 0x16 // how TLS begins, and no greeting in plain text does
	begun := &begun{Conn: c.raw, first: make([]byte, 1)}
	if n, err := c.raw.Read(begun.first); err != nil {
		return silence(err, n)
	}
	if begun.first[0] == tlsHandshake {
		return encrypt(c, tls.Server(begun, e.TLS))
	}
	c.Conn = begun
	return nil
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

// errRetired says that nothing was sent, and that another connection is to be taken.
var errRetired = errors.New("the connection is from before the encryption changed")

// renewed repeats a call of raft's transport that has found such a connection in its pool.
// The pool forgets each that fails, so that ends.
func renewed(call func() error) error {
	for {
		if err := call(); !errors.Is(err, errRetired) {
			return err
		}
	}
}
