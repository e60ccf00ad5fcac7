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
)

// The files of an authority, in its directory.
const (
	caCert = "ca.crt"
	caKey  = "ca.key"
)

// clockSkew is how far a clock may be behind the one that a certificate was made
// by: from then on it is valid.
const clockSkew = time.Hour

// CreateAuthority makes a certificate authority that is valid for the given time,
// and writes it to dir, which is made if need be. It never overwrites one. Whoever
// reads its key can make certificates that its nodes trust.
func CreateAuthority(dir string, valid time.Duration) (certFile string, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", err
	}
	now := time.Now()
	template := &x509.Certificate{
		// A name of its own, so that two authorities can be told apart.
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

// An Authority makes certificates for nodes and clients.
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
		return nil, fmt.Errorf("there is no certificate authority in %s (%w): make one with keyval cert init %s", dir, err, dir)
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
		return nil, fmt.Errorf("%s is not the certificate of an authority", certFile)
	}
	if now := time.Now(); now.After(pair.Leaf.NotAfter) {
		return nil, fmt.Errorf("%s expired on %s: make another authority in another directory", certFile, pair.Leaf.NotAfter.Format(time.DateOnly))
	}
	return &Authority{cert: pair.Leaf, key: key}, nil
}

// Issue makes a certificate for a node that is dialled at hosts, names or IP
// addresses, and writes it to certFile and its key to keyFile. It never overwrites
// either. The certificate is valid for the given time, but no longer than the
// authority's own; Issue returns until when.
func (a *Authority) Issue(certFile, keyFile string, valid time.Duration, hosts ...string) (until time.Time, err error) {
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: hosts[0]},
		// A node both calls its peers and is called by them.
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	nameHosts(template, hosts)
	return a.issue(template, certFile, keyFile, valid)
}

// nameHosts has a certificate name hosts, which are names or IP addresses.
func nameHosts(template *x509.Certificate, hosts []string) {
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
}

// IssueClient is like [Authority.Issue], for a client of that name. No node takes the
// certificate for another node's.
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

// writePair writes a certificate and its key, or neither, to files that are not
// there yet.
func writePair(certFile, keyFile string, cert []byte, key any) error {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(certFile), 0o700); err != nil {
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

func writeNew(name string, mode os.FileMode, kind string, der []byte) (err error) {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if errors.Is(err, os.ErrExist) {
		return fmt.Errorf("%s: %w, and is never overwritten: choose another directory", name, os.ErrExist)
	}
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(name))
		}
	}()
	if err := pem.Encode(f, &pem.Block{Type: kind, Bytes: der}); err != nil {
		return errors.Join(err, f.Close())
	}
	return errors.Join(f.Sync(), f.Close())
}
