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

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Files are the paths of a node's PEM files.
type Files struct {
	CA   string // the CAs that issue node certificates
	Cert string // this node's certificate, followed by any intermediates
	Key  string // its private key
}

// contents holds the data of Files. It is comparable.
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

// keyPair parses the certificate and its key. Errors name the faulty file in f.
func (c contents) keyPair(f Files) (tls.Certificate, error) {
	cert, err := normalizePEM(c.cert)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s: %w", f.Cert, err)
	}
	key, err := normalizePEM(c.key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s: %w", f.Key, err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		err = fmt.Errorf("%s with the key %s: %w", f.Cert, f.Key, err)
	}
	return pair, err
}

// ReadPEM reads a PEM file and normalizes it, so that crypto/tls and crypto/x509 skip no block.
func ReadPEM(name string) ([]byte, error) {
	b, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	if b, err = normalizePEM(string(b)); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return b, nil
}

// normalizePEM re-encodes a PEM file so that crypto/tls skips no block.
func normalizePEM(file string) ([]byte, error) {
	all, err := blocks(file)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	for _, block := range all {
		if isEncrypted(block) {
			return nil, errors.New("the key is encrypted, and keyval does not ask for its passphrase: decrypt it with openssl pkey -in KEY -out NEW, and keep the result private")
		}
		if err := pem.Encode(&b, block); err != nil {
			return nil, err
		}
	}
	return b.Bytes(), nil
}

// authorities parses a CA file. An unreadable certificate is an error, since skipping it would
// reject some peers for no visible reason.
func authorities(file string) ([]*x509.Certificate, error) {
	found, err := blocks(file)
	if err != nil {
		return nil, err
	}
	all := make([]*x509.Certificate, len(found))
	for i, block := range found {
		if block.Type != "CERTIFICATE" {
			return nil, fmt.Errorf("it holds a %s, want only certificates", block.Type)
		}
		if all[i], err = x509.ParseCertificate(block.Bytes); err != nil {
			return nil, err
		}
		if !all[i].IsCA {
			return nil, fmt.Errorf("the certificate of %s is not a CA certificate", all[i].Subject)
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

// chainOf returns a certificate followed by the others in its file.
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

// blocks returns all PEM blocks of a file. encoding/pem silently skips what it cannot parse, which
// would drop certificates unnoticed. blocks tolerates a byte-order mark and a missing line break
// between concatenated files; anything else is an error.
func blocks(file string) (all []*pem.Block, err error) {
	if strings.HasPrefix(file, "\x30\x82") {
		return nil, errors.New("it is in DER: convert it to PEM with openssl x509 -inform der, or openssl pkey -inform der")
	}
	// Comments between the blocks may be in any encoding.
	if file, _, err = transform.String(unicode.BOMOverride(transform.Nop), file); err != nil {
		return nil, err
	}
	file = strings.NewReplacer("\ufeff", "", "\r\n", "\n", "\r", "\n").Replace(file)
	parts := strings.Split(file, pemBegin)
	line := 1 + strings.Count(parts[0], "\n")
	for _, part := range parts[1:] {
		block, _ := pem.Decode([]byte(pemBegin + part))
		if block == nil {
			return nil, fmt.Errorf("the block at line %d is damaged or truncated", line)
		}
		all = append(all, block)
		line += strings.Count(part, "\n")
	}
	if len(all) == 0 {
		return nil, errors.New("it holds no PEM data")
	}
	return all, nil
}

// isEncrypted reports whether a private key needs a passphrase, in either form of PEM.
func isEncrypted(b *pem.Block) bool {
	return b.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(b.Headers["Proc-Type"], "ENCRYPTED")
}
