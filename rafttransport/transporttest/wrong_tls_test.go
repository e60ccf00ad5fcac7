package transporttest

import (
	"cmp"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// securing sets up one end of a connection.
type securing func(c net.Conn, config *tls.Config) net.Conn

func tlsServer(c net.Conn, config *tls.Config) net.Conn { return tls.Server(c, config) }
func tlsClient(c net.Conn, config *tls.Config) net.Conn { return tls.Client(c, config) }
func unsecured(c net.Conn, _ *tls.Config) net.Conn      { return c }

// changing passes secure a modified copy of the configuration.
func changing(secure securing, change func(*tls.Config)) securing {
	return func(c net.Conn, config *tls.Config) net.Conn {
		config = config.Clone()
		change(config)
		return secure(c, config)
	}
}

// handshakeOnly verifies the peer, and then uses the connection beneath TLS.
func handshakeOnly(secure securing) securing {
	return func(c net.Conn, config *tls.Config) net.Conn {
		// The byte in each direction ensures that no record is left on the connection.
		secured := secure(oneByteConn{c}, config)
		_, writing := secured.Write([]byte{0})
		if _, err := secured.Read(make([]byte, 1)); errors.Join(writing, err) != nil {
			c.Close()
		}
		return c
	}
}

// oneByteConn keeps its reader from reading ahead.
type oneByteConn struct{ net.Conn }

func (c oneByteConn) Read(p []byte) (int, error) { return c.Conn.Read(p[:min(1, len(p))]) }

// wrongTLS break the rules about TLS.
var wrongTLS = map[string]rafttransport.Opener{
	"tls":          overTCP(unsecured, unsecured),
	"tls-encrypts": overTCP(handshakeOnly(tlsServer), handshakeOnly(tlsClient)),
	"tls-client":   overTCP(changing(tlsServer, func(c *tls.Config) { c.ClientAuth = tls.RequireAnyClientCert }), tlsClient),
	"tls-server":   overTCP(tlsServer, changing(tlsClient, func(c *tls.Config) { c.InsecureSkipVerify = true })),
}

// streams is a raft.StreamLayer that secures its connections if it has a TLS configuration.
type streams struct {
	net.Listener
	config         rafttransport.Config
	server, client securing
}

func (s streams) Accept() (net.Conn, error) {
	c, err := s.Listener.Accept()
	if err == nil && s.config.TLS != nil {
		c = s.server(c, s.config.TLS)
	}
	return c, err
}

func (s streams) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	c, err := net.DialTimeout("tcp", string(addr), timeout)
	if err == nil && s.config.TLS != nil {
		c = s.client(c, s.config.TLS)
	}
	return c, err
}

func (s streams) Addr() net.Addr {
	return &net.UnixAddr{Name: cmp.Or(s.config.Advertise, s.config.Bind)} // any type that prints it
}

// overTCP opens raft's own transport.
func overTCP(server, client securing) rafttransport.Opener {
	return func(c rafttransport.Config) (rafttransport.Transport, error) {
		l, err := net.Listen("tcp", c.Bind)
		if err != nil {
			return nil, err
		}
		return raft.NewNetworkTransport(streams{l, c, server, client}, 1, patience, io.Discard), nil
	}
}

// replacing opens a transport with config instead of the kit's.
func replacing(config *tls.Config, open rafttransport.Opener) rafttransport.Opener {
	return func(c rafttransport.Config) (rafttransport.Transport, error) {
		c.TLS = config
		return open(c)
	}
}

func TestTLSRules(t *testing.T) {
	own, err := newAuthority("own", "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	type subject struct {
		open   rafttransport.Opener
		breaks string
	}
	correct := overTCP(tlsServer, tlsClient)
	all := map[string]subject{
		"encrypts":              {correct, ""},
		"rejects TLS":           {new(memtransport.Network).Open, ""},
		"has own certificates":  {replacing(own.config(own), correct), ""},
		"ignores TLS in memory": {replacing(nil, new(memtransport.Network).Open), "tls"},
		"accepts no certificate": {
			overTCP(changing(tlsServer, func(c *tls.Config) { c.ClientAuth = tls.VerifyClientCertIfGiven }), tlsClient), "tls-client",
		},
	}
	for _, r := range tlsRules() {
		all["breaks "+r.Name] = subject{wrongTLS[r.Name], r.Name}
	}
	for name, tc := range all {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkTLSRules(t, tc.open, tc.breaks)
		})
	}
}

// checkTLSRules checks that breaks names the first rule about TLS that the transport breaks, if any.
func checkTLSRules(t *testing.T, open rafttransport.Opener, breaks string) {
	t.Helper()
	bind := new(ports).next
	for _, r := range tlsRules() {
		err := r.Check(bind, open)
		if (err != nil) != (r.Name == breaks) || errors.Is(err, errHangs) {
			t.Errorf("%s: got %v", r.Name, err)
		}
		if err != nil {
			return
		}
	}
}

func TestRulesThatCannotBeChecked(t *testing.T) {
	own, err := newAuthority("own", "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	ownCertificates := func(c *rafttransport.Config) { c.TLS = own.config(own) }
	cases := map[string]struct {
		change func(*rafttransport.Config)
		want   error
	}{
		"tls":                {ownCertificates, errOwnCertificates},
		"tls-server":         {ownCertificates, errOwnCertificates},
		"damaged-in-transit": {ownCertificates, errNoPlainText},
		"tls-encrypts":       {func(c *rafttransport.Config) { c.Advertise = "" }, errNoRelay},
	}
	for _, r := range Rules() {
		tc, ok := cases[r.Name]
		if !ok {
			continue
		}
		delete(cases, r.Name)
		got := r.within(patience, new(ports).next, func(c rafttransport.Config) (rafttransport.Transport, error) {
			tc.change(&c)
			return overTCP(tlsServer, tlsClient)(c)
		})
		if !errors.Is(got, tc.want) {
			t.Errorf("%s: got %v, want %v", r.Name, got, tc.want)
		}
	}
	for name := range cases {
		t.Errorf("there is no rule %s", name)
	}
}
