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

// Source provides the certificates for a node's Raft connections. It applies changed files to new
// connections while the node runs. If peers would reject the new files, it logs an error and keeps
// the previous ones.
type Source struct {
	files    Files
	verify   Verify
	host     string
	refuse   Refuser
	current  atomic.Pointer[tls.Config]
	reloader reloader[contents]
	peers    peerCache
}

// Options are the optional settings of a Source.
type Options struct {
	// Verify defaults to VerifyName.
	Verify Verify

	// Host is where peers dial this node. A certificate that does not match it is rejected if peers
	// would reject it. If Host is empty, nothing is checked.
	Host string

	// Refuse can reject peers whose certificates are valid. Nil admits all of them.
	Refuse Refuser

	// Logger receives reloads and their errors. Nil discards them.
	Logger *slog.Logger
}

// A Refuser returns an error to reject a peer whose certificate is valid, or nil to admit it.
type Refuser interface {
	Refuse(cert *x509.Certificate) error
}

// Open reads f and watches it until Close.
func Open(f Files, o Options) (*Source, error) {
	s := &Source{files: f, verify: o.Verify, host: o.Host, refuse: o.Refuse}
	if s.verify == "" {
		s.verify = VerifyName
	}
	s.reloader = reloader[contents]{
		cert: f.Cert, whose: "this node's certificate", refuse: "peers will reject it",
		read: func() (contents, error) { return read(f) }, use: s.use, log: o.Logger,
	}
	if err := s.reloader.start(); err != nil {
		return nil, err
	}
	s.reloader.log.Info("loaded the certificate for Raft", "cert", f.Cert, "expires", s.current.Load().Certificates[0].Leaf.NotAfter, "verify", s.verify)
	return s, nil
}

// Close stops watching the files. The configuration stays valid.
func (s *Source) Close() error {
	s.reloader.close()
	return nil
}

// Refresh checks the files now. It returns once they are in use, if they are usable.
func (s *Source) Refresh(ctx context.Context) error { return s.reloader.refresh(ctx) }

// TLS returns the configuration for both ends of a node's connections. Its GetConfigForClient
// always returns the current one.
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

// Verify selects what a node checks when it dials a peer, besides that the certificate is from the
// CA. For incoming connections only the CA is checked, since there is no expected name.
type Verify string

const (
	// VerifyName requires the dialed host among the certificate's subject alternative names, as
	// HTTPS does.
	VerifyName Verify = "name"

	// VerifyCA accepts any certificate from the CA.
	VerifyCA Verify = "ca"
)

// settings builds the TLS configuration for both ends of a connection from c, and also returns this
// node's certificate. It fails if peers would reject that certificate.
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
		// A resumed session would bring back an old certificate.
		SessionTicketsDisabled: true,
		// Present the certificate even if the peer asks for another CA, so that the peer can report
		// what is wrong with it.
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil },
	}
	// A node's certificate must also be valid for servers, so that a client-only certificate from
	// the same CA cannot pose as a node.
	conf.VerifyConnection = func(state tls.ConnectionState) error {
		chains, err := verifiedChains(state.PeerCertificates, pool, x509.ExtKeyUsageServerAuth, time.Now())
		if s.peers.remember(chains); err != nil || s.refuse == nil {
			return err
		}
		return s.refuse.Refuse(state.PeerCertificates[0])
	}
	conf.InsecureSkipVerify = s.verify == VerifyCA // VerifyConnection does it, without the name
	return conf, pair.Leaf, nil
}

// checkOwn verifies that peers will accept this node's certificate.
func (s *Source) checkOwn(pair tls.Certificate, pool *x509.CertPool) error {
	chain, err := chainOf(pair)
	if err != nil {
		return err
	}
	if err := checkValidity(pair.Leaf); err != nil {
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
			return fmt.Errorf("it does not name %s, where peers dial this node: issue one that does, or check only the CA with -raft-verify=ca on every node (%w)", s.host, err)
		}
	}
	return nil
}

// verify checks that chain[0] is issued by a CA in pool and valid for usage.
func verify(chain []*x509.Certificate, pool *x509.CertPool, usage x509.ExtKeyUsage) error {
	return verifyAt(chain, pool, usage, time.Now())
}

func verifyAt(chain []*x509.Certificate, pool *x509.CertPool, usage x509.ExtKeyUsage, at time.Time) error {
	_, err := verifiedChains(chain, pool, usage, at)
	return err
}

func verifiedChains(chain []*x509.Certificate, pool *x509.CertPool, usage x509.ExtKeyUsage, at time.Time) ([][]*x509.Certificate, error) {
	if len(chain) == 0 {
		return nil, errors.New("the peer has no certificate")
	}
	intermediates := x509.NewCertPool()
	for _, cert := range chain[1:] {
		intermediates.AddCert(cert)
	}
	return chain[0].Verify(x509.VerifyOptions{Roots: pool, Intermediates: intermediates, KeyUsages: []x509.ExtKeyUsage{usage}, CurrentTime: at})
}
