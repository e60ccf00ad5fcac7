package session

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net"
	"net/url"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/pinned"
)

// LogoutAdvice and the node's URL end the description of a node that no longer accepts logins.
const LogoutAdvice = ": remove the saved login with keyval logout -endpoints "

// Options returns the options for verifying a node's certificate chain. Nil roots means the
// system's.
func Options(shown tls.ConnectionState, roots *x509.CertPool) x509.VerifyOptions {
	between := x509.NewCertPool()
	for _, cert := range shown.PeerCertificates[1:] {
		between.AddCert(cert)
	}
	return x509.VerifyOptions{Roots: roots, Intermediates: between}
}

// UnverifiedRoute returns a route that skips certificate verification. Use it only to fetch certificates,
// never to send requests. It rejects the placeholder of a starting node, which identifies no cluster.
func UnverifiedRoute(endpoints []string) Route {
	return Route{Endpoints: endpoints, Secure: &tls.Config{
		MinVersion:         tls.VersionTLS12,
		InsecureSkipVerify: true, // the caller verifies the certificates
		VerifyConnection: func(state tls.ConnectionState) error {
			if certs.IsPlaceholder(state.PeerCertificates[0]) {
				return pinned.ErrNotReady
			}
			return nil
		},
	}}
}

// Certificates returns the TLS state of the first node that completes a handshake. It sends no
// request.
func Certificates(ctx context.Context, to Route) (shown tls.ConnectionState, err error) {
	r := newNodeDialer(to, func(error) {})
	for _, e := range to.Endpoints {
		u, err := url.Parse(e)
		if err != nil {
			return shown, err
		}
		conn, err := r.dialTLS(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443")))
		if err != nil {
			continue
		}
		defer conn.Close()
		if encrypted, ok := conn.(*tls.Conn); ok {
			return encrypted.ConnectionState(), nil
		}
	}
	if ctx.Err() != nil {
		return shown, ctx.Err()
	}
	return shown, unreachableExit(r.unreachable())
}

// AuthorityIn returns the fingerprint of the CA certificate in a PEM text.
func AuthorityIn(text string) (fingerprint string, err error) {
	block, _ := pem.Decode([]byte(text))
	if block == nil {
		return "", errors.New("the cluster has no certificate authority yet: run this command again in a few seconds")
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return "", err
	}
	return pinned.Fingerprint(cert), nil
}

// ValidAt reports whether a token has not ended at a time.
func ValidAt(t api.Token, at time.Time) bool { return t.Ends == nil || at.Before(*t.Ends) }
