package server

import (
	"context"
	"slices"
	"time"

	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/rafttransport"
)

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
