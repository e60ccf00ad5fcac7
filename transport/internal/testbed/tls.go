package testbed

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"math/big"
	"net"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// Authority issues certificates for one test.
type Authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// NewAuthority returns an Authority whose certificate is valid for an hour.
func NewAuthority(t testing.TB) *Authority {
	t.Helper()
	a := &Authority{}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test CA"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	a.cert, a.key = certify(t, template, nil)
	return a
}

func certify(t testing.TB, template *x509.Certificate, by *Authority) (*x509.Certificate, *ecdsa.PrivateKey) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	parent, signer := template, key
	if by != nil {
		parent, signer = by.cert, by.key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, &key.PublicKey, signer)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return cert, key
}

// Mutual returns a mutual TLS configuration for a node on host.
func (a *Authority) Mutual(t testing.TB, host string, expires time.Time) *tls.Config {
	t.Helper()
	return a.mutual(t, host, expires)
}

// Named is like Mutual, with a certificate issued to a specific node.
func (a *Authority) Named(t testing.TB, host string, node nodecert.Node) *tls.Config {
	t.Helper()
	return a.mutual(t, host, time.Now().Add(time.Hour), node.URI())
}

func (a *Authority) mutual(t testing.TB, host string, expires time.Time, names ...*url.URL) *tls.Config {
	t.Helper()
	cert, key := certify(t, &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: host},
		IPAddresses: []net.IP{net.ParseIP(host)}, URIs: names,
		NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: expires,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, a)
	pool := x509.NewCertPool()
	pool.AddCert(a.cert)
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{cert.Raw}, PrivateKey: key}},
		RootCAs:      pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert,
	}
}

// Impostors checks that a node cannot claim an identity other than the one in its
// certificate, at either end of a connection.
func Impostors(t *testing.T, open rafttransport.Opener) {
	const host = "127.0.0.1"
	ca := NewAuthority(t)
	cert := func(cluster, id string) nodecert.Node { return nodecert.Node{Cluster: cluster, ID: id, Incarnation: 1} }
	for name, tt := range map[string]struct {
		caller, answers nodecert.Node // the caller says that it is a of c, the other b of c
		logged, says    string        // the callee's log and the caller's error; both empty if they connect
	}{
		"as they say":             {cert("c", "a"), cert("c", "b"), "", ""},
		"before it had a cluster": {cert("", "a"), cert("", "b"), "", ""},
		"another's certificate":   {cert("c", "x"), cert("c", "b"), "claims to be node a, but its certificate is for node x", ""},
		"of another cluster":      {cert("d", "a"), cert("c", "b"), "its certificate is for cluster d", ""},
		"another answers":         {cert("c", "a"), cert("c", "x"), "", "its certificate is for node x"},
	} {
		t.Run(name, func(t *testing.T) {
			var book LogBuffer
			a := Open(t, open, rafttransport.Config{ID: "a", ClusterID: "c", TLS: ca.Named(t, host, tt.caller)})
			b := Open(t, open, rafttransport.Config{ID: "b", ClusterID: "c", TLS: ca.Named(t, host, tt.answers), Logger: book.Logger()})
			Serve(t, b, GrantVotes)
			err := VoteOf(raft.ServerID("b"), a, b.LocalAddr())
			if talked := err == nil; talked != (tt.logged == "" && tt.says == "") {
				t.Errorf("got error %v", err)
			}
			if err != nil && !strings.Contains(err.Error(), tt.says) {
				t.Errorf("got %v, want %q", err, tt.says)
			}
			if tt.logged != "" {
				book.Wait(t, "level=WARN", "refused a connection", tt.logged)
			}
		})
	}
}

// revocable accepts all certificates until it is set.
type revocable struct{ atomic.Bool }

// CheckPeer implements rafttransport.PeerChecker.
func (r *revocable) CheckPeer(*x509.Certificate) error {
	if r.Load() {
		return errors.New("its certificate was revoked")
	}
	return nil
}

// Revocation checks that an open connection is not used any more once the certificate of the peer is
// revoked, at either end.
func Revocation(t *testing.T, open rafttransport.Opener) {
	ca := NewAuthority(t)
	for _, at := range []string{"a", "b"} {
		t.Run("at "+at, func(t *testing.T) {
			t.Parallel()
			var revoked revocable
			nodes := map[string]rafttransport.Transport{}
			for _, id := range []string{"a", "b"} {
				c := rafttransport.Config{ID: id, TLS: ca.Mutual(t, "127.0.0.1", time.Now().Add(time.Hour))}
				if id == at {
					c.Peers = &revoked
					c.TLS.VerifyConnection = func(tls.ConnectionState) error { return revoked.CheckPeer(nil) }
				}
				nodes[id] = Open(t, open, c)
			}
			Serve(t, nodes["b"], GrantVotes)
			vote := func() error { return VoteOf("b", nodes["a"], nodes["b"].LocalAddr()) }
			if err := vote(); err != nil {
				t.Fatal(err)
			}
			revoked.Store(true)
			for deadline := time.Now().Add(time.Minute); vote() == nil; time.Sleep(10 * time.Millisecond) {
				if time.Now().After(deadline) {
					t.Fatal("got answers for a minute after the revocation, want an error")
				}
			}
		})
	}
}
