package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// viaIntermediate returns a node's certificate that lasts a day, from an intermediate of the CA in dir.
func viaIntermediate(t *testing.T, dir string, intermediateFor time.Duration) tls.Certificate {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, caCert), filepath.Join(dir, caKey))
	if err != nil {
		t.Fatal(err)
	}
	pair.Certificate = nil
	for _, template := range []*x509.Certificate{
		{Subject: pkix.Name{CommonName: "intermediate"}, NotAfter: time.Now().Add(intermediateFor), IsCA: true, BasicConstraintsValid: true},
		{Subject: pkix.Name{CommonName: "peer"}, NotAfter: time.Now().Add(day)},
	} {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		template.NotBefore = time.Now().Add(-time.Minute)
		der, err := x509.CreateCertificate(rand.Reader, template, pair.Leaf, key.Public(), pair.PrivateKey)
		if err != nil {
			t.Fatal(err)
		}
		if pair.Leaf, err = x509.ParseCertificate(der); err != nil {
			t.Fatal(err)
		}
		pair.Certificate, pair.PrivateKey = append([][]byte{der}, pair.Certificate...), key
	}
	return pair
}

// newParentAuthority returns the directory of a CA that may have intermediates.
func newParentAuthority(t *testing.T) string {
	t.Helper()
	dir := newAuthority(t)
	name := filepath.Join(dir, caCert)
	ca, err := tls.LoadX509KeyPair(name, filepath.Join(dir, caKey))
	if err != nil {
		t.Fatal(err)
	}
	ca.Leaf.MaxPathLen, ca.Leaf.MaxPathLenZero = 1, false
	der, err := x509.CreateCertificate(rand.Reader, ca.Leaf, ca.Leaf, ca.Leaf.PublicKey, ca.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	replace(t, name, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	return dir
}

func TestCheckPeerFollowsExpiryAndCA(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := newParentAuthority(t)
		used := issue(t, dir, "node", 5*day, "node.example")
		s := open(t, used, Options{})
		connect := func(pair tls.Certificate) *x509.Certificate {
			t.Helper()
			if _, err := handshakeWith(&tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{pair}}, s.TLS()); err != nil {
				t.Fatal(err)
			}
			return pair.Leaf
		}
		direct := func(name string, valid time.Duration) tls.Certificate {
			return open(t, issue(t, dir, name, valid, "peer.example"), Options{}).TLS().Certificates[0]
		}
		peers := map[string]*x509.Certificate{
			"lasting": connect(direct("lasting", day)), "lasting intermediate": connect(viaIntermediate(t, dir, day)),
			"short": connect(direct("short", time.Minute)), "short intermediate": connect(viaIntermediate(t, dir, time.Minute)),
		}
		expect := func(when string, accepted ...string) {
			t.Helper()
			for name, leaf := range peers {
				if err := s.CheckPeer(leaf); (err == nil) != slices.Contains(accepted, name) {
					t.Errorf("%s: got %v for %q, want only %q accepted", when, err, name, accepted)
				}
			}
		}
		expect("at first", "lasting", "lasting intermediate", "short", "short intermediate")
		time.Sleep(2 * time.Minute)
		expect("after two minutes", "lasting", "lasting intermediate")

		next := issue(t, newAuthority(t), "node", day, "node.example")
		replace(t, used.CA, contentsOf(t, used.CA)+contentsOf(t, next.CA))
		replace(t, used.Cert, contentsOf(t, next.Cert))
		replace(t, used.Key, contentsOf(t, next.Key))
		time.Sleep(2 * checkEvery)
		expect("with both CAs", "lasting", "lasting intermediate")
		replace(t, used.CA, contentsOf(t, next.CA))
		time.Sleep(2 * checkEvery)
		expect("with the new CA")
	})
}
