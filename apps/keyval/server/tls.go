package server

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

	"github.com/forkbikash/keyval/apps/keyval/address"
	"github.com/forkbikash/keyval/apps/keyval/certs"
	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/membership"
)

// transportName is what others are told that this node uses. TCP with certificates
// is what -transport=tls stands for, whichever way it was asked for.
func (s *server) transportName() string {
	if s.steps != nil {
		return s.steps.transportName()
	}
	if s.tls != nil && s.cfg.Transport.Name == defaultTransport {
		return "tls"
	}
	return s.cfg.Transport.Name
}

// openEncryption finds out what both ports encrypt with.
func (s *server) openEncryption() error {
	if s.cfg.isSecured() {
		return s.openSecured()
	}
	if err := s.openCerts(); err != nil {
		return err
	}
	return s.openHTTPS()
}

// openCerts has the transport encrypt, if there are certificates.
func (s *server) openCerts() error {
	if s.cfg.Certs == (Certs{}) {
		if address.IsRemote(s.cfg.peerRaftAddr()) {
			s.log.Warn("Raft's connections are not encrypted, and whoever reaches this address can pose as a node: keep it to a trusted network, or give certificates with -raft-ca, -raft-cert and -raft-key",
				"raft_addr", s.cfg.peerRaftAddr())
		}
		return nil
	}
	if s.cfg.Certs.Auto {
		s.log.Warn("Raft's connections are encrypted, and no node has to prove that it is one: keep them to a trusted network, or give certificates", "raft_addr", s.cfg.peerRaftAddr())
		conf, err := certs.Unverified(s.cfg.hosts()...)
		s.tls = conf
		return err
	}
	// What is no host and port, a transport of one's own dials in its own way.
	host, _, _ := net.SplitHostPort(s.cfg.peerRaftAddr())
	source, err := certs.Open(s.cfg.Certs.Files, certs.Options{Verify: s.cfg.Certs.Verify, Host: host, Logger: s.log})
	if err != nil {
		return cmdline.Usagef("certificates: %w", err)
	}
	s.tls = source.TLS()
	s.onClose(source.Close)
	return nil
}

// https is how a node that serves HTTPS reaches the others, which do so too. To the code that
// asks them it is a way to connect, so their URLs begin with http:// all the same.
type https struct {
	*certs.HTTPS
	net   net.Dialer
	names sync.Map // by IP address, the name that has led there
}

// openHTTPS has the HTTP port encrypt, if there are certificates.
func (s *server) openHTTPS() error {
	addr := s.cfg.peerHTTPAddr()
	if s.cfg.HTTPS == (HTTPS{}) {
		if address.IsRemote(addr) {
			s.log.Warn("HTTP is not encrypted, and whoever reaches this address can read and write everything: keep it to a trusted network, or give certificates with -http-cert, -http-key and -http-ca",
				"http_addr", addr)
		}
		return nil
	}
	source, err := s.openHTTPSFiles(addr)
	if err != nil {
		return cmdline.Usagef("HTTPS: %w", err)
	}
	if s.cfg.HTTPS.Clients == "" && address.IsRemote(addr) {
		s.log.Warn("whoever reaches this address can read and write everything: keep it to a trusted network, or let in only clients with a certificate, with -http-ca",
			"http_addr", addr)
	}
	s.https = newHTTPS(source)
	s.onClose(source.Close)
	return nil
}

// openHTTPSFiles reads the certificates for HTTPS at addr, or makes one.
func (s *server) openHTTPSFiles(addr string) (*certs.HTTPS, error) {
	c := s.cfg.HTTPS
	if c.Auto {
		return certs.UnverifiedHTTPS(s.cfg.hosts()...)
	}
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	return certs.OpenHTTPS(certs.HTTPSFiles{
		Cert: c.Cert, Key: c.Key, Clients: c.Clients, Nodes: s.cfg.Certs.Files,
		SharedAuthority: c.SharedAuthority, MinVersion: c.MinVersion, CipherSuites: c.CipherSuites,
	}, host, s.log)
}

func newHTTPS(source *certs.HTTPS) *https {
	return &https{HTTPS: source, net: net.Dialer{Timeout: 2 * time.Second, KeepAlive: 15 * time.Second}}
}

func (s *server) scheme() string {
	if s.https != nil {
		return "https"
	}
	return "http"
}

// client is for what nodes ask each other.
func (h *https) client() *http.Client {
	return membership.NewHTTP(h.dial)
}

// peerTimeout is for a connection to a node that is busy.
const peerTimeout = 4 * time.Second

// dial connects to another node, whose certificate must name it as this one knows it.
func (h *https) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	var others []string
	if name, known := h.names.Load(host); known {
		others = append(others, name.(string))
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	conn, err := (&tls.Dialer{NetDialer: &h.net, Config: h.Client(host, others...)}).DialContext(ctx, network, addr)
	if errors.As(err, new(tls.RecordHeaderError)) {
		return nil, fmt.Errorf("%s does not serve HTTPS, as this node does: start all nodes of a cluster with -http-cert and -http-key", addr)
	}
	return conn, err
}

// lookup finds the addresses of a name. A certificate may have the name alone, and the
// machines behind it are asked by their addresses.
func (h *https) lookup(ctx context.Context, network, host string) ([]netip.Addr, error) {
	ips, err := net.DefaultResolver.LookupNetIP(ctx, network, host)
	for _, ip := range ips {
		h.names.Store(ip.Unmap().String(), host)
	}
	return ips, err
}
