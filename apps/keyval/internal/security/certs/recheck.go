package certs

// TLS verifies a certificate only during the handshake. This file checks those of open connections.

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"sync"
	"time"
)

// peerCache makes it cheap to verify the certificates of peers several times per second.
type peerCache struct {
	mu sync.Mutex
	// intermediates have led to a trusted CA in a handshake. A transport keeps only its peer's leaf.
	intermediates []*x509.Certificate
	roots         *x509.CertPool                  // by which the leaves in until were verified
	until         map[[sha256.Size]byte]time.Time // when each expires
}

// remember keeps the intermediates of verified chains. The most recently used come last.
func (p *peerCache) remember(chains [][]*x509.Certificate) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, chain := range chains {
		for _, cert := range chain[1:max(1, len(chain)-1)] {
			p.intermediates = append(slices.DeleteFunc(p.intermediates, cert.Equal), cert)
		}
	}
	p.intermediates = p.intermediates[max(0, len(p.intermediates)-maxCached):]
}

// CheckPeer returns an error if the certificate of an open connection has expired, or is not from a CA
// that the files contain now. It implements rafttransport.PeerChecker.
func (s *Source) CheckPeer(leaf *x509.Certificate) error {
	p, sum, now := &s.peers, sha256.Sum256(leaf.Raw), time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if roots := s.current.Load().RootCAs; roots != p.roots || len(p.until) >= maxCached {
		p.roots, p.until = roots, map[[sha256.Size]byte]time.Time{}
	}
	if now.Before(p.until[sum]) {
		return nil
	}
	chains, err := verifiedChains(append([]*x509.Certificate{leaf}, p.intermediates...), p.roots, x509.ExtKeyUsageServerAuth, now)
	if err != nil {
		return fmt.Errorf("its certificate is no longer valid: %w", err)
	}
	p.until[sum] = expiryOf(chains)
	return nil
}

// Expiry returns when the verified certificate of a connection's peer expires, or one that it depends
// on. It is zero if none was verified.
func Expiry(state *tls.ConnectionState) time.Time { return expiryOf(state.VerifiedChains) }

// expiryOf returns when the last of the chains becomes invalid.
func expiryOf(chains [][]*x509.Certificate) (last time.Time) {
	for _, chain := range chains {
		first := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if first.NotAfter.After(last) {
			last = first.NotAfter
		}
	}
	return last
}
