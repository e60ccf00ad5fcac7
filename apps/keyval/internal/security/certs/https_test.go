package certs

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"path/filepath"
	"strings"
	"testing"
)

// issueClient creates a certificate that is valid only for clients.
func issueClient(t *testing.T, dir string) Files {
	t.Helper()
	authority, err := OpenAuthority(dir)
	if err != nil {
		t.Fatal(err)
	}
	f := Files{CA: filepath.Join(dir, caCert), Cert: filepath.Join(t.TempDir(), "alice.crt"), Key: filepath.Join(t.TempDir(), "alice.key")}
	if _, err := authority.IssueClient(f.Cert, f.Key, day, "alice"); err != nil {
		t.Fatal(err)
	}
	return f
}

func TestOpenHTTPSRejectsUnusableCertificates(t *testing.T) {
	nodes, clients := newAuthority(t), newAuthority(t)
	raft := issue(t, nodes, "raft", day, "node.example")
	web := issue(t, clients, "web", day, "node.example")
	ended := issue(t, nodes, "ended", -1, "node.example")
	client := issueClient(t, nodes)
	whole := filepath.Join(t.TempDir(), "whole.crt")
	replace(t, whole, contentsOf(t, web.Cert)+contentsOf(t, web.CA))
	encrypted := filepath.Join(t.TempDir(), "encrypted.key")
	replace(t, encrypted, "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n")

	for _, tt := range []struct {
		name string
		f    HTTPSFiles
		host string
		want string // empty: accepted
	}{
		{"Raft's", HTTPSFiles{Cert: raft.Cert, Key: raft.Key, Nodes: raft}, "node.example", ""},
		{"Raft's, and clients of another authority", HTTPSFiles{Cert: raft.Cert, Key: raft.Key, Clients: web.CA, Nodes: raft}, "node.example", ""},
		{"with its authority behind it", HTTPSFiles{Cert: whole, Key: web.Key}, "node.example", ""},
		{"of the authority of clients", HTTPSFiles{Cert: web.Cert, Key: web.Key, Clients: web.CA}, "node.example", ""},
		{"of an authority that nobody knows", HTTPSFiles{Cert: web.Cert, Key: web.Key}, "node.example", "append its CA's certificate"},
		{"another host", HTTPSFiles{Cert: raft.Cert, Key: raft.Key, Nodes: raft}, "10.0.0.1", "does not name 10.0.0.1"},
		{"ended", HTTPSFiles{Cert: ended.Cert, Key: ended.Key, Nodes: raft}, "node.example", "the certificate expired on"},
		{"another's key", HTTPSFiles{Cert: raft.Cert, Key: web.Key, Nodes: raft}, "node.example", "private key does not match"},
		{"a key that is encrypted", HTTPSFiles{Cert: raft.Cert, Key: encrypted, Nodes: raft}, "node.example", "decrypt it with openssl pkey"},
		{"a client's", HTTPSFiles{Cert: client.Cert, Key: client.Key, Nodes: raft}, "", "it must be for servers"},
		{"clients that could be nodes", HTTPSFiles{Cert: raft.Cert, Key: raft.Key, Clients: raft.CA, Nodes: raft}, "node.example", "could pose as a node"},
		{"one that others would not let in", HTTPSFiles{Cert: whole, Key: web.Key, Clients: raft.CA}, "node.example", "the other nodes would reject this one"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h, err := OpenHTTPS(tt.f, tt.host, nil)
			if err == nil {
				if err := h.Close(); err != nil {
					t.Error(err)
				}
			}
			if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
			if err != nil && strings.Contains(err.Error(), strings.TrimSpace(contentsOf(t, raft.Key))) {
				t.Error("the error has a key")
			}
		})
	}
}

// A node that was found by name may have a certificate for that name only.
func TestHTTPSClientAcceptsAlternativeNames(t *testing.T) {
	f := issue(t, newAuthority(t), "node", day, "node.example")
	h, err := OpenHTTPS(HTTPSFiles{Cert: f.Cert, Key: f.Key, Nodes: f}, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close() //nolint:errcheck // it has no error
	for _, tt := range []struct {
		name   string
		others []string
		want   string
	}{
		{"node.example", nil, ""},
		{"10.0.0.1", nil, "10.0.0.1"},
		{"10.0.0.1", []string{"node.example"}, ""},
		{"10.0.0.1", []string{"other.example"}, "other.example"},
	} {
		conf := h.Client(tt.name, tt.others...)
		dialer, _ := handshakeWith(conf, h.Server())
		if (dialer == nil) != (tt.want == "") || dialer != nil && !strings.Contains(dialer.Error(), tt.want) {
			t.Errorf("%s, %v: got %v, want %q", tt.name, tt.others, dialer, tt.want)
		}
	}
}

// A client certificate does not identify a node, even if the nodes' CA issued it.
func TestClientCertificateIsNotAcceptedAsNode(t *testing.T) {
	dir := newAuthority(t)
	for _, how := range []Verify{VerifyName, VerifyCA} {
		node := open(t, issue(t, dir, "node"+string(how), day, "node.example"), Options{Verify: how})
		conf, err := ForClient(issueClient(t, dir))
		if err != nil {
			t.Fatal(err)
		}
		conf.ServerName = "node.example"
		if _, acceptor := handshakeWith(conf, node.TLS()); acceptor == nil {
			t.Errorf("with -raft-verify=%s a client is let in", how)
		}
	}
}

// An open connection keeps its user when the certificate of its CA is renewed, but not with another CA.
func TestHTTPSFollowsClientCA(t *testing.T) {
	dir := newAuthority(t)
	node, alice := issue(t, newAuthority(t), "node", day, "node.example"), issueClient(t, dir)
	ca, err := tls.LoadX509KeyPair(alice.CA, filepath.Join(dir, caKey))
	if err != nil {
		t.Fatal(err)
	}
	client, err := tls.LoadX509KeyPair(alice.Cert, alice.Key)
	if err != nil {
		t.Fatal(err)
	}
	h, err := OpenHTTPS(HTTPSFiles{Cert: node.Cert, Key: node.Key, Clients: alice.CA, Nodes: node}, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close() //nolint:errcheck // it never fails
	template := *ca.Leaf
	template.NotAfter = template.NotAfter.Add(day)
	renewed, err := x509.CreateCertificate(rand.Reader, &template, &template, ca.Leaf.PublicKey, ca.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	open := &tls.ConnectionState{PeerCertificates: []*x509.Certificate{client.Leaf}, VerifiedChains: [][]*x509.Certificate{{client.Leaf, ca.Leaf}}}
	for _, tt := range []struct {
		name, ca string
		trusted  bool
	}{
		{"renewed", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: renewed})), true},
		{"another", contentsOf(t, filepath.Join(newAuthority(t), caCert)), false},
	} {
		replaced := h.Replaced()
		replace(t, alice.CA, tt.ca)
		if err := h.Refresh(t.Context()); err != nil {
			t.Fatal(err)
		}
		<-replaced
		if _, ok := h.User(open); ok != tt.trusted || h.Withdrawn(open) == tt.trusted {
			t.Errorf("%s CA: the client has a user: %t, and is withdrawn: %t", tt.name, ok, h.Withdrawn(open))
		}
	}
}
