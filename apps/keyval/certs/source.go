package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"
)

// Source follows the certificates that a node's Raft has. Files that change are taken over
// while it runs, for connections that begin from then on; files that no peer would accept
// are logged, and those before stay in use.
type Source struct {
	files    Files
	verify   Verify
	host     string
	refuse   Refuser
	current  atomic.Pointer[tls.Config]
	follower follower[contents]
}

// Options are what a Source can do without.
type Options struct {
	// Verify is VerifyName if it is empty.
	Verify Verify

	// Host is where peers dial this node. A certificate that does not name it is
	// refused, where peers would do so. Empty checks nothing.
	Host string

	// Refuse keeps out some whose certificates are right. Nil lets in all.
	Refuse Refuser

	// Logger receives what changes, and what is wrong with it. Nil discards it.
	Logger *slog.Logger
}

// A Refuser says why a peer is not let in whose certificate is right, or nothing.
type Refuser interface {
	Refuse(cert *x509.Certificate) error
}

// Open reads f and watches it until Close.
func Open(f Files, o Options) (*Source, error) {
	s := &Source{files: f, verify: o.Verify, host: o.Host, refuse: o.Refuse}
	if s.verify == "" {
		s.verify = VerifyName
	}
	s.follower = follower[contents]{
		cert: f.Cert, whose: "this node's certificate", refuse: "no peer talks to it",
		read: func() (contents, error) { return read(f) }, use: s.use, log: o.Logger,
	}
	if err := s.follower.start(); err != nil {
		return nil, err
	}
	s.follower.log.Info("Raft's connections are encrypted", "cert", f.Cert, "expires", s.current.Load().Certificates[0].Leaf.NotAfter, "verify", s.verify)
	return s, nil
}

// Close ends the watch. The settings stay valid.
func (s *Source) Close() error {
	s.follower.close()
	return nil
}

// Refresh does not wait for the next look at the files. It returns when they are in use, if they can be.
func (s *Source) Refresh(ctx context.Context) error { return s.follower.refresh(ctx) }

// TLS returns the settings for both ends of a node's connections. Its
// GetConfigForClient returns those of the moment.
func (s *Source) TLS() *tls.Config {
	conf := s.current.Load().Clone()
	conf.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return s.current.Load(), nil }
	conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &s.current.Load().Certificates[0], nil
	}
	return conf
}

func (s *Source) use(c contents) (*x509.Certificate, error) {
	conf, own, err := s.settings(c)
	if err == nil {
		s.current.Store(conf)
	}
	return own, err
}

// Verify says what a node checks of a peer that it dials, beside that its
// certificate is from the CA. Of a peer that calls, no more than that is checked:
// all that is known of it is what it says itself.
type Verify string

const (
	// VerifyName asks for a certificate that names the host which was dialled, in
	// its subject alternative names, as HTTPS does.
	VerifyName Verify = "name"

	// VerifyCA takes any certificate of the CA.
	VerifyCA Verify = "ca"
)

// settings are the TLS settings that c makes, for both ends of a connection, and
// this node's certificate. What peers would refuse is an error here.
func (s *Source) settings(c contents) (*tls.Config, *x509.Certificate, error) {
	trusted, err := authorities(c.ca)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", s.files.CA, err)
	}
	pool := poolOf(trusted...)
	pair, err := c.keyPair(s.files)
	if err != nil {
		return nil, nil, err
	}
	if err := s.checkOwn(pair, pool); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", s.files.Cert, err)
	}
	conf := &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{pair},
		RootCAs:      pool,
		ClientCAs:    pool,
		ClientAuth:   tls.RequireAndVerifyClientCert,
		// A resumed session would bring back a certificate of before.
		SessionTicketsDisabled: true,
		// Shown even to a peer that does not ask for one of this CA, which can then
		// say what is wrong with it.
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil },
	}
	// A node's certificate is for servers, too. One that is for clients alone, and was issued
	// by the same authority, lets nobody pass for a node.
	conf.VerifyConnection = func(state tls.ConnectionState) error {
		if err := verify(state.PeerCertificates, pool, x509.ExtKeyUsageServerAuth); err != nil || s.refuse == nil {
			return err
		}
		return s.refuse.Refuse(state.PeerCertificates[0])
	}
	conf.InsecureSkipVerify = s.verify == VerifyCA //nolint:gosec // VerifyConnection does it, without the name
	return conf, pair.Leaf, nil
}

// checkOwn sees that peers will take this node's certificate.
func (s *Source) checkOwn(pair tls.Certificate, pool *x509.CertPool) error {
	chain, err := chainOf(pair)
	if err != nil {
		return err
	}
	if err := inTime(pair.Leaf); err != nil {
		return err
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		err := verify(chain, pool, usage)
		if errors.As(err, new(x509.UnknownAuthorityError)) {
			return fmt.Errorf("it is not from an authority in %s", s.files.CA)
		}
		if invalid := (x509.CertificateInvalidError{}); errors.As(err, &invalid) && invalid.Reason == x509.IncompatibleUsage {
			return errors.New("it must be for both servers and clients (extended key usage serverAuth and clientAuth): a node is both")
		}
		if err != nil {
			return err
		}
	}
	if s.verify == VerifyName && s.host != "" {
		if err := pair.Leaf.VerifyHostname(s.host); err != nil {
			return fmt.Errorf("it does not name %s, where peers dial this node: issue one that does, or have every node check the authority alone with -raft-verify=ca (%w)", s.host, err)
		}
	}
	return nil
}

// verify checks that the first of chain is from an authority in pool and is for a usage.
func verify(chain []*x509.Certificate, pool *x509.CertPool, usage x509.ExtKeyUsage) error {
	return verifyAt(chain, pool, usage, time.Now())
}

func verifyAt(chain []*x509.Certificate, pool *x509.CertPool, usage x509.ExtKeyUsage, at time.Time) error {
	if len(chain) == 0 {
		return errors.New("the peer has no certificate")
	}
	between := x509.NewCertPool()
	for _, cert := range chain[1:] {
		between.AddCert(cert)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: pool, Intermediates: between, KeyUsages: []x509.ExtKeyUsage{usage}, CurrentTime: at})
	return err
}
