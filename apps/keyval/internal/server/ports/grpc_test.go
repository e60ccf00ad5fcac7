package ports

import (
	"crypto/tls"
	"crypto/x509"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
)

// A connection bypasses the middleware only if the middleware would admit its client.
func TestAdmitsConnRefusesWhatMiddlewareWould(t *testing.T) {
	anonymous, verified := new(tls.ConnectionState), &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{}}}
	for _, tt := range []struct {
		name     string
		clientCA string
		client   *tls.ConnectionState
		want     bool
	}{
		{"no certificates", "", anonymous, true},
		{"certificate", "ca.crt", verified, true},
		{"missing certificate", "ca.crt", anonymous, false},
	} {
		m := &member{cfg: Config{Files: Files{HTTP: certs.HTTPSFiles{Cert: "node.crt", Clients: tt.clientCA}}}}
		s := &Security{member: m, base: plaintext{}, ca: &clusterCA{member: m}}
		if got := s.AdmitsConn(tt.client); got != tt.want {
			t.Errorf("%s: got %t, want %t", tt.name, got, tt.want)
		}
	}
}
