package ports

import (
	"crypto/tls"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdapi"
)

// grpcRoutes returns the checks for a TLS connection that carries only gRPC. Its calls bypass the
// middleware, so these must refuse every client that requireClientCert or a mode's serve would.
func (s *Security) grpcRoutes() etcdapi.HTTP2Routes {
	r := etcdapi.HTTP2Routes{Server: s.grpcServer, PerRequest: s.checksEachRequest}
	if s.cfg.Files.namesUsers() {
		r.CertificateUser = s.base.https().User
	}
	return r
}

// grpcServer returns nil unless the node serves this client, now and for the rest of its connection.
func (s *Security) grpcServer(c *tls.ConnectionState) *etcdapi.Server {
	server := s.grpc.Load()
	switch {
	case server == nil,
		s.cfg.Files.verifiesClients() && !isVerified(c),
		s.ca.inUse() && !s.ca.admitsClients():
		return nil
	}
	return server
}

// checksEachRequest reports whether a client has a certificate that the cluster can withdraw.
func (s *Security) checksEachRequest(c *tls.ConnectionState) bool {
	if len(c.PeerCertificates) == 0 {
		return false
	}
	web := s.base.https()
	return s.followsCluster() || web != nil && web.Node(c) != nil
}
