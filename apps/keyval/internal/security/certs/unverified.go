package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"time"
)

// Unverified returns a TLS configuration for both ends of Raft's connections that uses a
// self-signed certificate and accepts any peer. Traffic is encrypted but not authenticated: an
// attacker between two nodes can read and change everything.
func Unverified(hosts ...string) (*tls.Config, error) {
	pair, err := selfSigned(hosts)
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		Certificates:       []tls.Certificate{pair},
		ClientAuth:         tls.RequireAnyClientCert,
		InsecureSkipVerify: true,
	}, err
}

// OpenUnverifiedHTTPS is [OpenHTTPS] for such a node. It admits every client, and uses only the
// MinVersion and CipherSuites of f.
func OpenUnverifiedHTTPS(f HTTPSFiles, hosts ...string) (*HTTPS, error) {
	suites, err := ParseSuites(f.CipherSuites)
	if err != nil {
		return nil, err
	}
	pair, err := selfSigned(hosts)
	if err != nil {
		return nil, err
	}
	h := &HTTPS{unverified: true}
	h.current.Store(&httpsSettings{
		serve: serving(pair, trust{}, f.MinVersion, suites),
		dial:  &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true},
	})
	return h, nil
}

// selfSigned creates a self-signed certificate for hosts.
func selfSigned(hosts []string) (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	const years = 10 // a node creates a new one at each start
	now := time.Now()
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "keyval node, not verified"},
		NotBefore: now.Add(-clockSkew), NotAfter: now.AddDate(years, 0, 0),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	nameHosts(template, hosts)
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return tls.Certificate{}, err
	}
	leaf, err := x509.ParseCertificate(cert)
	return tls.Certificate{Certificate: [][]byte{cert}, PrivateKey: key, Leaf: leaf}, err
}
