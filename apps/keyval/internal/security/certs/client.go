package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/moment"
)

// ForClient returns the TLS configuration for a client of nodes that serve HTTPS. Without CA, it
// trusts the system's roots. Without Cert and Key, which go together, the client presents no
// certificate.
func ForClient(f Files) (*tls.Config, error) {
	if (f.Cert == "") != (f.Key == "") {
		return nil, errors.New("a certificate and its private key go together: give both")
	}
	found, err := read(f)
	if err != nil {
		return nil, err
	}
	conf := &tls.Config{MinVersion: tls.VersionTLS12}
	if f.CA != "" {
		trusted, err := authorities(found.ca)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.CA, err)
		}
		conf.RootCAs = poolOf(trusted...)
	}
	if f.Cert != "" {
		pair, err := found.keyPair(f)
		if err != nil {
			return nil, err
		}
		if err := checkValidity(pair.Leaf); err != nil {
			return nil, fmt.Errorf("%s: %w", f.Cert, err)
		}
		conf.Certificates = []tls.Certificate{pair}
	}
	return conf, nil
}

// checkValidity returns a readable error if c has expired or is not valid yet.
func checkValidity(c *x509.Certificate) error {
	switch now := time.Now(); {
	case now.After(c.NotAfter):
		return fmt.Errorf("the certificate expired on %s: issue a new one", moment.Format(c.NotAfter.Local()))
	case now.Before(c.NotBefore):
		return fmt.Errorf("the certificate is not valid before %s: is this machine's clock correct?", moment.Format(c.NotBefore.Local()))
	}
	return nil
}

// ExplainError explains why a TLS connection to a node failed, and how to fix it. It returns "" for
// errors that have nothing to do with certificates. commandLine reports whether different
// command-line arguments would help.
func ExplainError(err error) (words string, commandLine bool) {
	var header tls.RecordHeaderError
	var name x509.HostnameError
	var invalid x509.CertificateInvalidError
	switch {
	case errors.As(err, &header) && string(header.RecordHeader[:4]) == "HTTP":
		return "it serves plain HTTP: put http:// before its address", true
	case errors.As(err, &header):
		return "it does not speak TLS: is this a node's HTTP address?", true
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return "its certificate is from an untrusted CA: pass the right CA certificate with -ca", true
	case errors.As(err, &name):
		return fmt.Sprintf("%v: use one of its names, or issue a certificate for this one", name), true
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired && invalid.Cert != nil:
		if err := checkValidity(invalid.Cert); err != nil {
			return "on that node, " + err.Error(), false
		}
	}
	return "", false
}
