package ports

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
)

func TestUnnamedCertificateIsDescribed(t *testing.T) {
	for want, leaf := range map[string]*x509.Certificate{
		"node.example": {DNSNames: []string{"node.example"}},
		"192.0.2.1":    {IPAddresses: []net.IP{net.IPv4(192, 0, 2, 1)}},
		"peer":         {Subject: pkix.Name{CommonName: "peer"}},
		"unnamed":      {},
	} {
		if got, ok := new(member).holderOf(leaf); !ok || got != want {
			t.Errorf("got %q, %t, want %q", got, ok, want)
		}
	}
}

// A node logs one warning if its HTTP port is on a remote address and admits any client.
func TestOpenWarnsOfUnprotectedHTTPPort(t *testing.T) {
	dir := t.TempDir()
	ca, err := certs.CreateAuthority(dir, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	clients, err := certs.CreateAuthority(t.TempDir(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	maker, err := certs.OpenAuthority(dir)
	if err != nil {
		t.Fatal(err)
	}
	cert, key := filepath.Join(dir, "node.crt"), filepath.Join(dir, "node.key")
	if _, err := maker.Issue(cert, key, 50*time.Minute, "192.0.2.1", "127.0.0.1"); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		addr  string
		files certs.HTTPSFiles
		want  string // empty for no warning
	}{
		{"127.0.0.1:11000", certs.HTTPSFiles{}, ""},
		{"127.0.0.1:11000", certs.HTTPSFiles{Cert: cert, Key: key, Clients: clients}, ""},
		{"192.0.2.1:11000", certs.HTTPSFiles{}, "HTTP is not encrypted"},
		{"192.0.2.1:11000", certs.HTTPSFiles{Cert: cert, Key: key}, "with -http-ca"},
		{"192.0.2.1:11000", certs.HTTPSFiles{Cert: cert, Key: key, Clients: clients}, ""},
	} {
		var log bytes.Buffer
		s, err := Open(Config{
			HTTPAddr: tt.addr, Files: Files{HTTP: tt.files, Raft: certs.Files{CA: ca, Cert: cert, Key: key}},
			Peers: new(membership.Client), Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn})),
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		lines := strings.Count(log.String(), "\n")
		if tt.want == "" && lines != 0 || tt.want != "" && (lines != 1 || !strings.Contains(log.String(), tt.want)) {
			t.Errorf("%s with %+v: got the log %q, want %q", tt.addr, tt.files, log.String(), tt.want)
		}
	}
}

// Only a node without certificates of its own can use the cluster's CA.
func TestOpenPortsRecommendSecure(t *testing.T) {
	for files, want := range map[Files]int{{}: 2, {AutoHTTP: true}: 0} {
		var log bytes.Buffer
		m := &member{cfg: Config{HTTPAddr: "192.0.2.1:11000", RaftAddr: "192.0.2.1:12000", Files: files}, log: slog.New(slog.NewTextHandler(&log, nil))}
		m.warnOfOpenPorts()
		if got := strings.Count(log.String(), "run keyval secure"); got != want {
			t.Errorf("with %+v, %d warnings recommend keyval secure, want %d:\n%s", files, got, want, &log)
		}
	}
}
