package server

import (
	"context"
	"errors"
	"slices"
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

// settle waits until this node answers requests as the others do: a founder leads, a joining node
// votes, and a joining or restarting node has caught up.
func (s *server) settle(ctx context.Context) error {
	switch {
	case s.id.Founding:
		if !s.identity.Await(ctx, s.node.CaughtUp) {
			return ctx.Err()
		}
		what := "founded a single-node cluster; start others with -join=" + s.cfg.peerHTTPAddr()
		if s.cfg.BootstrapExpect > 1 {
			what = "founded the cluster; the other nodes will join it now"
		}
		s.log.Info(what, "cluster", s.id.ClusterID)
	case s.id.Joining:
		if err := s.peers.JoinVia(ctx, s.cfg.joinAddrs(), s.node.Record()); err != nil {
			return err
		}
		s.log.Info("joined the cluster", "cluster", s.id.ClusterID)
	}
	// Without a quorum the node would never catch up.
	ctx, cancel := context.WithTimeout(ctx, s.catchUpTimeout())
	defer cancel()
	if s.identity.Await(ctx, func() bool { return s.node.CaughtUp() && s.node.Recorded() }) {
		s.compareSettings()
		s.security.FetchKey(ctx)
		s.security.ReplaceJoinCertificate(ctx)
	}
	if s.cfg.Nonvoter && s.votes() {
		s.log.Warn("this node remains a voter: -nonvoter applies only when a node first joins; use keyval members demote to remove its vote", "node", s.id.NodeID)
	}
	return nil
}

// catchUpTimeout is how long a starting node waits for a leader and its log.
func (s *server) catchUpTimeout() time.Duration {
	return 3 * (s.cfg.Raft.HeartbeatTimeout + s.cfg.Raft.ElectionTimeout)
}

// votes reports whether this incarnation of the node is a voter.
func (s *server) votes() bool {
	record, found := s.node.Registry().Member(s.id.NodeID)
	return found && record.GetIncarnation() == s.id.Incarnation &&
		slices.ContainsFunc(s.node.Cluster().Members, func(m node.Member) bool { return m.ID == s.id.NodeID && m.Role != node.RoleNonvoter })
}

// markMember records in the data directory which ports use TLS, and that the node is a member. A founder
// records the latter in [server.configure].
func (s *server) markMember() error {
	dir := s.id.Dir
	if dir == nil {
		return nil
	}
	if err := dir.SetEncrypted(s.cfg.encrypted()...); err != nil || s.isFounder() {
		return err
	}
	return dir.SetMember(true)
}

func (s *server) transportConfig() rafttransport.Config {
	c := rafttransport.Config{
		ID: s.id.NodeID, Bind: s.cfg.RaftAddr, Advertise: s.cfg.RaftAdvertise, ClusterID: s.id.ClusterID,
		HTTPAddr: s.cfg.peerHTTPAddr(), Claims: s.identity,
		Arg: s.cfg.Transport.Arg, Logger: s.log.With("transport", s.cfg.Transport.Name),
	}
	s.security.ConfigureTransport(&c)
	return c
}

func (s *server) nodeConfig() node.Config {
	c := node.Config{
		ID: s.id.NodeID, RaftAddr: s.cfg.peerRaftAddr(), HTTPAddr: s.cfg.peerHTTPAddr(),
		ClusterID: s.id.ClusterID, Incarnation: s.id.Incarnation,
		Store: s.id.Store, Snapshots: s.id.Snapshots, Transport: s.transport,
		LogStoreName: s.logStore, Nonvoter: s.cfg.Nonvoter, MemoryBytes: s.limits.total, HoldHistory: s.cfg.EtcdLayout,
		KeepSlowLeader:   s.cfg.KeepSlowLeader,
		NoEarlyElections: s.cfg.NoEarlyElections,
		MaxFormat:        s.cfg.MaxFormat,

		EtcdID: s.etcdID, PeerURLs: s.cfg.Listing.PeerURLs, ClientURLs: s.cfg.Listing.ClientURLs,

		Bootstrap: s.id.Founding && s.conversion == nil,
		Timing:    s.cfg.timing(),
		Logger:    s.log, OnFail: s.failUnlessVanished, OnRemoveSilent: s.auditSilent, OnCommit: s.counts.Commit,
		OnEvent: s.timeline.Observe, OnChange: s.timeline.Change, OnPurge: s.purgeCopies,
		CheckSpace: s.checkPurgeSpace, CheckLogSpace: s.checkScrubSpace, HoldLeases: s.holdsLeases, Ping: s.ping,
	}
	s.security.ConfigureNode(&c)
	return c
}
