package transporttest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"time"
)

// authority is a certificate authority with one certificate for all nodes on a host.
type authority struct {
	pool *x509.CertPool
	node tls.Certificate
	host string
}

func newAuthority(name, host string) (*authority, error) {
	ca, err := issue(&x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}, nil)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: host}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	if ip := net.ParseIP(host); ip != nil {
		template.IPAddresses = []net.IP{ip}
	} else {
		template.DNSNames = []string{host}
	}
	a := &authority{pool: x509.NewCertPool(), host: host}
	a.pool.AddCert(ca.Leaf)
	a.node, err = issue(template, &ca)
	return a, err
}

// issue makes a key and a certificate for it, signed by ca or, if that is nil, by itself.
func issue(template *x509.Certificate, ca *tls.Certificate) (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	if ca == nil {
		ca = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(24*time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, template, ca.Leaf, &key.PublicKey, ca.PrivateKey)
	if err != nil {
		return tls.Certificate{}, err
	}
	leaf, err := x509.ParseCertificate(der)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, err
}

// config returns the settings for mutual TLS of a node that has a's certificate and accepts
// those of trusted.
func (a *authority) config(trusted *authority) *tls.Config {
	return &tls.Config{
		Certificates: []tls.Certificate{a.node}, ServerName: a.host,
		RootCAs: trusted.pool, ClientCAs: trusted.pool, ClientAuth: tls.RequireAndVerifyClientCert,
		// By default, a client withholds a certificate from an authority that the server does not list.
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &a.node, nil },
	}
}
