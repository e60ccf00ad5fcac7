//go:build long

package clients

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/certs"
)

// certificates are a cluster's files: a CA, and one certificate that all nodes share.
type certificates struct{ ca, cert, key string }

func newCertificates(t *testing.T) *certificates {
	t.Helper()
	dir := t.TempDir()
	c := &certificates{cert: filepath.Join(dir, "node.crt"), key: filepath.Join(dir, "node.key")}
	var err error
	if c.ca, err = certs.CreateAuthority(dir, time.Hour); err != nil {
		t.Fatal(err)
	}
	authority, err := certs.OpenAuthority(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := authority.Issue(c.cert, c.key, time.Hour, "127.0.0.1", "localhost"); err != nil {
		t.Fatal(err)
	}
	return c
}

// flags returns the flags that configure a node with them. Clients need no certificate.
func (c *certificates) flags() []string {
	if c == nil {
		return nil
	}
	return []string{
		"--cert-file", c.cert, "--key-file", c.key,
		"--peer-cert-file", c.cert, "--peer-key-file", c.key, "--peer-trusted-ca-file", c.ca, "--peer-client-cert-auth",
	}
}
