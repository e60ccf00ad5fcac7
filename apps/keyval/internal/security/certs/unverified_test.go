package certs

import (
	"crypto/tls"
	"crypto/x509"
	"strings"
	"testing"
)

// Nodes that verify no peers can talk to each other, and to clients that skip verification too.
func TestUnverified(t *testing.T) {
	a, errA := Unverified("a.example")
	b, errB := Unverified("b.example", "::1")
	if errA != nil || errB != nil {
		t.Fatal(errA, errB)
	}
	if dialer, acceptor := handshakeWith(a, b); dialer != nil || acceptor != nil {
		t.Errorf("between nodes: got %v, %v", dialer, acceptor)
	}
	proven := open(t, issue(t, newAuthority(t), "node", day, "b.example"), Options{}).TLS()
	a.ServerName = "b.example"
	if _, acceptor := handshakeWith(a, proven); acceptor == nil {
		t.Error("a node that checks the others let in one that has made its own certificate")
	}

	web, err := OpenUnverifiedHTTPS(HTTPSFiles{}, "a.example")
	if err != nil {
		t.Fatal(err)
	}
	if dialer, acceptor := handshakeWith(web.Client("whoever", "else"), web.Server()); dialer != nil || acceptor != nil {
		t.Errorf("over HTTPS: got %v, %v", dialer, acceptor)
	}
	if dialer, _ := handshakeWith(&tls.Config{ServerName: "a.example", RootCAs: x509.NewCertPool()}, web.Server()); dialer == nil {
		t.Error("a client that checks the node took its certificate")
	}
	if web.IdentifiesNodes() {
		t.Error("an unverified certificate was accepted as a node's")
	}
	if err := web.Close(); err != nil {
		t.Error(err)
	}
}

// With one CA for both, clients are admitted, but none can pose as a node.
func TestSharedAuthority(t *testing.T) {
	dir := newAuthority(t)
	f := issue(t, dir, "node", day, "node.example")
	for _, shared := range []bool{false, true} {
		files := HTTPSFiles{Cert: f.Cert, Key: f.Key, Nodes: f, SharedAuthority: true, MinVersion: tls.VersionTLS13}
		if shared {
			files.Clients = f.CA
		}
		h, err := OpenHTTPS(files, "node.example", nil)
		if err != nil {
			t.Fatal(err)
		}
		defer h.Close() //nolint:errcheck // it has no error
		conf, err := ForClient(f)
		if err != nil {
			t.Fatal(err)
		}
		conf.ServerName = "node.example"
		if dialer, acceptor := handshakeWith(conf, h.Server()); dialer != nil || acceptor != nil {
			t.Errorf("got %v, %v", dialer, acceptor)
		}
		own, err := tls.LoadX509KeyPair(f.Cert, f.Key)
		if err != nil {
			t.Fatal(err)
		}
		shown := h.Node(&tls.ConnectionState{PeerCertificates: []*x509.Certificate{own.Leaf}})
		if h.IdentifiesNodes() == shared || (shown == nil) != shared {
			t.Errorf("with an authority that is shared=%v, a certificate of a node tells %v", shared, shown != nil)
		}
		conf.MaxVersion = tls.VersionTLS12
		if dialer, _ := handshakeWith(conf, h.Server()); dialer == nil {
			t.Error("TLS 1.2 is taken where 1.3 is the least")
		}
	}
}

func TestParseSuites(t *testing.T) {
	const good = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"
	for list, want := range map[string]string{
		"":                                   "",
		good:                                 "",
		good + ", TLS_RSA_WITH_RC4_128_SHA":  "",
		"TLS_RSA_WITH_RC4_128_SHA":           "is secure any more",
		good + ",TLS_ECDHE_RSA_WITH_AES_128": `there is no cipher suite "TLS_ECDHE_RSA_WITH_AES_128"`,
	} {
		ids, err := ParseSuites(list)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", list, err, want)
		}
		if err == nil && list != "" && (len(ids) != 1 || ids[0] != tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256) {
			t.Errorf("%s: got %v", list, ids)
		}
	}
}
