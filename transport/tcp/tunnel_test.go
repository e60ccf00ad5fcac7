package tcp

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/testbed"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// tunnels is a TunnelServer that passes on what it accepts.
type tunnels chan acceptedTunnel

type acceptedTunnel struct {
	net.Conn
	node string
	leaf *x509.Certificate
}

func (t tunnels) ServeTunnel(c net.Conn, node string, leaf *x509.Certificate) {
	t <- acceptedTunnel{c, node, leaf}
}

func TestTunnelOutlastsTransports(t *testing.T) {
	conf := testbed.NewAuthority(t).Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))
	for name, conf := range map[string]*tls.Config{"in plain text": nil, "with TLS": conf} {
		t.Run(name, func(t *testing.T) {
			accepted := make(tunnels, 1)
			a := open(t, rafttransport.Config{ID: "a", TLS: conf})
			b := open(t, rafttransport.Config{ID: "b", ClusterID: "c", TLS: conf, Tunnels: accepted})
			near, _, err := a.Tunnel(t.Context(), b.LocalAddr())
			if err != nil || near == nil {
				t.Fatalf("got %v, %v, want a tunnel", near, err)
			}
			far := <-accepted
			defer far.Close()
			if far.node != "a" || (far.leaf != nil) != (conf != nil) {
				t.Errorf("got the node %q, with a certificate: %t", far.node, far.leaf != nil)
			}
			_, _ = a.Close(), b.Close()
			_, _ = io.WriteString(near, "hello")
			near.Close()
			if got, err := io.ReadAll(far); err != nil || string(got) != "hello" {
				t.Errorf("got %q, %v, want hello", got, err)
			}
		})
	}
}

// refusingPeers accepts no certificate of an open connection.
type refusingPeers struct{}

func (refusingPeers) CheckPeer(*x509.Certificate) error { return errors.New("it was revoked") }

func TestTunnelEndsWithCertificate(t *testing.T) {
	conf := testbed.NewAuthority(t).Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))
	for name, peers := range map[string][2]rafttransport.PeerChecker{"at the dialer": {refusingPeers{}, nil}, "at the acceptor": {nil, refusingPeers{}}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			accepted := make(tunnels, 1)
			a := open(t, rafttransport.Config{ID: "a", TLS: conf, Peers: peers[0]})
			b := open(t, rafttransport.Config{ID: "b", TLS: conf, Peers: peers[1], Tunnels: accepted})
			near, _, err := a.Tunnel(t.Context(), b.LocalAddr())
			if err != nil || near == nil {
				t.Fatalf("got %v, %v, want a tunnel", near, err)
			}
			for _, end := range []net.Conn{near, <-accepted} {
				_ = end.SetDeadline(time.Now().Add(time.Minute))
				if _, err := io.ReadAll(end); errors.Is(err, os.ErrDeadlineExceeded) {
					t.Error("the tunnel is still open")
				}
				end.Close()
			}
		})
	}
}

func TestDeclinedTunnelReturnsHTTPAddr(t *testing.T) {
	a, b := open(t, rafttransport.Config{ID: "a"}), open(t, rafttransport.Config{ID: "b", HTTPAddr: someHTTP})
	if conn, addr, err := a.Tunnel(t.Context(), b.LocalAddr()); conn != nil || addr != someHTTP || err != nil {
		t.Errorf("got %v, %q, %v, want only %s", conn, addr, err, someHTTP)
	}
}

func TestTunnelRefusesStrangers(t *testing.T) {
	ca, accepted := testbed.NewAuthority(t), make(tunnels, 3)
	b := open(t, rafttransport.Config{ID: "b", TLS: ca.Named(t, "127.0.0.1", nodecert.Node{ID: "b", Incarnation: 1}), Tunnels: accepted})
	foreign := testbed.NewAuthority(t).Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))
	foreign.InsecureSkipVerify = true
	for name, conf := range map[string]*tls.Config{
		"no TLS":                     nil,
		"another CA":                 foreign,
		"another node's certificate": ca.Named(t, "127.0.0.1", nodecert.Node{ID: "c", Incarnation: 1}),
	} {
		a := open(t, rafttransport.Config{ID: "a", TLS: conf})
		if _, _, err := a.Tunnel(t.Context(), b.LocalAddr()); err == nil || len(accepted) > 0 {
			t.Errorf("%s: got %v and %d tunnels, want an error and none", name, err, len(accepted))
		}
	}
}
