package ports

import "crypto/tls"

// The calls on a TLS connection that carries only gRPC bypass the middleware. These checks must refuse every
// client that requireClientCert or a mode's serve would.

// AdmitsConn reports whether the node serves a client, now and for the rest of its connection. The node must be
// open.
func (s *Security) AdmitsConn(c *tls.ConnectionState) bool {
	return (!s.cfg.Files.verifiesClients() || isVerified(c)) && (!s.ca.inUse() || s.ca.admitsClients())
}

// ConnUser returns the function that finds the user in a client's certificate, or nil if they name none.
func (s *Security) ConnUser() func(*tls.ConnectionState) (name string, ok bool) {
	if !s.cfg.Files.namesUsers() {
		return nil
	}
	return s.base.https().User
}

// ChecksEachRequest reports whether a client has a certificate that the cluster can withdraw.
func (s *Security) ChecksEachRequest(c *tls.ConnectionState) bool {
	if len(c.PeerCertificates) == 0 {
		return false
	}
	web := s.base.https()
	return s.followsCluster() || web != nil && web.Node(c) != nil
}
