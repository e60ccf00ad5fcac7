package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/ports"
	"github.com/forkbikash/keyval/core/command/commandpb"
)

// isSecured reports whether the node uses, or is about to use, the cluster's own CA.
func (c Config) isSecured() bool {
	return c.Secure || c.JoinToken.Secret != "" || !c.InMemory() && c.securityFolder().Exists()
}

func (c Config) securityFolder() authority.Folder {
	return authority.Folder(datadir.SecurityDir(c.Dir))
}

// errTokenUnused means that the node must start again without its join token.
var errTokenUnused = errors.New("the cluster is no longer secured")

// errSavedToken means that the node must start again with the join token of its flags.
var errSavedToken = errors.New("the cluster refuses the join token that keyval rejoin saved")

// checkRestart lets a member start with the command line of its first start, or what is left of it.
func (s *server) checkRestart(context.Context) error {
	if !s.id.Stateful {
		return s.cfg.checkWithoutData()
	}
	c, unusable := s.cfg, s.cfg.checkFirstStart()
	if (c.isSecured() || c.tokenErr != nil || s.security.UsedCA(s.id.Store)) && !c.securityFolder().Exists() {
		if err := s.checkWithoutCA(); err != nil {
			return err
		}
	}
	if unusable != nil {
		s.log.Info("this node is a member already: ignoring a setting that only its first start needs", "problem", unusable)
	}
	return nil
}

// checkWithoutCA handles a member that has no certificates, although it has -secure or a token, or last
// ran with the cluster's CA. It may have lost them, its cluster may have turned security off, or it is
// about to be secured.
func (s *server) checkWithoutCA() error {
	c := s.cfg
	state, err := s.readStoredState()
	if err != nil {
		return c.tokenErr // the start reports the damage, or continues from an older snapshot
	}
	switch e := state.Encryption(); {
	case e.Changes == 0:
		return c.tokenErr
	case e.Step >= commandpb.Encryption_ENCRYPTION_SENT:
		if len(state.Members) == 1 && c.isSecured() {
			return c.tokenErr // a single node creates another CA
		}
		return fmt.Errorf("this node belongs to a secured cluster, but %s is missing: restore %s, or create a token with keyval token join and run keyval rejoin -join-token-file FILE %s",
			c.securityFolder().CA(), c.securityFolder(), shellword.Quote(c.Dir))
	case c.Secure:
		return cmdline.Usagef("the cluster of %s is open after keyval secure -off: start the node without -secure or KEYVAL_SECURE, and run keyval secure to secure the cluster again", c.Dir)
	case c.JoinToken.Secret != "":
		s.log.Warn("ignoring the join token: the cluster is open after keyval secure -off")
		return errTokenUnused
	}
	return nil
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

// files returns the certificates that the operator provides.
func (c Config) files() ports.Files {
	h := c.HTTPS
	return ports.Files{
		Raft: c.Certs.Files, Verify: c.Certs.Verify, AutoRaft: c.Certs.Auto, AutoHTTP: h.Auto, IgnoreNames: h.IgnoreNames,
		HTTP: certs.HTTPSFiles{
			Cert: h.Cert, Key: h.Key, Clients: h.Clients,
			SharedAuthority: h.SharedAuthority, MinVersion: h.MinVersion, CipherSuites: h.CipherSuites,
		},
	}
}

// openSecurity sets up TLS for both ports, and the client for requests to other nodes.
func (s *server) openSecurity(context.Context) (err error) {
	c := s.cfg
	s.peers = membership.New(s.log)
	s.peers.Heartbeat, s.peers.Locate, s.peers.AfterTry = c.Raft.HeartbeatTimeout, s.locate, s.joinFailed
	s.peers.OnRetry = c.Local.started
	s.peers.Self = append([]string{c.HTTPAddr, c.peerHTTPAddr()}, c.AlsoHTTP...)
	if s.listener != nil { // a check does not listen
		s.peers.Self = append(s.peers.Self, s.listener.Addr().String())
	}
	s.security, err = ports.Open(ports.Config{
		Files:   c.files(),
		Secured: c.isSecured(), JoinToken: c.JoinToken, Together: c.BootstrapExpect > 0, PeerPort: c.PeerPort,
		RaftAddr: c.peerRaftAddr(), HTTPAddr: c.peerHTTPAddr(), Hosts: c.hosts(), Transport: c.Transport.Name,
		Peers: s.peers, JoinAddrs: s.cfg.joinAddrs(), Logger: s.log, Cable: c.Cable,
	})
	if err != nil {
		return err
	}
	s.onClose(s.security.Close)
	s.reach.peers = s.peers
	return nil
}
