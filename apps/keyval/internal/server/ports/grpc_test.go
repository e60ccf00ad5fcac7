package ports

import (
	"crypto/tls"
	"crypto/x509"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdapi"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
)

// A connection bypasses the middleware only if the middleware would admit its client.
func TestGRPCServerRefusesWhatMiddlewareWould(t *testing.T) {
	anonymous, verified := new(tls.ConnectionState), &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{}}}
	for _, tt := range []struct {
		name      string
		clientCA  string
		published bool
		client    *tls.ConnectionState
		want      bool
	}{
		{"no certificates", "", true, anonymous, true},
		{"starting", "", false, anonymous, false},
		{"certificate", "ca.crt", true, verified, true},
		{"missing certificate", "ca.crt", true, anonymous, false},
	} {
		m := &member{cfg: Config{Files: Files{HTTP: certs.HTTPSFiles{Cert: "node.crt", Clients: tt.clientCA}}}}
		s := &Security{member: m, base: plaintext{}, ca: &clusterCA{member: m}}
		if tt.published {
			s.Protect(nil, API{GRPC: new(etcdapi.Server)})
		}
		if got := s.grpcServer(tt.client) != nil; got != tt.want {
			t.Errorf("%s: got %t, want %t", tt.name, got, tt.want)
		}
	}
}
