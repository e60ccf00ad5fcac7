package ports

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/client/api"
)

// URL returns the address of the HTTP port, with the scheme that the node starts with.
func (s *Security) URL() string {
	if s.cfg.Secured || s.cfg.Files.forHTTP() {
		return "https://" + s.cfg.HTTPAddr
	}
	return "http://" + s.cfg.HTTPAddr
}

// PrintLoginHints prints the next steps after founding a secured cluster.
func (s *Security) PrintLoginHints(w io.Writer) {
	if s.ca.founded {
		_, _ = fmt.Fprintf(w, "log in as root: keyval login -token-file %s https://%s\n", shellword.Quote(s.ca.folder.RootToken()), s.cfg.HTTPAddr)
		_, _ = fmt.Fprintf(w, "let another node join: keyval token join > FILE, and there keyval -id NAME -join %s -join-token-file FILE DIR\n", s.cfg.HTTPAddr)
	}
}

// Ports reports whether each port is encrypted and authenticated. It leaves out their addresses.
func (s *Security) Ports() (web, peers api.Port) {
	m := s.mode()
	web = api.Port{Name: "http", Encrypted: m.httpPort().step == required, Authenticated: s.node.Access().Enforced() || s.cfg.Files.verifiesClients()}
	peers = api.Port{Name: "raft", Encrypted: m.raftPort().step == required}
	peers.Authenticated = peers.Encrypted && !s.cfg.Files.AutoRaft && !s.steps.anonymousPeers
	peers.GrantsRoot = s.peerPort.grantsRoot(peers.Authenticated)
	return web, peers
}

// Certificates describes the certificates that the node presents.
func (s *Security) Certificates() (all []api.Certificate) {
	for _, p := range s.Presented() {
		c := api.Certificate{Port: p.Port, NotBefore: p.Leaf.NotBefore, NotAfter: p.Leaf.NotAfter, Renewed: s.followsCluster()}
		if end, known := authorityEnd(p.Certificate, p.roots); known {
			c.AuthorityNotAfter = &end
		}
		all = append(all, c)
	}
	return all
}

// Presented is the certificate of a port.
type Presented struct {
	tls.Certificate
	Port  string
	roots *x509.CertPool // the CAs that the node trusts there
}

// Presented returns the certificates that the node presents.
func (s *Security) Presented() (all []Presented) {
	add := func(port string, conf *tls.Config, roots *x509.CertPool) {
		if len(conf.Certificates) > 0 && conf.Certificates[0].Leaf != nil {
			all = append(all, Presented{conf.Certificates[0], port, roots})
		}
	}
	m := s.mode()
	if web := m.https(); web != nil {
		if conf, err := web.Server().GetConfigForClient(nil); err == nil {
			add("http", conf, web.Client("").RootCAs)
		}
	}
	if peers := m.raftPort().conf; peers != nil && peers.GetConfigForClient != nil { // otherwise no peer verifies it
		if conf, err := peers.GetConfigForClient(nil); err == nil {
			add("raft", conf, conf.RootCAs)
		}
	}
	return all
}

// authorityEnd returns when the CA that issued c expires.
func authorityEnd(c tls.Certificate, roots *x509.CertPool) (end time.Time, known bool) {
	intermediates := x509.NewCertPool()
	for _, der := range c.Certificate[1:] {
		if one, err := x509.ParseCertificate(der); err == nil {
			intermediates.AddCert(one)
		}
	}
	chains, err := c.Leaf.Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: intermediates, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
		CurrentTime: c.Leaf.NotBefore.Add(time.Second), // the leaf may have expired
	})
	if err != nil {
		return end, false
	}
	return chains[0][len(chains[0])-1].NotAfter, true
}
