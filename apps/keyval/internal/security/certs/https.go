package certs

import (
	"bytes"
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

// HTTPSFiles are the PEM files and TLS options of a node's HTTP port.
type HTTPSFiles struct {
	Cert string // the node's certificate, followed by any intermediates and optionally the CA
	Key  string // its private key

	// Clients holds the CAs for client certificates. If it is empty, all clients are admitted.
	Clients string

	// Nodes are Raft's files, if any. Nodes present that certificate to each other.
	Nodes Files

	// AnyHost verifies only the issuer of a node's certificate, not its host name.
	AnyHost bool

	// SharedAuthority allows client certificates from the CA of Nodes. A certificate then no longer
	// proves that its holder is a node.
	SharedAuthority bool

	// ClientsOnly says that other nodes need not call this port. The certificate is then accepted even
	// if they could not verify it.
	ClientsOnly bool

	// MinVersion is the minimum TLS version for clients; 0 means 1.2.
	MinVersion uint16

	// CipherSuites is a comma-separated list of the suites allowed with TLS 1.2; see [ParseSuites].
	// If it is empty, Go's defaults apply.
	CipherSuites string
}

// HTTPS provides and reloads the certificates of a node's HTTP port, as [Source] does for Raft.
type HTTPS struct {
	files  HTTPSFiles
	suites []uint16
	host   string
	// unverified disables all verification of nodes.
	unverified bool
	current    atomic.Pointer[httpsSettings]
	reloader   reloader[httpsContents]
}

type httpsContents struct {
	own   contents // its ca holds the client CAs
	nodes contents
}

type httpsSettings struct {
	serve, dial *tls.Config
	trust       trust
	nodes       verifyCache
	replaced    chan struct{} // nil if the settings never are
}

// OpenHTTPS reads f and watches it until Close. host is where clients and other nodes reach this
// one. A nil log discards messages.
func OpenHTTPS(f HTTPSFiles, host string, log *slog.Logger) (*HTTPS, error) {
	suites, err := ParseSuites(f.CipherSuites)
	if err != nil {
		return nil, err
	}
	h := &HTTPS{files: f, suites: suites, host: host}
	h.reloader = reloader[httpsContents]{
		cert: f.Cert, whose: "the certificate for HTTPS", refuse: "clients will reject this node",
		read: h.read, use: h.use, log: log,
	}
	if err := h.reloader.start(); err != nil {
		return nil, err
	}
	return h, nil
}

// Close stops watching the files. The configurations stay valid.
func (h *HTTPS) Close() error {
	if !h.unverified {
		h.reloader.close()
	}
	return nil
}

// Refresh is like [Source.Refresh].
func (h *HTTPS) Refresh(ctx context.Context) error { return h.reloader.refresh(ctx) }

// Server returns the server's TLS configuration. Its GetConfigForClient always returns the current
// one.
func (h *HTTPS) Server() *tls.Config {
	conf := h.current.Load().serve.Clone()
	conf.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return h.current.Load().serve, nil }
	return conf
}

// Client returns the current TLS configuration for dialing another node, whose certificate must
// match one of the names.
func (h *HTTPS) Client(name string, others ...string) *tls.Config {
	conf := h.current.Load().dial.Clone()
	conf.ServerName = name
	if h.unverified || len(others) == 0 && !h.files.AnyHost {
		return conf
	}
	conf.InsecureSkipVerify = true // VerifyConnection does it, with all the names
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
	} else if trust.clients != nil && !h.files.ClientsOnly && verify(chain, poolOf(trust.clients...), x509.ExtKeyUsageClientAuth) != nil {
		return nil, fmt.Errorf("%s: the other nodes would reject this one: without -raft-cert, it must be from a CA in %s and valid for clients too", h.files.Cert, h.files.Clients)
	}
	old := h.current.Swap(&httpsSettings{
		serve: serving(pair, trust, h.files.MinVersion, h.suites), trust: trust, replaced: make(chan struct{}),
		dial: &tls.Config{
			MinVersion: tls.VersionTLS13, RootCAs: roots,
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &shown, nil },
		},
	})
	if old != nil {
		close(old.replaced)
	}
	return pair.Leaf, nil
}

func serving(pair tls.Certificate, t trust, minVersion uint16, suites []uint16) *tls.Config {
	conf := &tls.Config{
		MinVersion:   max(tls.VersionTLS12, minVersion),
		CipherSuites: suites,
		Certificates: []tls.Certificate{pair},
		NextProtos:   []string{"h2", "http/1.1"},
	}
	if t.clients != nil {
		// A client without a certificate gets an HTTP error, which explains more than a TLS alert.
		conf.ClientAuth = tls.VerifyClientCertIfGiven
		conf.ClientCAs = poolOf(append(t.nodes[:len(t.nodes):len(t.nodes)], t.clients...)...)
		// A resumed session would bring back an old certificate.
		conf.SessionTicketsDisabled = true
	} else if t.nodes != nil {
		// Nodes prove who they are, and clients may have certificates of their own.
		conf.ClientAuth, conf.ClientCAs = tls.RequestClientCert, poolOf(t.nodes...)
	}
	return conf
}

// trust holds the CAs for nodes and for clients. A nil list trusts none.
type trust struct {
	nodes, clients []*x509.Certificate
	shared         bool // a CA is trusted for both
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
			return t, fmt.Errorf("%s also contains Raft's CA, %s: any client could pose as a node; give clients their own CA, for example from keyval cert init",
				h.files.Clients, ca.Subject)
		}
	}
	return t, nil
}

// check verifies that clients and nodes will accept this node's certificate. It returns the roots
// for verifying other nodes: the first set that verifies this one, since all nodes use the same CA.
// Nil means the system's roots.
func (h *HTTPS) check(chain []*x509.Certificate, t trust) (roots *x509.CertPool, err error) {
	if err := checkValidity(chain[0]); err != nil {
		return nil, err
	}
	if h.host != "" && !h.files.ClientsOnly {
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
		if h.files.ClientsOnly {
			return nil, nil
		}
		return nil, errors.New("other nodes could not verify it: it is not from the CA in -raft-ca or -http-ca, nor from one that the system trusts; append its CA's certificate to the same file")
	}
	if invalid := (x509.CertificateInvalidError{}); errors.As(err, &invalid) && invalid.Reason == x509.IncompatibleUsage {
		return nil, errors.New("it must be for servers (extended key usage serverAuth)")
	}
	return nil, err
}

// isSelfSigned reports whether c is signed by its own key, even if it is not a CA.
func isSelfSigned(c *x509.Certificate) bool {
	return c.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}

// verifyCache caches verified node certificates, since a node sends many requests. A resumed
// connection presents its old certificate again, so the certificate is checked for every request.
type verifyCache struct {
	mu       sync.Mutex
	verified map[[sha256.Size]byte]time.Time // when each expires, or a certificate that it depends on

	issuers map[[sha256.Size]byte]*x509.Certificate
}

// maxCached limits the cache. It is larger than any cluster.
const maxCached = 1000

// IdentifiesNodes reports whether certificates distinguish nodes from clients.
func (h *HTTPS) IdentifiesNodes() bool { return h.current.Load().identifiesNodes() }

func (s *httpsSettings) identifiesNodes() bool { return s.trust.nodes != nil && !s.trust.shared }

// Node returns the peer's certificate if the peer is a node, and nil otherwise. Nodes can be told
// from clients only if Raft uses certificates from a separate CA.
func (h *HTTPS) Node(state *tls.ConnectionState) *x509.Certificate {
	s := h.current.Load()
	if !s.identifiesNodes() || state == nil || len(state.PeerCertificates) == 0 {
		return nil
	}
	cert, now := state.PeerCertificates[0], time.Now()
	if now.After(cert.NotAfter) || now.Before(cert.NotBefore) {
		return nil
	}
	sum := sha256.Sum256(cert.Raw)
	s.nodes.mu.Lock()
	defer s.nodes.mu.Unlock()
	if now.Before(s.nodes.verified[sum]) {
		return cert
	}
	chains, err := verifiedChains(state.PeerCertificates, poolOf(s.trust.nodes...), x509.ExtKeyUsageServerAuth, now)
	if err != nil {
		return nil
	}
	if s.nodes.verified == nil || len(s.nodes.verified) >= maxCached {
		s.nodes.verified = map[[sha256.Size]byte]time.Time{}
	}
	s.nodes.verified[sum] = expiryOf(chains)
	return cert
}

// Issuer returns the node CA that directly signed leaf, or nil. It checks nothing else, not even
// whether leaf has expired.
func (h *HTTPS) Issuer(leaf *x509.Certificate) *x509.Certificate {
	s, sum := h.current.Load(), sha256.Sum256(leaf.Raw)
	s.nodes.mu.Lock()
	issuer := s.nodes.issuers[sum]
	s.nodes.mu.Unlock()
	if issuer != nil {
		return issuer
	}
	// A cross-signed certificate has the same key as a CA, but a different fingerprint.
	at := slices.IndexFunc(s.trust.nodes, func(a *x509.Certificate) bool {
		return leaf.CheckSignatureFrom(a) == nil && a.CheckSignatureFrom(a) == nil
	})
	if at < 0 {
		return nil
	}
	s.nodes.mu.Lock()
	defer s.nodes.mu.Unlock()
	if s.nodes.issuers == nil || len(s.nodes.issuers) >= maxCached {
		s.nodes.issuers = map[[sha256.Size]byte]*x509.Certificate{}
	}
	s.nodes.issuers[sum] = s.trust.nodes[at]
	return s.trust.nodes[at]
}

// ExpiredNode is like [HTTPS.Node], for a certificate that was valid but has expired.
func (h *HTTPS) ExpiredNode(state *tls.ConnectionState) *x509.Certificate {
	s := h.current.Load()
	if !s.identifiesNodes() || state == nil || len(state.PeerCertificates) == 0 {
		return nil
	}
	cert := state.PeerCertificates[0]
	if time.Now().Before(cert.NotAfter) || verifyAt(state.PeerCertificates, poolOf(s.trust.nodes...), x509.ExtKeyUsageServerAuth, cert.NotAfter) != nil {
		return nil
	}
	return cert
}

// User returns the common name in a client's certificate, if a client CA is configured and the
// certificate is still valid.
func (h *HTTPS) User(state *tls.ConnectionState) (name string, ok bool) {
	s := h.current.Load()
	if s.trust.clients == nil || state == nil || len(state.VerifiedChains) == 0 || h.Node(state) != nil {
		return "", false
	}
	name = state.PeerCertificates[0].Subject.CommonName
	return name, name != "" && isFrom(s.trust.clients, state) && !time.Now().After(Expiry(state))
}

// isFrom reports whether one of cas has verified a client. A CA whose certificate was renewed is still
// the same.
func isFrom(cas []*x509.Certificate, state *tls.ConnectionState) bool {
	return slices.ContainsFunc(state.VerifiedChains, func(chain []*x509.Certificate) bool {
		root := chain[len(chain)-1]
		return slices.ContainsFunc(cas, func(ca *x509.Certificate) bool {
			return bytes.Equal(ca.RawSubject, root.RawSubject) && bytes.Equal(ca.RawSubjectPublicKeyInfo, root.RawSubjectPublicKeyInfo)
		})
	})
}

// Withdrawn reports whether a client was verified by a CA that the files no longer contain.
func (h *HTTPS) Withdrawn(state *tls.ConnectionState) bool {
	t := h.current.Load().trust
	return len(state.VerifiedChains) > 0 && !isFrom(t.clients, state) && !isFrom(t.nodes, state)
}

// Replaced returns a channel that is closed when the current certificates are replaced.
func (h *HTTPS) Replaced() <-chan struct{} { return h.current.Load().replaced }

// ParseSuites parses a comma-separated list of cipher suites, and drops the insecure ones. It
// returns nil for an empty list.
func ParseSuites(list string) (ids []uint16, err error) {
	if list == "" {
		return nil, nil
	}
	secure := tls.CipherSuites()
	for name := range strings.SplitSeq(list, ",") {
		if name = strings.TrimSpace(name); strings.HasSuffix(name, "_CHACHA20_POLY1305") { // Go's former names
			name += "_SHA256"
		}
		named := func(s *tls.CipherSuite) bool { return s.Name == name }
		if i := slices.IndexFunc(secure, named); i >= 0 {
			ids = append(ids, secure[i].ID)
		} else if !slices.ContainsFunc(tls.InsecureCipherSuites(), named) {
			return nil, fmt.Errorf("there is no cipher suite %q: use names such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", name)
		}
	}
	if ids == nil {
		return nil, fmt.Errorf("none of the cipher suites %s is secure any more", list)
	}
	return ids, nil
}
