package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"strings"
)

// Files are where a node finds its certificates, all in PEM.
type Files struct {
	CA   string // the authorities that nodes must have their certificates from
	Cert string // this node's certificate, and those between it and the CA
	Key  string // its private key
}

// contents is what Files hold. It can be compared.
type contents struct{ ca, cert, key string }

func read(f Files) (contents, error) {
	var c contents
	for _, file := range []struct {
		name string
		to   *string
	}{{f.CA, &c.ca}, {f.Cert, &c.cert}, {f.Key, &c.key}} {
		if file.name == "" {
			continue
		}
		b, err := os.ReadFile(file.name)
		if err != nil {
			return contents{}, err
		}
		*file.to = string(b)
	}
	return c, nil
}

// keyPair is a node's certificate with its key. Errors name the file of f that is wrong.
func (c contents) keyPair(f Files) (tls.Certificate, error) {
	cert, err := tidy(c.cert)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s: %w", f.Cert, err)
	}
	key, err := tidy(c.key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s: %w", f.Key, err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		err = fmt.Errorf("%s with the key %s: %w", f.Cert, f.Key, err)
	}
	return pair, err
}

// ReadPEM reads a file as crypto/tls and crypto/x509 read it whole.
func ReadPEM(name string) ([]byte, error) {
	b, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	if b, err = tidy(string(b)); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return b, nil
}

// tidy is a file as crypto/tls reads it whole.
func tidy(file string) ([]byte, error) {
	all, err := blocks(file)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	for _, block := range all {
		if isEncrypted(block) {
			return nil, errors.New("the key is encrypted, and keyval does not ask for its passphrase: decrypt it with openssl pkey -in KEY -out NEW, and have nobody else read that")
		}
		if err := pem.Encode(&b, block); err != nil {
			return nil, err
		}
	}
	return b.Bytes(), nil
}

// authorities are the certificates in a CA file. One that cannot be read is an
// error: without it, some peers would be refused for no reason that shows.
func authorities(file string) ([]*x509.Certificate, error) {
	found, err := blocks(file)
	if err != nil {
		return nil, err
	}
	all := make([]*x509.Certificate, len(found))
	for i, block := range found {
		if block.Type != "CERTIFICATE" {
			return nil, fmt.Errorf("it holds a %s, want certificates alone", block.Type)
		}
		if all[i], err = x509.ParseCertificate(block.Bytes); err != nil {
			return nil, err
		}
		if !all[i].IsCA {
			return nil, fmt.Errorf("the certificate of %s is not one of an authority", all[i].Subject)
		}
	}
	return all, nil
}

func poolOf(all ...*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, cert := range all {
		pool.AddCert(cert)
	}
	return pool
}

// chainOf is a certificate with those that stand behind it in its file.
func chainOf(pair tls.Certificate) ([]*x509.Certificate, error) {
	chain := []*x509.Certificate{pair.Leaf}
	for _, der := range pair.Certificate[1:] {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		chain = append(chain, cert)
	}
	return chain, nil
}

const pemBegin = "-----BEGIN "

// blocks are all that a file holds in PEM. encoding/pem skips what it cannot read, so that
// of several certificates some would be missing and nobody would know. A byte-order mark
// does no harm here, nor does a line break that is missing between two files that were put
// together; whatever else is wrong is an error.
func blocks(file string) (all []*pem.Block, err error) {
	switch {
	case strings.HasPrefix(file, "\xff\xfe"), strings.HasPrefix(file, "\xfe\xff"):
		return nil, errors.New("it is in UTF-16, as PowerShell writes it: save it in UTF-8")
	case strings.HasPrefix(file, "\x30\x82"):
		return nil, errors.New("it is in DER: make PEM of it with openssl x509 -inform der, or openssl pkey -inform der")
	}
	file = strings.NewReplacer("\ufeff", "", "\r\n", "\n", "\r", "\n").Replace(file)
	parts := strings.Split(file, pemBegin)
	line := 1 + strings.Count(parts[0], "\n")
	for _, part := range parts[1:] {
		block, _ := pem.Decode([]byte(pemBegin + part))
		if block == nil {
			return nil, fmt.Errorf("what begins in line %d is damaged or cut short", line)
		}
		all = append(all, block)
		line += strings.Count(part, "\n")
	}
	if len(all) == 0 {
		return nil, errors.New("it holds nothing in PEM")
	}
	return all, nil
}

// isEncrypted says whether a private key needs a passphrase, in either form of PEM.
func isEncrypted(b *pem.Block) bool {
	return b.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(b.Headers["Proc-Type"], "ENCRYPTED")
}
