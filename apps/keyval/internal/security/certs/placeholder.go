package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"

	"github.com/forkbikash/keyval/client/api/pinned"
)

// IsPlaceholder reports whether cert is one that a node presents while it starts or waits to join. Anyone can
// make one, so it must never be a reason for trust.
func IsPlaceholder(cert *x509.Certificate) bool {
	return cert != nil && cert.Subject.CommonName == pinned.NotReady
}

// CausedByPlaceholder reports whether a handshake failed with err because the node presented a placeholder.
func CausedByPlaceholder(err error) bool {
	failed, _ := errors.AsType[*tls.CertificateVerificationError](err)
	unknown, _ := errors.AsType[x509.UnknownAuthorityError](err) // from our own VerifyConnection
	return failed != nil && slices.ContainsFunc(failed.UnverifiedCertificates, IsPlaceholder) || IsPlaceholder(unknown.Cert) || errors.Is(err, pinned.ErrNotReady)
}
