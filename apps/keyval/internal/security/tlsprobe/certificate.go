package tlsprobe

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/transport/nodecert"
)

// An issuer creates the certificates of one trial, and notes how their keys are used.
type issuer struct {
	ca    *x509.Certificate
	key   *ecdsa.PrivateKey
	names x509.Certificate // the subject and hosts of each certificate

	exportable                 bool // the keys are ordinary ones, whose use is not noted
	serverSigned, clientSigned atomic.Bool
}

// newIssuer returns an issuer whose certificates name hosts, this machine, and whatever the
// certificate in like names. Like may be nil.
func newIssuer(like *tls.Config, hosts []string) (*issuer, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	i := &issuer{key: key}
	if like != nil && len(like.Certificates) > 0 && like.Certificates[0].Leaf != nil {
		leaf := like.Certificates[0].Leaf
		i.names = x509.Certificate{Subject: leaf.Subject, DNSNames: slices.Clone(leaf.DNSNames), IPAddresses: slices.Clone(leaf.IPAddresses)}
	}
	for _, host := range append([]string{"localhost", "127.0.0.1"}, hosts...) {
		if ip := net.ParseIP(host); ip != nil {
			i.names.IPAddresses = append(i.names.IPAddresses, ip)
		} else {
			i.names.DNSNames = append(i.names.DNSNames, host)
		}
	}
	i.ca = &x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	i.ca.Subject.CommonName = "keyval transport check"
	i.ca, err = i.sign(i.ca, key)
	return i, err
}

func (i *issuer) sign(template *x509.Certificate, key *ecdsa.PrivateKey) (*x509.Certificate, error) {
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, template, i.ca, key.Public(), i.key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

// config returns the TLS configuration of a node that trusts ca. It sets the same fields as that of
// a secured cluster.
func (i *issuer) config(node nodecert.Node, ca *x509.Certificate) (*tls.Config, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := i.names
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	template.URIs = append(template.URIs, node.URI())
	leaf, err := i.sign(&template, key)
	if err != nil {
		return nil, err
	}
	pair := tls.Certificate{Certificate: [][]byte{leaf.Raw}, Leaf: leaf, PrivateKey: &watchedKey{key, leaf, i}}
	if i.exportable {
		pair.PrivateKey = key
	}
	pool := x509.NewCertPool()
	pool.AddCert(ca)
	current := &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{pair}, RootCAs: pool, ClientCAs: pool,
		ClientAuth:             tls.RequireAndVerifyClientCert,
		SessionTicketsDisabled: true,
		GetClientCertificate:   func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil },
		InsecureSkipVerify:     true, // VerifyConnection checks the CA; an address may have no host name
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 {
				return errors.New("the peer has no certificate")
			}
			return s.PeerCertificates[0].CheckSignatureFrom(ca)
		},
	}
	conf := current.Clone()
	conf.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return current, nil }
	return conf, nil
}

// stranger returns a configuration that trusts i, but presents a certificate of another CA.
func (i *issuer) stranger(node nodecert.Node) (*tls.Config, error) {
	other, err := newIssuer(nil, nil)
	if err != nil {
		return nil, err
	}
	other.names, other.exportable = i.names, i.exportable
	return other.config(node, i.ca)
}

// A watchedKey tells its issuer when it signs a handshake.
type watchedKey struct {
	key    *ecdsa.PrivateKey
	leaf   *x509.Certificate
	issuer *issuer
}

var _ crypto.MessageSigner = (*watchedKey)(nil)

func (k *watchedKey) Public() crypto.PublicKey { return k.key.Public() }

// SignMessage is what crypto/tls calls. In TLS 1.3 the message names the side that signs (RFC 8446,
// section 4.4.3). In TLS 1.2 only a client signs the handshake so far, with its certificate in it.
func (k *watchedKey) SignMessage(random io.Reader, message []byte, opts crypto.SignerOpts) ([]byte, error) {
	if bytes.Contains(message, []byte("TLS 1.3, client CertificateVerify")) || bytes.Contains(message, k.leaf.Raw) {
		k.issuer.clientSigned.Store(true)
	} else {
		k.issuer.serverSigned.Store(true)
	}
	return crypto.SignMessage(k.key, random, message, opts)
}

// Sign is what other implementations of TLS call. A digest does not tell the side, but the server
// signs first.
func (k *watchedKey) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	if k.issuer.serverSigned.Swap(true) {
		k.issuer.clientSigned.Store(true)
	}
	return k.key.Sign(random, digest, opts)
}
