package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
)

// The files in a CA's directory.
const (
	caCert = "ca.crt"
	caKey  = "ca.key"
)

// clockSkew is how far certificates are backdated, to allow for clocks that are behind.
const clockSkew = time.Hour

// CreateAuthority creates a certificate authority (CA) with the given validity, and writes it to
// dir, which it creates if necessary. It never overwrites a CA. Anyone who can read the key can
// issue certificates that the nodes trust.
func CreateAuthority(dir string, valid time.Duration) (certFile string, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", err
	}
	now := time.Now()
	template := &x509.Certificate{
		// A unique name tells two CAs apart.
		Subject:   pkix.Name{CommonName: "keyval CA " + rand.Text()[:8]},
		NotBefore: now.Add(-clockSkew), NotAfter: now.Add(valid),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return "", err
	}
	certFile = filepath.Join(dir, caCert)
	return certFile, writePair(certFile, filepath.Join(dir, caKey), cert, key)
}

// An Authority issues certificates for nodes and clients.
type Authority struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// OpenAuthority reads the authority that CreateAuthority wrote to dir.
func OpenAuthority(dir string) (*Authority, error) {
	certFile, keyFile := filepath.Join(dir, caCert), filepath.Join(dir, caKey)
	files := Files{CA: certFile, Cert: certFile, Key: keyFile}
	found, err := read(files)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("there is no certificate authority in %s (%w): create one with keyval cert init %s", dir, err, dir)
	}
	if err != nil {
		return nil, err
	}
	pair, err := found.keyPair(files)
	if err != nil {
		return nil, err
	}
	key, ok := pair.PrivateKey.(crypto.Signer)
	if !ok || !pair.Leaf.IsCA {
		return nil, fmt.Errorf("%s is not a CA certificate", certFile)
	}
	if now := time.Now(); now.After(pair.Leaf.NotAfter) {
		return nil, fmt.Errorf("%s expired on %s: create a new CA in another directory", certFile, pair.Leaf.NotAfter.Format(time.DateOnly))
	}
	return &Authority{cert: pair.Leaf, key: key}, nil
}

// Issue creates a certificate for a node at hosts, which are names or IP addresses, and writes it
// to certFile and its key to keyFile. It never overwrites either. The certificate has the given
// validity, capped at the CA's own; Issue returns its expiry time.
func (a *Authority) Issue(certFile, keyFile string, valid time.Duration, hosts ...string) (until time.Time, err error) {
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: hosts[0]},
		// A node is both a client and a server to its peers.
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	nameHosts(template, hosts)
	return a.issue(template, certFile, keyFile, valid)
}

// nameHosts adds hosts, which are names or IP addresses, to the subject alternative names.
func nameHosts(template *x509.Certificate, hosts []string) {
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
}

// IssueClient is like [Authority.Issue], for the named client. Nodes do not accept the certificate
// as a node's.
func (a *Authority) IssueClient(certFile, keyFile string, valid time.Duration, name string) (until time.Time, err error) {
	return a.issue(&x509.Certificate{
		Subject:     pkix.Name{CommonName: name},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, certFile, keyFile, valid)
}

func (a *Authority) issue(template *x509.Certificate, certFile, keyFile string, valid time.Duration) (until time.Time, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return time.Time{}, err
	}
	now := time.Now()
	until = now.Add(valid)
	if until.After(a.cert.NotAfter) {
		until = a.cert.NotAfter
	}
	template.NotBefore, template.NotAfter = now.Add(-clockSkew), until
	template.KeyUsage = x509.KeyUsageDigitalSignature
	cert, err := x509.CreateCertificate(rand.Reader, template, a.cert, key.Public(), a.key)
	if err != nil {
		return time.Time{}, err
	}
	return until, writePair(certFile, keyFile, cert, key)
}

// writePair writes both a certificate and its key, or neither. The files must not exist.
func writePair(certFile, keyFile string, cert []byte, key any) error {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	if _, err := files.MkdirAll(filepath.Dir(certFile)); err != nil {
		return err
	}
	if err := writeNew(keyFile, 0o600, "PRIVATE KEY", der); err != nil {
		return err
	}
	if err := writeNew(certFile, 0o644, "CERTIFICATE", cert); err != nil {
		return errors.Join(err, os.Remove(keyFile))
	}
	return nil
}

func writeNew(name string, mode os.FileMode, kind string, der []byte) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if errors.Is(err, os.ErrExist) {
		return fmt.Errorf("%s: %w, and is never overwritten: choose another directory", name, os.ErrExist)
	}
	if err != nil {
		return err
	}
	return files.Finish(f, pem.Encode(f, &pem.Block{Type: kind, Bytes: der}))
}
