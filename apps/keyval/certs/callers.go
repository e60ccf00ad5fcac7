package certs

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"sync"
	"time"
)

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
