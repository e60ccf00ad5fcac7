package authority

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"strings"
	"time"

	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/transport/nodecert"
)

const (
	// validity is the lifetime of a node's certificate. Nodes renew theirs long before it ends.
	validity = 90 * 24 * time.Hour

	// clockSkew is how far certificates are backdated, to allow for clocks that are behind.
	clockSkew = time.Hour
)

// An Authority signs the certificates of a cluster's nodes.
type Authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey

	// bridge is the same key cross-signed by the previous CA, so that clients that trust only that
	// one can still connect. It is nil for the first CA.
	bridge *x509.Certificate
}

// New creates a CA from a random secret.
func New() (*Authority, error) { return derive(rand.Text()) }

// secretPrefix marks a secret from which a CA is derived.
const secretPrefix = "kv_authority_"

// NewToken creates the secret for nodes that start together. Each derives the same CA from it,
// before there is a cluster to ask. The token never expires.
func NewToken() (pinned.Token, error) {
	secret := strings.ToLower(rand.Text())
	a, err := derive(secret)
	if err != nil {
		return pinned.Token{}, err
	}
	return pinned.Token{Authority: a.Fingerprint(), Secret: secretPrefix + secret}, nil
}

// IsInvitation reports whether t is a join token that an existing cluster has issued.
func IsInvitation(t pinned.Token) bool {
	return t.Secret != "" && !strings.HasPrefix(t.Secret, secretPrefix)
}

// FromToken derives the CA from a token that NewToken returned. It returns nil for a join token
// issued by an existing cluster.
func FromToken(t pinned.Token) (*Authority, error) {
	secret, ok := strings.CutPrefix(t.Secret, secretPrefix)
	if !ok {
		return nil, nil
	}
	a, err := derive(secret)
	if err == nil && a.Fingerprint() != t.Authority {
		err = errors.New("its fingerprint does not match its secret: copy the whole line again")
	}
	return a, err
}

// derive returns the same CA for the same secret, on every machine and in every release.
func derive(secret string) (*Authority, error) {
	serial, err := hkdf.Key(sha256.New, []byte(secret), nil, "keyval authority serial", 16)
	if err != nil {
		return nil, err
	}
	key, err := deriveKey(secret)
	if err != nil {
		return nil, err
	}
	public, err := key.PublicKey.Bytes()
	if err != nil {
		return nil, err
	}
	id := sha256.Sum256(public)
	template := &x509.Certificate{
		SerialNumber: new(big.Int).SetBytes(serial),
		// A unique name tells two CAs apart.
		Subject:   pkix.Name{CommonName: fmt.Sprintf("keyval cluster %x", id[:4])},
		NotBefore: time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC),
		// This date means no expiry (RFC 5280, section 4.1.2.5).
		NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
		IsCA:     true, BasicConstraintsValid: true,
		KeyUsage:     x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		SubjectKeyId: id[:20],
	}
	// Without a random source the signature is deterministic (RFC 6979).
	der, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(der)
	return &Authority{cert: cert, key: key}, err
}

func deriveKey(secret string) (*ecdsa.PrivateKey, error) {
	for try := 0; ; try++ {
		raw, err := hkdf.Key(sha256.New, []byte(secret), nil, fmt.Sprintf("keyval authority key %d", try), 32)
		if err != nil {
			return nil, err
		}
		// One number in four billion is too large for the curve.
		if key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), raw); err == nil || try > 8 {
			return key, err
		}
	}
}

// InterimTLS returns the TLS configuration for a server that has no certificate yet. No client can
// verify it, but liveness probes get an answer.
func InterimTLS() (*tls.Config, error) {
	a, err := New()
	if err != nil {
		return nil, err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject: pkix.Name{CommonName: pinned.NotReady}, NotBefore: now.Add(-clockSkew), NotAfter: now.Add(validity),
	}, a.cert, key.Public(), a.key)
	if err != nil {
		return nil, err
	}
	text, err := encodeKey(key)
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(encodePEM(blockCert, der), text)
	return &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}}, err
}

// Fingerprint identifies the CA to a party that knows nothing else about it.
func (a *Authority) Fingerprint() string { return pinned.Fingerprint(a.cert) }

// sign issues the requested certificate. It returns it in PEM, followed by the CA's own for peers
// that know only the fingerprint.
func (a *Authority) sign(r *x509.CertificateRequest, node nodecert.Node, origin Origin) ([]byte, error) {
	return a.signUntil(r, node, origin, time.Now().Add(origin.validity()))
}

func (a *Authority) signUntil(r *x509.CertificateRequest, node nodecert.Node, origin Origin, end time.Time) ([]byte, error) {
	if err := r.CheckSignature(); err != nil {
		return nil, err
	}
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject:     pkix.Name{CommonName: "keyval node", OrganizationalUnit: origin.units()},
		URIs:        []*url.URL{node.URI()},
		DNSNames:    r.DNSNames,
		IPAddresses: r.IPAddresses,
		NotBefore:   end.Add(-origin.validity() - clockSkew), NotAfter: end,
		KeyUsage: x509.KeyUsageDigitalSignature,
		// A node is both a client and a server to its peers.
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, a.cert, r.PublicKey, a.key)
	if err != nil {
		return nil, err
	}
	chain := encodePEM(blockCert, der)
	if a.bridge != nil {
		chain = append(chain, encodePEM(blockCert, a.bridge.Raw)...)
	}
	return append(chain, encodePEM(blockCert, a.cert.Raw)...), nil
}

const (
	blockCert    = "CERTIFICATE"
	blockKey     = "PRIVATE KEY"
	blockRequest = "CERTIFICATE REQUEST"
)

func encodePEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

// certificates parses all certificates in text. There must be at least one.
func certificates(text []byte) (all []*x509.Certificate, err error) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != blockCert {
			return nil, fmt.Errorf("it holds a %s, want only certificates", block.Type)
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		all = append(all, cert)
	}
	if len(all) == 0 {
		return nil, errors.New("it holds no certificate")
	}
	return all, nil
}

func encodeKey(key *ecdsa.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return encodePEM(blockKey, der), nil
}

func decodeKey(text []byte) (*ecdsa.PrivateKey, error) {
	block, _ := pem.Decode(text)
	if block == nil || block.Type != blockKey {
		return nil, errors.New("it holds no private key")
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	ours, ok := key.(*ecdsa.PrivateKey)
	if !ok {
		return nil, errors.New("its private key is not of the type that keyval creates")
	}
	return ours, nil
}

func encodeAll(all []*x509.Certificate) (text []byte) {
	for _, cert := range all {
		text = append(text, encodePEM(blockCert, cert.Raw)...)
	}
	return text
}
