package server

import (
	"context"
	"errors"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/server/bootstrap"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/identity"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/ports"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/rafttransport"
)

// openIdentity creates the component that decides whether the node may serve, and as which member.
func (s *server) openIdentity(context.Context) error {
	c := &s.cfg
	own := identity.Config{
		Seeds: &c.Seeds, Dir: c.Dir, ID: c.ID, DefaultID: c.defaultID(), DefaultName: c.Listing.DefaultName,
		Link: c.link(), HTTPBind: c.HTTPAddr, Record: s.record, Bootstrap: bootstrap.Config{Token: c.ClusterToken},
		EtcdFlags: c.HasEtcdFlags(), Nonvoter: c.Nonvoter, ForceNewCluster: c.ForceNewCluster, NewHTTPPort: c.NewHTTPPort,
		BuiltinTransport: ports.IsBuiltin(s.plugs.Transports[c.Transport.Name]),
		ListenTime:       c.listenTime(), ElectionTimeout: c.Raft.ElectionTimeout, Logger: s.log,
	}
	if from := s.conversion; from != nil {
		own.Converts, own.Bootstrap.Data, own.Bootstrap.Contradicts = true, from.data, from.contradicts
	}
	s.identity = identity.New(&s.id, own, host{s.security, s}, s.peers)
	return nil
}

// listenTime returns how long a node listens before it founds a cluster. A leader calls at least once per
// heartbeat timeout. Only etcd's flags wait for a long one, because Kubernetes writes to a new cluster at once.
func (c Config) listenTime() time.Duration {
	mayGrow := c.Listing.Advertised || !c.HasEtcdFlags() && !c.InMemory() // others are mostly for tests, and start at once
	switch {
	case !mayGrow, c.NewRaftPort, c.ForceNewCluster:
		return 0
	case c.HasEtcdFlags():
		return c.Raft.HeartbeatTimeout
	}
	return min(c.Raft.HeartbeatTimeout, time.Second)
}

func (s *server) findCluster(ctx context.Context) error {
	return errors.Join(s.identity.FindCluster(ctx), s.closeForPeers())
}

// host implements [identity.Host].
type host struct {
	*ports.Security
	s *server
}

func (h host) JoinAddrs() []string      { return h.s.cfg.joinAddrs() }
func (h host) Record() node.JoinRequest { return h.s.nodeConfig().Record() }
func (h host) Wait(reason string)       { h.s.gate.wait(reason) }
func (h host) CheckFiles() error        { return h.s.monitors.Files.CheckFiles() }
func (h host) CloseStore()              { _ = h.s.closeStore() } // it has nothing left to save
func (h host) Fail(err error)           { h.s.fail(err) }
func (h host) ListenForPeers() error    { return h.s.listenForPeers() }
func (h host) IsSecured() bool          { return h.s.cfg.isSecured() }

func (h host) Form(n *bootstrap.Node) {
	h.s.gate.form(n)
	h.s.cfg.Local.started()
}

func (h host) Probe(id string) {
	h.s.caller.begin(id, func() { _ = reachRaft(h.s.node, id) }) // only the call matters
}

func (h host) Vanished(status string) {
	h.s.timeline.Detach()
	h.s.cfg.Systemd.notify("STATUS=" + status)
}

func (h host) Listen(id string) (rafttransport.Transport, error) {
	c := h.s.transportConfig()
	c.ID, c.ClusterID = id, ""
	return h.s.startTransport(c)
}

// failUnlessVanished is fail for errors that the loss of the data directory may have caused.
func (s *server) failUnlessVanished(err error) {
	if !s.identity.Vanished() {
		s.fail(err)
	}
}
