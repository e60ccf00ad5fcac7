package certs

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// HTTPSFiles are where a node finds what it serves HTTPS with, all in PEM.
type HTTPSFiles struct {
	Cert string // the node's certificate, and those between it and its authority, which may be the last
	Key  string // its private key

	// Clients are the authorities that clients must have a certificate from. Empty lets
	// everybody in.
	Clients string

	// Nodes are the files of Raft, if it has any. Nodes show each other the certificate there.
	Nodes Files

	// AnyHost has nodes be known by their authority alone, wherever they are.
	AnyHost bool

	// SharedAuthority lets clients have certificates from the authority of Nodes, too. Then none
	// proves that it is a node's.
	SharedAuthority bool

	// MinVersion is the least version of TLS that clients may have; 0 is 1.2.
	MinVersion uint16

	// CipherSuites are the names of those that they may have with TLS 1.2, with commas between:
	// see [ParseSuites]. Empty is what Go takes for safe.
	CipherSuites string
}

// HTTPS follows the certificates that a node serves HTTPS with, as [Source] does for Raft.
type HTTPS struct {
	files  HTTPSFiles
	suites []uint16
	host   string
	// unverified says that nodes are not checked at all.
	unverified bool
	current    atomic.Pointer[httpsSettings]
	follower   follower[httpsContents]
}

type httpsContents struct {
	own   contents // whose authorities are those of clients
	nodes contents
}

type httpsSettings struct {
	serve, dial *tls.Config
	trust       trust
	nodes       verdicts
}

// OpenHTTPS reads f and watches it until Close. Host is where clients and other nodes reach
// this one. A nil logger discards what changes.
func OpenHTTPS(f HTTPSFiles, host string, log *slog.Logger) (*HTTPS, error) {
	suites, err := ParseSuites(f.CipherSuites)
	if err != nil {
		return nil, err
	}
	h := &HTTPS{files: f, suites: suites, host: host}
	h.follower = follower[httpsContents]{
		cert: f.Cert, whose: "the certificate for HTTPS", refuse: "no client talks to this node",
		read: h.read, use: h.use, log: log,
	}
	if err := h.follower.start(); err != nil {
		return nil, err
	}
	return h, nil
}

// Close ends the watch. The settings stay valid.
func (h *HTTPS) Close() error {
	if !h.unverified {
		h.follower.close()
	}
	return nil
}

// Refresh is that of [Source].
func (h *HTTPS) Refresh(ctx context.Context) error { return h.follower.refresh(ctx) }

// Server returns the settings for those who connect. Its GetConfigForClient returns those of
// the moment.
func (h *HTTPS) Server() *tls.Config {
	conf := h.current.Load().serve.Clone()
	conf.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return h.current.Load().serve, nil }
	return conf
}

// Client returns the settings of the moment for a connection to another node. Its
// certificate must have one of these names.
func (h *HTTPS) Client(name string, others ...string) *tls.Config {
	conf := h.current.Load().dial.Clone()
	conf.ServerName = name
	if h.unverified || len(others) == 0 && !h.files.AnyHost {
		return conf
	}
	conf.InsecureSkipVerify = true //nolint:gosec // VerifyConnection does it, with all the names
	conf.VerifyConnection = func(state tls.ConnectionState) error {
		if err := verify(state.PeerCertificates, conf.RootCAs, x509.ExtKeyUsageServerAuth); err != nil || h.files.AnyHost {
			return err
		}
		err := state.PeerCertificates[0].VerifyHostname(name)
		for _, other := range others {
			if err == nil {
				break
			}
			err = state.PeerCertificates[0].VerifyHostname(other)
		}
		return err
	}
	return conf
}

func (h *HTTPS) read() (c httpsContents, err error) {
	if c.own, err = read(Files{CA: h.files.Clients, Cert: h.files.Cert, Key: h.files.Key}); err != nil {
		return c, err
	}
	c.nodes, err = read(h.files.Nodes)
	return c, err
}

func (h *HTTPS) use(c httpsContents) (*x509.Certificate, error) {
	pair, err := c.own.keyPair(Files{Cert: h.files.Cert, Key: h.files.Key})
	if err != nil {
		return nil, err
	}
	chain, err := chainOf(pair)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", h.files.Cert, err)
	}
	trust, err := h.trust(c)
	if err != nil {
		return nil, err
	}
	roots, err := h.check(chain, trust)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", h.files.Cert, err)
	}
	shown := pair
	if h.files.Nodes.Cert != "" {
		if shown, err = c.nodes.keyPair(h.files.Nodes); err != nil {
			return nil, err
		}
	} else if trust.clients != nil && verify(chain, poolOf(trust.clients...), x509.ExtKeyUsageClientAuth) != nil {
		return nil, fmt.Errorf("%s: the other nodes would not let this one in: without -raft-cert, it must be from an authority in %s and for clients, too", h.files.Cert, h.files.Clients)
	}
	h.current.Store(&httpsSettings{
		serve: serving(pair, trust, h.files.MinVersion, h.suites), trust: trust,
		dial: &tls.Config{
			MinVersion: tls.VersionTLS13, RootCAs: roots,
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &shown, nil },
		},
	})
	return pair.Leaf, nil
}

func serving(pair tls.Certificate, t trust, least uint16, suites []uint16) *tls.Config {
	conf := &tls.Config{
		MinVersion:   max(tls.VersionTLS12, least),
		CipherSuites: suites,
		Certificates: []tls.Certificate{pair},
		NextProtos:   []string{"h2", "http/1.1"},
	}
	if t.clients != nil {
		// Whoever shows none is told so in HTTP, which explains more than TLS can.
		conf.ClientAuth = tls.VerifyClientCertIfGiven
		conf.ClientCAs = poolOf(append(t.nodes[:len(t.nodes):len(t.nodes)], t.clients...)...)
		// A resumed session would bring back a certificate of before.
		conf.SessionTicketsDisabled = true
	} else if t.nodes != nil {
		// Nodes prove who they are, and clients may have certificates of their own.
		conf.ClientAuth, conf.ClientCAs = tls.RequestClientCert, poolOf(t.nodes...)
	}
	return conf
}

// trust is who vouches for nodes, and who for clients. Nil is nobody.
type trust struct {
	nodes, clients []*x509.Certificate
	shared         bool // by some authority
}

func (h *HTTPS) trust(c httpsContents) (t trust, err error) {
	if h.files.Nodes.CA != "" {
		if t.nodes, err = authorities(c.nodes.ca); err != nil {
			return t, fmt.Errorf("%s: %w", h.files.Nodes.CA, err)
		}
	}
	if h.files.Clients == "" {
		return t, nil
	}
	if t.clients, err = authorities(c.own.ca); err != nil {
		return t, fmt.Errorf("%s: %w", h.files.Clients, err)
	}
	for _, ca := range t.clients {
		if _, err := ca.Verify(x509.VerifyOptions{Roots: poolOf(t.nodes...), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}); err != nil {
			continue
		}
		if t.shared = true; !h.files.SharedAuthority {
			return t, fmt.Errorf("%s has the authority of Raft's certificates, %s, too: each client could pass for a node; give clients an authority of their own, such as one of keyval cert init",
				h.files.Clients, ca.Subject)
		}
	}
	return t, nil
}

// check sees that clients and nodes will take this node's certificate. It returns the
// authorities that nodes check each other against: the first set that knows this one's, since
// the others have theirs from the same. Nil is the system's.
func (h *HTTPS) check(chain []*x509.Certificate, t trust) (roots *x509.CertPool, err error) {
	if err := inTime(chain[0]); err != nil {
		return nil, err
	}
	if h.host != "" {
		if err := chain[0].VerifyHostname(h.host); err != nil {
			return nil, fmt.Errorf("it does not name %s, where clients and other nodes reach this one: issue one that does, or name another host with -haddr-adv (%w)", h.host, err)
		}
	}
	own := append([]*x509.Certificate{}, t.clients...)
	for _, cert := range chain {
		if cert.CheckSignatureFrom(cert) == nil || len(chain) == 1 && isSelfSigned(cert) {
			own = append(own, cert)
		}
	}
	for _, roots := range []*x509.CertPool{poolOf(t.nodes...), poolOf(own...), nil} {
		if err = verify(chain, roots, x509.ExtKeyUsageServerAuth); err == nil {
			return roots, nil
		}
		if !errors.As(err, new(x509.UnknownAuthorityError)) {
			break
		}
	}
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		return nil, errors.New("other nodes could not check it: it is not from the authority in -raft-ca or -http-ca, nor from one that the system trusts; put the certificate of its authority behind it in the same file")
	}
	if invalid := (x509.CertificateInvalidError{}); errors.As(err, &invalid) && invalid.Reason == x509.IncompatibleUsage {
		return nil, errors.New("it must be for servers (extended key usage serverAuth)")
	}
	return nil, err
}

// isSelfSigned says whether a certificate that is no authority's vouches for itself.
func isSelfSigned(c *x509.Certificate) bool {
	return c.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}

// verdicts are certificates of nodes that were found right, since a node sends many requests. A
// connection that was resumed shows its certificate again, so all are checked each time.
type verdicts struct {
	mu    sync.Mutex
	right map[[sha256.Size]byte]struct{}

	issuers map[[sha256.Size]byte]*x509.Certificate
}

// maxVerdicts bounds how many are remembered: more than there are nodes.
const maxVerdicts = 1000

// TellsNodes says whether a certificate proves that it is a node's.
func (h *HTTPS) TellsNodes() bool { return h.current.Load().tellsNodes() }

func (s *httpsSettings) tellsNodes() bool { return s.trust.nodes != nil && !s.trust.shared }

// Node returns the certificate of the node that has connected. It is nil for who is none: only
// where Raft has certificates, of an authority of their own, can nodes be told from others.
func (h *HTTPS) Node(state *tls.ConnectionState) *x509.Certificate {
	s := h.current.Load()
	if !s.tellsNodes() || state == nil || len(state.PeerCertificates) == 0 {
		return nil
	}
	cert, now := state.PeerCertificates[0], time.Now()
	if now.After(cert.NotAfter) || now.Before(cert.NotBefore) {
		return nil
	}
	sum := sha256.Sum256(cert.Raw)
	s.nodes.mu.Lock()
	defer s.nodes.mu.Unlock()
	if _, known := s.nodes.right[sum]; known {
		return cert
	}
	if verify(state.PeerCertificates, poolOf(s.trust.nodes...), x509.ExtKeyUsageServerAuth) != nil {
		return nil
	}
	if s.nodes.right == nil || len(s.nodes.right) >= maxVerdicts {
		s.nodes.right = map[[sha256.Size]byte]struct{}{}
	}
	s.nodes.right[sum] = struct{}{}
	return cert
}

// Issuer returns the authority of nodes that has signed leaf itself, or nil. It checks nothing else, not
// even whether leaf has expired.
func (h *HTTPS) Issuer(leaf *x509.Certificate) *x509.Certificate {
	s, sum := h.current.Load(), sha256.Sum256(leaf.Raw)
	s.nodes.mu.Lock()
	issuer := s.nodes.issuers[sum]
	s.nodes.mu.Unlock()
	if issuer != nil {
		return issuer
	}
	// A cross-signed certificate has the key of an authority, and another fingerprint.
	at := slices.IndexFunc(s.trust.nodes, func(a *x509.Certificate) bool {
		return leaf.CheckSignatureFrom(a) == nil && a.CheckSignatureFrom(a) == nil
	})
	if at < 0 {
		return nil
	}
	s.nodes.mu.Lock()
	defer s.nodes.mu.Unlock()
	if s.nodes.issuers == nil || len(s.nodes.issuers) >= maxVerdicts {
		s.nodes.issuers = map[[sha256.Size]byte]*x509.Certificate{}
	}
	s.nodes.issuers[sum] = s.trust.nodes[at]
	return s.trust.nodes[at]
}

// EndedNode is [HTTPS.Node] for a certificate that was right until it ended.
func (h *HTTPS) EndedNode(state *tls.ConnectionState) *x509.Certificate {
	s := h.current.Load()
	if !s.tellsNodes() || state == nil || len(state.PeerCertificates) == 0 {
		return nil
	}
	cert := state.PeerCertificates[0]
	if time.Now().Before(cert.NotAfter) || verifyAt(state.PeerCertificates, poolOf(s.trust.nodes...), x509.ExtKeyUsageServerAuth, cert.NotAfter) != nil {
		return nil
	}
	return cert
}

// User is the common name in the certificate of a client, if there is an authority for clients.
func (h *HTTPS) User(state *tls.ConnectionState) (name string, ok bool) {
	s := h.current.Load()
	if s.trust.clients == nil || state == nil || len(state.VerifiedChains) == 0 || h.Node(state) != nil {
		return "", false
	}
	name = state.PeerCertificates[0].Subject.CommonName
	return name, name != "" && slices.ContainsFunc(state.VerifiedChains, func(chain []*x509.Certificate) bool {
		return slices.ContainsFunc(s.trust.clients, chain[len(chain)-1].Equal)
	})
}

// ParseSuites returns the cipher suites whose names stand in list, with commas between. Those that
// are not secure any more are left out. An empty list is nil.
func ParseSuites(list string) (ids []uint16, err error) {
	if list == "" {
		return nil, nil
	}
	secure := tls.CipherSuites()
	for name := range strings.SplitSeq(list, ",") {
		named := func(s *tls.CipherSuite) bool { return s.Name == strings.TrimSpace(name) }
		if i := slices.IndexFunc(secure, named); i >= 0 {
			ids = append(ids, secure[i].ID)
		} else if !slices.ContainsFunc(tls.InsecureCipherSuites(), named) {
			return nil, fmt.Errorf("there is no cipher suite %q: take names such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", name)
		}
	}
	if ids == nil {
		return nil, fmt.Errorf("none of the cipher suites %s is secure any more", list)
	}
	return ids, nil
}
