// Package pinned implements tokens of the form FINGERPRINT.TOKEN, which pin a cluster's
// certificate authority so that a client can verify the cluster before it sends the secret.
// Machines use them to join, and the administrator of a new cluster uses one to log in.
package pinned

import (
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"encoding/base32"
	"errors"
	"strings"
)

// A Token is a secret for the cluster of one certificate authority.
type Token struct {
	// Authority is the [Fingerprint] of the authority. It is empty if the cluster's
	// certificates come from an external authority; such tokens have no fingerprint.
	Authority string

	// Secret is sent as Authorization: Bearer SECRET.
	Secret string
}

// String returns the token as users see it, including the secret. Keep it out of logs and
// errors.
func (t Token) String() string {
	if t.Authority == "" {
		return t.Secret
	}
	return t.Authority + "." + t.Secret
}

var letters = base32.StdEncoding.WithPadding(base32.NoPadding)

// Fingerprint returns the identifier of an authority's certificate.
func Fingerprint(authority *x509.Certificate) string {
	sum := sha256.Sum256(authority.Raw)
	return strings.ToLower(letters.EncodeToString(sum[:]))
}

var fingerprintLen = letters.EncodedLen(sha256.Size)

const maxSecret = 512

// Parse parses the output of [Token.String]. It tolerates the white space and byte order marks
// that editors and shells add to files. Its errors do not echo the input.
func Parse(text string) (Token, error) {
	text = strings.TrimSpace(strings.TrimPrefix(text, "\ufeff"))
	switch {
	case text == "":
		return Token{}, errors.New("it is empty")
	case strings.ContainsAny(text, "\r\n"):
		return Token{}, errors.New("it has several lines, but a token is a single line")
	}
	authority, secret, pinned := strings.Cut(text, ".")
	if !pinned {
		authority, secret = "", text
	}
	authority = strings.ToLower(authority)
	if _, err := letters.DecodeString(strings.ToUpper(authority)); pinned && (err != nil || len(authority) != fingerprintLen) {
		return Token{}, errors.New("the part before the dot is not a fingerprint: copy the whole line again")
	}
	if secret == "" || len(secret) > maxSecret || strings.ContainsFunc(secret, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return Token{}, errors.New("it is not a token: copy the whole line again")
	}
	return Token{authority, secret}, nil
}

// ErrOtherAuthority means that a node does not belong to the token's cluster.
var ErrOtherAuthority = errors.New("its certificate is not from the authority that the token is for: it is a node of another cluster, or the connection is being intercepted")

// ErrNotReady means that a node has just started and has no certificate yet.
var ErrNotReady = errors.New("the node has no certificate yet: it is still starting")

// NotReady is the common name of the untrusted placeholder certificate of such a node.
const NotReady = "keyval node without a certificate"

// Find returns the authority that t pins from the certificates of a TLS handshake. It fails
// unless that authority issued the node's certificate. It does not check host names.
func (t Token) Find(state tls.ConnectionState) (*x509.Certificate, error) {
	for _, cert := range state.PeerCertificates {
		if subtle.ConstantTimeCompare([]byte(Fingerprint(cert)), []byte(t.Authority)) != 1 {
			continue
		}
		roots, between := x509.NewCertPool(), x509.NewCertPool()
		roots.AddCert(cert)
		for _, other := range state.PeerCertificates[1:] {
			between.AddCert(other)
		}
		_, err := state.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: between})
		return cert, err
	}
	if len(state.PeerCertificates) > 0 && state.PeerCertificates[0].Subject.CommonName == NotReady {
		return nil, ErrNotReady
	}
	return nil, ErrOtherAuthority
}

// TLS returns a configuration for connecting to a cluster that is known only through t. The
// handshake fails unless the node belongs to that cluster.
func (t Token) TLS() *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, // VerifyConnection does it, with the fingerprint
		VerifyConnection: func(state tls.ConnectionState) error {
			_, err := t.Find(state)
			return err
		},
	}
}
