package server

import (
	"context"
	"net"
	"slices"

	"github.com/forkbikash/keyval/apps/keyval/address"
	"github.com/forkbikash/keyval/apps/keyval/authority"
	"github.com/forkbikash/keyval/apps/keyval/certs"
	"github.com/forkbikash/keyval/apps/keyval/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/ports"
	"github.com/forkbikash/keyval/apps/keyval/membership"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// isSecured reports whether the node uses, or is about to use, the cluster's own CA.
func (c Config) isSecured() bool {
	return c.Secure || c.JoinToken.Secret != "" || !c.InMemory() && authority.Folder(datadir.SecurityDir(c.Dir)).Exists()
}

// hosts returns the names and addresses under which clients and peers may reach this node.
func (c Config) hosts() []string {
	var all []string
	add := func(host string) {
		if host != "" && !slices.Contains(all, host) && address.CheckHost(host) == nil {
			all = append(all, host)
		}
	}
	local := false
	for _, addr := range []string{c.peerHTTPAddr(), c.HTTPAddr, c.peerRaftAddr(), c.RaftAddr} {
		host, _, err := net.SplitHostPort(addr)
		if err != nil {
			continue // a transport with its own address format
		}
		local = local || address.IsLoopback(addr) || address.IsWildcard(addr)
		if !address.IsWildcard(addr) {
			add(host)
		}
	}
	if local {
		for _, host := range []string{"localhost", "127.0.0.1", "::1"} {
			add(host)
		}
	}
	for _, host := range c.CertHosts {
		add(host)
	}
	return all
}

// openSecurity sets up TLS for both ports, and the client for requests to other nodes.
func (s *server) openSecurity(context.Context) (err error) {
	c, h := s.cfg, s.cfg.HTTPS
	s.peers = membership.New(s.log)
	s.peers.Heartbeat, s.peers.Locate, s.peers.AfterTry = c.Raft.HeartbeatTimeout, s.locate, s.joinFailed
	s.peers.Self = append([]string{c.HTTPAddr, c.peerHTTPAddr(), s.listener.Addr().String()}, c.AlsoHTTP...)
	s.security, err = ports.Open(ports.Config{
		Files: ports.Files{
			Raft: c.Certs.Files, Verify: c.Certs.Verify, AutoRaft: c.Certs.Auto, AutoHTTP: h.Auto, IgnoreNames: h.IgnoreNames,
			HTTP: certs.HTTPSFiles{
				Cert: h.Cert, Key: h.Key, Clients: h.Clients,
				SharedAuthority: h.SharedAuthority, MinVersion: h.MinVersion, CipherSuites: h.CipherSuites,
			},
		},
		Secured: c.isSecured(), JoinToken: c.JoinToken, Together: c.BootstrapExpect > 0, PeerPort: c.PeerPort,
		RaftAddr: c.peerRaftAddr(), HTTPAddr: c.peerHTTPAddr(), Hosts: c.hosts(), Transport: c.Transport.Name,
		Peers: s.peers, JoinAddrs: s.joinAddrs(), Logger: s.log,
	})
	if err != nil {
		return err
	}
	s.onClose(s.security.Close)
	s.reach.peers = s.peers
	return nil
}

// forPorts returns what package ports needs to know of id.
func (id *identity) forPorts() ports.Identity {
	p := ports.Identity{
		Node:     nodecert.Node{Cluster: id.clusterID, ID: id.nodeID, Incarnation: id.incarnation},
		Stateful: id.stateful, Founding: id.founding, Joining: id.joining, Store: id.store, Snapshots: id.snapshots,
	}
	if id.dir != nil {
		p.Dir, p.Member = id.dir.Path(), id.dir.Marker().Member
	}
	return p
}

func (s *server) ensureCertificate(ctx context.Context) error {
	return s.security.EnsureCertificate(ctx, s.id.forPorts())
}
