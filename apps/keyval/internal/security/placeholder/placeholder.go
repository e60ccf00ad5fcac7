// Package placeholder recognizes the certificate that a node presents while it starts or waits to join.
// Anyone can make one, so it must never be a reason for trust.
package placeholder

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"

	"github.com/forkbikash/keyval/client/api/pinned"
)

// Is reports whether cert is a placeholder.
func Is(cert *x509.Certificate) bool {
	return cert != nil && cert.Subject.CommonName == pinned.NotReady
}

// Caused reports whether a handshake failed with err because the node presented a placeholder.
func Caused(err error) bool {
	failed, _ := errors.AsType[*tls.CertificateVerificationError](err)
	unknown, _ := errors.AsType[x509.UnknownAuthorityError](err) // from our own VerifyConnection
	return failed != nil && slices.ContainsFunc(failed.UnverifiedCertificates, Is) || Is(unknown.Cert) || errors.Is(err, pinned.ErrNotReady)
}
