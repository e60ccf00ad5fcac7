package ports

import (
	"fmt"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/backend"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/tlsprobe"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/rafttransport"
)

// ConfigureTransport sets the TLS and the tunnels of a transport that is about to be opened.
func (s *Security) ConfigureTransport(c *rafttransport.Config) {
	c.TLS = s.mode().raftPort().conf
	if s.followsCluster() {
		c.Peers = s.ca
	} else if source := s.raftSource(); source != nil {
		c.Peers = source
	}
	if s.cfg.PeerPort {
		c.Tunnels = s.peerPort
	}
}

// raftSource returns the operator's certificates for Raft's port, or nil.
func (s *Security) raftSource() *certs.Source {
	if f, ok := s.base.(*files); ok {
		return f.source
	}
	return nil
}

// CheckTransport establishes that the transport encrypts, if the node uses TLS or may be told to.
// It runs before the transport is open, because some transports can be open only once at a time.
func (s *Security) CheckTransport(open rafttransport.Opener, c rafttransport.Config, switchable bool) error {
	name := s.cfg.Transport
	switchable = switchable && s.followsCluster()
	if IsBuiltin(open) || c.TLS == nil && !switchable {
		return nil
	}
	probe := tlsprobe.Probe{Open: open, Config: c, Hosts: s.cfg.Hosts}
	result, err := probe.Check()
	if err != nil && c.TLS != nil {
		return cmdline.Usagef("the transport %s cannot be used with TLS: %w; it must use the Config.TLS of each Open for every connection that it dials or accepts, or else choose another -transport", name, err)
	}
	s.steps.anonymousPeers = err == nil && !result.Mutual
	if err == nil && switchable {
		result, err = probe.CheckSwitch()
		s.steps.anonymousPeers = s.steps.anonymousPeers || err == nil && !result.Mutual
	}
	if err != nil {
		s.steps.unusable = fmt.Errorf("the transport %s cannot switch to TLS: %w; it must use the TLS of its Config and of SetEncryption for every connection that it dials or accepts", name, err)
	}
	return nil
}

// IsBuiltin reports whether open is one of keyval's transports, whose tests run the same checks.
func IsBuiltin(open rafttransport.Opener) bool {
	return backend.TransportName(open) != ""
}

// transportName returns the transport name that the node advertises at a step. TCP with certificates
// is called tls, whether or not -transport=tls selected it.
func (m *member) transportName(step pb.Encryption) string {
	if step == required && m.cfg.Transport == "tcp" {
		return "tls"
	}
	return m.cfg.Transport
}

// Changeable implements httpapi.Encryption.
func (s *steps) Changeable() error {
	if _, ok := s.transport.(rafttransport.Switchable); !ok {
		return fmt.Errorf("the transport %s cannot change its encryption while it is in use: stop all nodes, and start them with certificates", s.cfg.Transport)
	}
	return s.unusable
}

// switchTransport applies a step to Raft's connections.
func (s *steps) switchTransport(step pb.Encryption) error {
	if err := s.Changeable(); err != nil {
		return err
	}
	var e rafttransport.Encryption
	if step != plain {
		e = rafttransport.Encryption{TLS: s.raftPort().conf, AcceptPlain: step != required, DialPlain: step == accepted}
	}
	return s.transport.(rafttransport.Switchable).SetEncryption(e)
}

// logEncrypted reports that the transport has begun to require TLS.
func (s *steps) logEncrypted() {
	switch addr := s.cfg.RaftAddr; {
	case s.cfg.Files.AutoRaft:
		s.log.Warn("Raft's connections are encrypted, but peers are not authenticated: restrict them to a trusted network, or give certificates", "raft_addr", addr)
	case s.anonymousPeers:
		s.log.Warn("Raft's connections are encrypted, but the transport does not ask peers for certificates of this cluster: restrict them to a trusted network, or make it use the ClientAuth of Config.TLS", "raft_addr", addr)
	default:
		s.log.Info("Raft's connections are encrypted", "raft_addr", addr)
	}
}
