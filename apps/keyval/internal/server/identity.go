package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	mathrand "math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/backend"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/logcheck"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/snapshots"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/rafttransport"
)

// Self holds who the node is, and its state from earlier runs.
type Self struct {
	NodeID, ClusterID string
	Incarnation       uint64
	Dir               *datadir.Dir // nil for an in-memory node
	Store             logstore.Store
	Snapshots         raft.SnapshotStore
	Stateful          bool // has Raft state from an earlier run
	Volatile          bool // has a custom log store that keeps nothing
	Founding          bool // is founding a new cluster
	Joining           bool // is joining an existing cluster
}

// openStorage opens the data directory and the log store in it.
func (s *server) openStorage(context.Context) (err error) {
	if s.cfg.InMemory() {
		return s.openMemory()
	}
	dir, err := datadir.Open(s.cfg.Dir, datadir.Options{
		NodeID: s.cfg.ID, DefaultNodeID: s.cfg.defaultID(),
		LogStore: s.cfg.LogStore.Name, DefaultLogStore: s.plugs.DefaultLogStore(),
		Guard:    string(s.cfg.LogGuard),
		HasState: s.hasState, EtcdLayout: s.cfg.EtcdLayout, AuditLog: s.cfg.AuditFile(),
	})
	if err != nil {
		return err
	}
	defer func() { err = dir.ExplainPermission(err) }()
	opened := false
	s.onClose(func() error {
		if !opened || s.conversion != nil && !dir.Converting() && dir.Marker().ClusterID == "" {
			return dir.Discard() // a new directory must not record a log store that never opened, and etcd's stays as it was
		}
		return dir.Close()
	})
	m := dir.Marker()
	s.id, s.logStore = Self{NodeID: m.NodeID, ClusterID: m.ClusterID, Incarnation: m.Incarnation, Dir: dir}, m.LogStore
	if err := s.openCheckedLog(dir); err != nil {
		return err
	}
	if s.id.Snapshots, err = snapshots.OpenShared(dir.SnapshotBase(), s.log, dir.SetSharedSnapshots); err != nil {
		return err
	}
	s.id.Stateful, err = node.HasState(s.id.Store, s.id.Snapshots)
	opened = err == nil
	return err
}

func (s *server) openMemory() error {
	store, err := s.openStore(backend.InMemory, "", unguarded)
	if err != nil {
		return err
	}
	s.onClose(store.Close)
	s.logStore = backend.InMemory
	s.id = Self{
		NodeID: cmp.Or(s.cfg.ID, s.cfg.defaultID()), Incarnation: 1 + mathrand.Uint64N(math.MaxUint64),
		Store: store, Snapshots: new(node.MemorySnapshots),
	}
	return nil
}

func (s *server) openStore(name, dir string, wrap func(logstore.Opener) logstore.Opener) (logstore.Store, error) {
	open, ok := s.plugs.LogStores[name]
	if !ok {
		return nil, fmt.Errorf("%s holds a log store %q, which this binary does not have", s.cfg.Dir, name)
	}
	o := logstore.Options{Logger: s.log.With("log_store", name)}
	if name == s.cfg.LogStore.Name {
		o.Arg = s.cfg.LogStore.Arg
	}
	store, err := wrap(open)(dir, o)
	if err != nil {
		return nil, logStoreError("-log-store", name, err)
	}
	return store, nil
}

// hasState reports whether a directory whose marker disagrees with the flags holds Raft state.
func (s *server) hasState(m datadir.Marker, logDir, snapshotBase string) (has bool, err error) {
	store, err := s.openStore(m.LogStore, logDir, unguarded)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	snaps, err := snapshots.Open(snapshotBase, s.log)
	if err != nil {
		return false, err
	}
	return node.HasState(store, snaps)
}

// findCluster decides whether the node is restarting, founding a cluster or joining one.
func (s *server) findCluster(ctx context.Context) (err error) {
	defer func() { err = errors.Join(err, s.closeForPeers()) }()
	id := &s.id
	if err := s.checkContested(); err != nil {
		return err
	}
	if id.Stateful {
		if id.ClusterID == "" {
			return fmt.Errorf("%s holds a Raft log, but its marker names no cluster: restore the marker, or run keyval rejoin %[1]s", shellword.Quote(s.cfg.Dir))
		}
		if err := s.ensureCertificate(ctx); err != nil {
			return err
		}
		return s.checkJoinCluster(ctx)
	}
	if s.conversion == nil && id.Dir != nil && id.Dir.Converting() {
		return fmt.Errorf("%s was being converted, but etcd's files are gone: put them back or, if the other members run the cluster, run keyval rejoin -join ADDR %[1]s", shellword.Quote(s.cfg.Dir))
	}
	if s.conversion != nil && s.cfg.BootstrapExpect < 2 {
		return s.foundFromEtcd(ctx)
	}
	if s.conversion == nil && id.Dir != nil && id.Dir.Marker().Joining {
		id.ClusterID = "" // the cluster that an earlier run found may have been replaced
	}
	if err := s.listenForCluster(ctx); err != nil {
		return err
	}
	if len(s.cfg.Join)+len(s.cfg.Peers) == 0 {
		if err := s.found(); err != nil {
			return err
		}
		return s.ensureCertificate(ctx)
	}
	if len(s.cfg.Join) == 0 && s.security.Invited() {
		return cmdline.Usagef("a node cannot join a secured cluster through a Raft address, because it has no certificate yet: give the HTTP address of a node, as in keyval -join=HOST:PORT")
	}
	addrs := s.joinAddrs()
	if id.Dir != nil && id.Dir.Marker().Member && !id.Volatile && s.conversion == nil {
		if err := s.awaitLeader(ctx, addrs); err != nil {
			return err
		}
	} else if s.cfg.BootstrapExpect > 0 && !s.security.Invited() {
		o, err := s.form(ctx, addrs)
		if err != nil {
			return err
		}
		if o.Found {
			id.Founding, id.ClusterID = true, o.Cluster
			return s.ensureCertificate(ctx)
		}
	}
	if len(addrs) == 0 {
		return fmt.Errorf("-join names only this node (%s): omit it to found a cluster, or name another node", s.cfg.peerHTTPAddr())
	}
	s.gate.wait("this node is waiting to join the cluster at " + strings.Join(addrs, ", "))
	s.logSetAside()
	// A node without its log needs a new incarnation: it may have granted votes and acknowledged
	// entries that it has forgotten. Renew also records that it is joining, so that it never founds
	// a cluster, whatever happens next.
	if id.Dir != nil {
		if err := id.Dir.Renew(id.NodeID); err != nil {
			return err
		}
		id.Incarnation = id.Dir.Marker().Incarnation
	}
	id.Joining = true
	if err := s.ensureCertificate(ctx); err != nil {
		return err
	}
	if err := s.listenForPeers(); err != nil {
		return err
	}
	if s.record.Rejoining {
		if err := s.findRecordedCluster(ctx); err != nil {
			return err
		}
		addrs = s.joinAddrs()
	}
	if id.ClusterID, err = s.peers.Find(ctx, addrs); err != nil || id.Dir == nil {
		return err
	}
	return id.Dir.SetCluster(id.ClusterID)
}

// checkJoinCluster rejects -join if it leads only to clusters other than the directory's. It does
// not wait for nodes that are down, since a restarting node does not need -join.
func (s *server) checkJoinCluster(ctx context.Context) error {
	reports := s.peers.Peek(ctx, s.joinAddrs(), time.Second)
	if hasCluster(reports, s.id.ClusterID) {
		return nil
	}
	if err := s.checkRivals(ctx, reports); err != nil {
		return err
	}
	for _, r := range reports {
		if s.mayHaveLostData(ctx, r) {
			s.log.Warn("the node that -join names has probably lost its data: run keyval doctor with its address", "address", r.At)
		} else if r.Leader != nil { // a leaderless node may be left over from before a recovery
			return fmt.Errorf("%s belongs to cluster %s and -join=%s to cluster %s: omit -join; if that node has lost its data, this directory may be the only copy, so keep it and see keyval recover -h; "+
				"only if the latter cluster has the data that you need, run keyval rejoin -join %[5]s %[1]s",
				shellword.Quote(s.cfg.Dir), s.id.ClusterID, strings.TrimPrefix(r.At, membership.RaftScheme), r.ClusterID, joinArg(r.At))
		}
	}
	return nil
}

func hasCluster(reports []membership.Report, id string) bool {
	return slices.ContainsFunc(reports, func(r membership.Report) bool { return r.ClusterID == id })
}

// found creates a new cluster, unless the directory has belonged to one.
func (s *server) found() error {
	id := &s.id
	if s.cfg.Nonvoter {
		return cmdline.Usagef("-nonvoter is for joining, but this node would found a cluster, which needs a voter: list nodes of a cluster with -join, or omit -nonvoter")
	}
	id.Founding = true
	if id.Dir == nil {
		id.ClusterID = rand.Text()
		return nil
	}
	m := id.Dir.Marker()
	if m.Joining {
		return fmt.Errorf("%s belongs to a node that has not finished joining a cluster: start it with -join, or found another cluster in a new directory", s.cfg.Dir)
	}
	if m.Member {
		return logcheck.Lost(id.Dir, s.cfg.Dir)
	}
	id.ClusterID = rand.Text()
	return id.Dir.SetCluster(id.ClusterID)
}

// announce asks for admission before Raft runs on this node. The node must not acknowledge anything
// until the leader has dropped the previous incarnation of its ID.
func (s *server) announce(ctx context.Context) error {
	if !s.id.Joining {
		return nil
	}
	r := s.nodeConfig().Record()
	r.Announce = true
	return s.peers.Retry(ctx, s.joinAddrs(), func(addr string) error { return s.askUnlessGone(ctx, addr, r) })
}

// settle waits until this node answers requests as the others do: a founder leads, a joining node
// votes, and a joining or restarting node has caught up.
func (s *server) settle(ctx context.Context) error {
	switch {
	case s.id.Founding:
		if !s.await(ctx, s.node.CaughtUp) {
			return ctx.Err()
		}
		what := "founded a single-node cluster; start others with -join=" + s.cfg.peerHTTPAddr()
		if s.cfg.BootstrapExpect > 1 {
			what = "founded the cluster; the other nodes will join it now"
		}
		s.log.Info(what, "cluster", s.id.ClusterID)
	case s.id.Joining:
		if err := s.peers.JoinVia(ctx, s.joinAddrs(), s.node.Record()); err != nil {
			return err
		}
		s.log.Info("joined the cluster", "cluster", s.id.ClusterID)
	}
	// Without a quorum the node would never catch up.
	ctx, cancel := context.WithTimeout(ctx, s.catchUpTimeout())
	defer cancel()
	if s.await(ctx, func() bool { return s.node.CaughtUp() && s.node.Recorded() }) {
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

// await polls until cond holds, and reports whether it does. It gives up when ctx is done or this
// node is removed.
func (s *server) await(ctx context.Context, cond func() bool) bool {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		if cond() {
			return true
		}
		select {
		case <-tick.C:
		case <-s.node.Removed():
			return false
		case <-ctx.Done():
			return false
		}
	}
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
		HTTPAddr: s.cfg.peerHTTPAddr(), Claims: &s.claims,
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
