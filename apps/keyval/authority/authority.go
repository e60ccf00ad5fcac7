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
	// validity is how long a node's certificate lasts. Nodes renew theirs long before.
	validity = 90 * 24 * time.Hour

	// clockSkew is how far a clock may be behind the one that a certificate was made by.
	clockSkew = time.Hour
)

// An Authority signs the certificates of a cluster's nodes.
type Authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey

	// bridge vouches for the same key, and is from the authority before this one: so clients that know
	// only that one still find their way. Nil for the first authority.
	bridge *x509.Certificate
}

// New makes an authority that nobody else can make.
func New() (*Authority, error) { return derive(rand.Text()) }

// secretPrefix makes a secret from which an authority is made recognisable.
const secretPrefix = "kv_authority_"

// NewToken makes the secret that machines get which start together: each makes the same authority
// of it, before there is a cluster to ask. It never ends.
func NewToken() (pinned.Token, error) {
	secret := strings.ToLower(rand.Text())
	a, err := derive(secret)
	if err != nil {
		return pinned.Token{}, err
	}
	return pinned.Token{Authority: a.Fingerprint(), Secret: secretPrefix + secret}, nil
}

// FromToken makes the authority of what NewToken returned. It is nil for the other kind of token,
// which a cluster that exists has made.
func FromToken(t pinned.Token) (*Authority, error) {
	secret, ok := strings.CutPrefix(t.Secret, secretPrefix)
	if !ok {
		return nil, nil
	}
	a, err := derive(secret)
	if err == nil && a.Fingerprint() != t.Authority {
		err = errors.New("its fingerprint is not that of its secret: copy the whole line again")
	}
	return a, err
}

// derive makes the same authority of the same secret, on every machine and in every release.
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
		// A name of its own, so that two authorities can be told apart.
		Subject:   pkix.Name{CommonName: fmt.Sprintf("keyval cluster %x", id[:4])},
		NotBefore: time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC),
		// This stands for no end, by RFC 5280, section 4.1.2.5.
		NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
		IsCA:     true, BasicConstraintsValid: true,
		KeyUsage:     x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		SubjectKeyId: id[:20],
	}
	// Without random numbers the signature is the same each time (RFC 6979).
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

// Meantime returns the settings of a server that has no certificate yet. Nobody can trust them, and
// whoever only wants to know whether the node lives is answered.
func Meantime() (*tls.Config, error) {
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

// Fingerprint is what the authority is known by before anything else is.
func (a *Authority) Fingerprint() string { return pinned.Fingerprint(a.cert) }

// sign makes the certificate that a node asks for, and returns it in PEM with the authority's own
// behind it: those who know no more than the fingerprint find it there.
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
		// A node both calls its peers and is called by them.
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

// certificates are all that text holds, of which there must be one.
func certificates(text []byte) (all []*x509.Certificate, err error) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != blockCert {
			return nil, fmt.Errorf("it holds a %s, want certificates alone", block.Type)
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
		return nil, errors.New("its private key is not of the kind that keyval makes")
	}
	return ours, nil
}

func encodeAll(all []*x509.Certificate) (text []byte) {
	for _, cert := range all {
		text = append(text, encodePEM(blockCert, cert.Raw)...)
	}
	return text
}
