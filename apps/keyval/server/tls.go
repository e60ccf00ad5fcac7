package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"reflect"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/address"
	"github.com/forkbikash/keyval/apps/keyval/certs"
	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/tlsprobe"
	"github.com/forkbikash/keyval/apps/keyval/membership"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/transport"
)

// transportName returns the transport name that this node advertises. TCP with certificates is
// called tls, whether or not -transport=tls selected it.
func (s *server) transportName() string {
	if s.steps != nil {
		return s.steps.transportName()
	}
	if s.tls != nil && s.cfg.Transport.Name == defaultTransport {
		return "tls"
	}
	return s.cfg.Transport.Name
}

// openEncryption sets up TLS for both ports.
func (s *server) openEncryption() error {
	if s.cfg.isSecured() {
		return s.openSecured()
	}
	if err := s.openCerts(); err != nil {
		return err
	}
	return s.openHTTPS()
}

// openCerts sets up TLS for the transport, if certificates are configured.
func (s *server) openCerts() error {
	if s.cfg.Certs == (Certs{}) {
		if address.IsRemote(s.cfg.peerRaftAddr()) {
			s.log.Warn("Raft's connections are not encrypted, and anyone who can reach this address can pose as a node: restrict it to a trusted network, or give certificates with -raft-ca, -raft-cert and -raft-key",
				"raft_addr", s.cfg.peerRaftAddr())
		}
		return nil
	}
	if s.cfg.Certs.Auto {
		conf, err := certs.Unverified(s.cfg.hosts()...)
		s.tls = conf
		return err
	}
	// A custom transport may use addresses that are not host:port. Then there is no host to check.
	host, _, _ := net.SplitHostPort(s.cfg.peerRaftAddr())
	source, err := certs.Open(s.cfg.Certs.Files, certs.Options{Verify: s.cfg.Certs.Verify, Host: host, Logger: s.log})
	if err != nil {
		return cmdline.Usagef("certificates: %w", err)
	}
	s.tls = source.TLS()
	s.onClose(source.Close)
	return nil
}

// checkEncryption establishes that the transport encrypts, if the node uses TLS or may be told to.
// It runs before the transport is open, because some transports can be open only once at a time.
func (s *server) checkEncryption(c transport.Config, switchable bool) error {
	name := s.cfg.Transport.Name
	switchable = switchable && s.steps != nil
	if isBuiltin(s.plugs.Transports[name]) || s.tls == nil && !switchable {
		return nil
	}
	probe := tlsprobe.Probe{Open: s.plugs.Transports[name], Config: c, Hosts: s.cfg.hosts()}
	result, err := probe.Check()
	if err != nil && s.tls != nil {
		return cmdline.Usagef("the transport %s cannot be used with TLS: %w; it must use the Config.TLS of each Open for every connection that it dials or accepts, or else choose another -transport", name, err)
	}
	s.anonymousPeers = err == nil && !result.Mutual
	if err == nil && switchable {
		result, err = probe.CheckSwitch()
		s.anonymousPeers = s.anonymousPeers || err == nil && !result.Mutual
	}
	if err != nil {
		s.steps.unusable = fmt.Errorf("the transport %s cannot switch to TLS: %w; it must use the TLS of its Config and of SetEncryption for every connection that it dials or accepts", name, err)
	}
	return nil
}

// isBuiltin reports whether open is one of keyval's transports, whose tests run the same checks.
func isBuiltin(open transport.Opener) bool {
	for _, builtin := range plugs.Builtin().Transports {
		if reflect.ValueOf(open).Pointer() == reflect.ValueOf(builtin).Pointer() {
			return true
		}
	}
	return false
}

// logEncrypted reports that the transport has begun to require TLS.
func (s *server) logEncrypted() {
	switch addr := s.cfg.peerRaftAddr(); {
	case s.cfg.Certs.Auto:
		s.log.Warn("Raft's connections are encrypted, but peers are not authenticated: restrict them to a trusted network, or give certificates", "raft_addr", addr)
	case s.anonymousPeers:
		s.log.Warn("Raft's connections are encrypted, but the transport does not ask peers for certificates of this cluster: restrict them to a trusted network, or make it use the ClientAuth of Config.TLS", "raft_addr", addr)
	default:
		s.log.Info("Raft's connections are encrypted", "raft_addr", addr)
	}
}

// https connects a node that serves HTTPS to its peers, which do too. TLS is added by the dialer,
// so URLs of peers still begin with http://.
type https struct {
	*certs.HTTPS
	net   net.Dialer
	names sync.Map // maps an IP address to the host name that resolved to it
}

// openHTTPS sets up TLS for the HTTP port, if certificates are configured.
func (s *server) openHTTPS() error {
	addr := s.cfg.peerHTTPAddr()
	if s.cfg.HTTPS == (HTTPS{}) {
		if address.IsRemote(addr) {
			s.log.Warn("HTTP is not encrypted, and anyone who can reach this address can read and write everything: restrict it to a trusted network, or give certificates with -http-cert, -http-key and -http-ca",
				"http_addr", addr)
		}
		return nil
	}
	source, err := s.openHTTPSFiles(addr)
	if err != nil {
		return cmdline.Usagef("HTTPS: %w", err)
	}
	if s.cfg.HTTPS.Clients == "" && address.IsRemote(addr) {
		s.log.Warn("anyone who can reach this address can read and write everything: restrict it to a trusted network, or require client certificates with -http-ca",
			"http_addr", addr)
	}
	s.https = newHTTPS(source)
	s.onClose(source.Close)
	return nil
}

// openHTTPSFiles loads the HTTPS certificates for addr, or creates a self-signed one.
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

// client returns the HTTP client for requests between nodes.
func (h *https) client() *http.Client {
	return membership.NewHTTP(h.dial)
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
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	conn, err := (&tls.Dialer{NetDialer: &h.net, Config: h.Client(host, others...)}).DialContext(ctx, network, addr)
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

// identifyPeers sets the options that depend on certificates: Dial, PeerNode, CertificateUser and
// Encryption.
func (s *server) identifyPeers(o *httpapi.Options) {
	if s.steps != nil {
		o.Dial = s.steps.dialWith(&net.Dialer{Timeout: 2 * time.Second, KeepAlive: 15 * time.Second})
		o.PeerNode, o.Encryption = s.steps.peerNode, s.steps
	} else if s.https != nil {
		o.Dial = s.https.dial
		if s.https.TellsNodes() {
			o.PeerNode = s.peerNode
		}
		if s.cfg.HTTPS.Clients != "" {
			o.CertificateUser = s.certificateUser
		}
	}
}

// openGate serves h behind the checks of node certificates, which catch up with barrier. When the
// node's certificate or encryption changes, reconnect must replace its stream to the leader.
func (s *server) openGate(h http.Handler, checker *credentials.Checker, barrier func(context.Context, node.ReadOptions) error, reconnect func()) {
	if s.steps == nil {
		s.gate.serve(h)
		return
	}
	s.steps.inPlain, s.steps.checker, s.steps.barrier, s.steps.reconnect = h, checker, barrier, reconnect
	s.steps.serve()
}
