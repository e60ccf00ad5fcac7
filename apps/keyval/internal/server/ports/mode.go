package ports

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// Short names for the steps between plaintext and TLS.
const (
	plain    = pb.Encryption_ENCRYPTION_UNSPECIFIED
	accepted = pb.Encryption_ENCRYPTION_ACCEPTED
	sent     = pb.Encryption_ENCRYPTION_SENT
	required = pb.Encryption_ENCRYPTION_REQUIRED
)

// A mode is one way to secure a node's connections. It is safe for concurrent use.
type mode interface {
	raftPort() port
	httpPort() port
	// https returns the certificates of the HTTP port, or nil if it has none.
	https() *https
	// peerNode returns the node that sent r, if its certificate allows the request.
	peerNode(r *http.Request) (id string, ok bool)
	// serve answers r, or passes it to next.
	serve(w http.ResponseWriter, r *http.Request, next http.Handler)
	Close() error
}

// port is how one port encrypts. The zero value is plaintext.
type port struct {
	step pb.Encryption
	conf *tls.Config
}

// plaintext is the mode without certificates. It cannot tell nodes from clients.
type plaintext struct{}

func (plaintext) raftPort() port                        { return port{} }
func (plaintext) httpPort() port                        { return port{} }
func (plaintext) https() *https                         { return nil }
func (plaintext) peerNode(*http.Request) (string, bool) { return "", false }
func (plaintext) Close() error                          { return nil }

func (plaintext) serve(w http.ResponseWriter, r *http.Request, next http.Handler) {
	next.ServeHTTP(w, r)
}

// dialWithin returns the dial function for HTTP requests to peers. Unless timeout is 0, it limits
// connecting in plaintext.
func (s *Security) dialWithin(timeout time.Duration) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		if m := s.mode(); m.httpPort().step >= sent {
			if h := m.https(); h != nil { // nil until the node has a certificate
				conn, err := h.dial(ctx, network, addr)
				if err != nil && s.cfg.Secured {
					err = s.ca.explainDial(err)
				}
				return conn, err
			}
		}
		return s.dialPlain(ctx, network, addr, timeout)
	}
}

// plainTimeout limits connecting to a peer without TLS.
const plainTimeout = 2 * time.Second

func (m *member) dialPlain(ctx context.Context, network, addr string, timeout time.Duration) (net.Conn, error) {
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	return m.cfg.Cable.Dial(ctx, m.names.DialContext, network, addr)
}

// dialTLS is like [tls.Dialer.DialContext]. Timeout limits the part before TLS.
func (m *member) dialTLS(ctx context.Context, network, addr string, timeout time.Duration, conf *tls.Config) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	raw, err := m.dialPlain(ctx, network, addr, timeout)
	if err != nil {
		return nil, err
	}
	if conf.ServerName == "" {
		conf = conf.Clone()
		conf.ServerName, _, _ = net.SplitHostPort(addr) // it was just dialed
	}
	conn := tls.Client(raw, conf)
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return nil, err
	}
	return conn, nil
}

// https connects a node that serves HTTPS to its peers, which do too. TLS is added by the dialer,
// so URLs of peers still begin with http://.
type https struct {
	*certs.HTTPS
	from  *member
	names sync.Map // maps an IP address to the host name that resolved to it
}

// peerTimeout limits connecting to a peer, which may be busy.
const peerTimeout = 4 * time.Second

// dial connects to a peer. Its certificate must match the host in addr, or the name that resolved
// to it.
func (h *https) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	var others []string
	if name, known := h.names.Load(host); known {
		others = append(others, name.(string))
	}
	conn, err := h.from.dialTLS(ctx, network, addr, plainTimeout, h.Client(host, others...))
	if errors.As(err, new(tls.RecordHeaderError)) {
		return nil, fmt.Errorf("%s does not serve HTTPS, but this node does: start all nodes of a cluster with -http-cert and -http-key", addr)
	}
	return conn, err
}

// lookup resolves host and remembers the result: peers are dialed by IP address, but their
// certificates may contain only the name.
func (h *https) lookup(ctx context.Context, network, host string) ([]netip.Addr, error) {
	ips, err := net.DefaultResolver.LookupNetIP(ctx, network, host)
	for _, ip := range ips {
		h.names.Store(ip.Unmap().String(), host)
	}
	return ips, err
}
