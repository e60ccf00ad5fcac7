package identity

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/logcheck"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/bootstrap"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/core/node"
)

// FindCluster decides whether the node is restarting, founding a cluster or joining one.
func (m *Manager) FindCluster(ctx context.Context) (err error) {
	id := m.self
	if err := m.checkContested(); err != nil {
		return err
	}
	if id.Stateful {
		if id.ClusterID == "" {
			return fmt.Errorf("%s holds a Raft log, but its marker names no cluster: restore the marker, or run keyval rejoin %[1]s", shellword.Quote(m.cfg.Dir))
		}
		if err := m.ensureCertificate(ctx); err != nil {
			return err
		}
		return m.checkJoinCluster(ctx)
	}
	ownDir := id.Dir != nil && !m.cfg.Converts // and not etcd's
	if ownDir && id.Dir.Converting() {
		return fmt.Errorf("%s was being converted, but etcd's files are gone: put them back or, if the other members run the cluster, run keyval rejoin -join ADDR %[1]s", shellword.Quote(m.cfg.Dir))
	}
	if m.cfg.Converts && m.cfg.BootstrapExpect < 2 {
		return m.foundFromEtcd(ctx)
	}
	if ownDir && id.Dir.Marker().Joining {
		id.ClusterID = "" // the cluster that an earlier run found may have been replaced
	}
	if err := m.listenForCluster(ctx); err != nil {
		return err
	}
	if !m.hasSeeds() {
		if err := m.found(); err != nil {
			return err
		}
		return m.ensureCertificate(ctx)
	}
	if len(m.cfg.Join) == 0 && m.host.Invited() {
		return cmdline.Usagef("a node cannot join a secured cluster through a Raft address, because it has no certificate yet: give the HTTP address of a node, as in keyval -join=HOST:PORT")
	}
	addrs := m.host.JoinAddrs()
	if lostData := ownDir && id.Dir.Marker().Member && !id.Volatile; lostData {
		if err := m.awaitLeader(ctx, addrs); err != nil {
			return err
		}
	} else if m.cfg.BootstrapExpect > 0 && !m.host.Invited() {
		o, err := m.form(ctx, addrs)
		if err != nil {
			return err
		}
		if o.Found {
			id.Founding, id.ClusterID = true, o.Cluster
			return m.ensureCertificate(ctx)
		}
	}
	if len(addrs) == 0 {
		return fmt.Errorf("-join names only this node (%s): omit it to found a cluster, or name another node", m.cfg.Link.HTTPAddr)
	}
	m.host.Wait("this node is waiting to join the cluster at " + strings.Join(addrs, ", "))
	m.logSetAside()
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
	if err := m.prepareCalls(ctx); err != nil {
		return err
	}
	if m.cfg.Record.Rejoining {
		if err := m.findRecordedCluster(ctx); err != nil {
			return err
		}
		addrs = m.host.JoinAddrs()
	}
	if id.ClusterID, err = m.peers.Find(ctx, addrs); err != nil || id.Dir == nil {
		return err
	}
	return id.Dir.SetCluster(id.ClusterID)
}

// checkJoinCluster rejects -join if it leads only to clusters other than the directory's. It does
// not wait for nodes that are down, since a restarting node does not need -join.
func (m *Manager) checkJoinCluster(ctx context.Context) error {
	reports := m.peers.Peek(ctx, m.host.JoinAddrs(), time.Second)
	if hasCluster(reports, m.self.ClusterID) {
		return nil
	}
	if err := m.checkRivals(ctx, reports); err != nil {
		return err
	}
	for _, r := range reports {
		if m.mayBeWiped(ctx, r) {
			m.log.Warn("the node that -join names has probably lost its data: run keyval doctor with its address", "address", r.At)
		} else if r.Leader != nil { // a leaderless node may be left over from before a recovery
			return fmt.Errorf("%s belongs to cluster %s and -join=%s to cluster %s: omit -join; if that node has lost its data, this directory may be the only copy, so keep it and see keyval recover -h; "+
				"only if the latter cluster has the data that you need, run keyval rejoin -join %[5]s %[1]s",
				shellword.Quote(m.cfg.Dir), m.self.ClusterID, strings.TrimPrefix(r.At, membership.RaftScheme), r.ClusterID, joinArg(r.At))
		}
	}
	return nil
}

func (m *Manager) hasSeeds() bool { return len(m.cfg.Join)+len(m.cfg.Peers) > 0 }

func hasCluster(reports []membership.Report, id string) bool {
	return slices.ContainsFunc(reports, func(r membership.Report) bool { return r.ClusterID == id })
}

// found creates a new cluster, unless the directory has belonged to one.
func (m *Manager) found() error {
	id := m.self
	if m.cfg.Nonvoter {
		return cmdline.Usagef("-nonvoter is for joining, but this node would found a cluster, which needs a voter: list nodes of a cluster with -join, or omit -nonvoter")
	}
	id.Founding = true
	if id.Dir == nil {
		id.ClusterID = rand.Text()
		return nil
	}
	marker := id.Dir.Marker()
	if marker.Joining {
		return fmt.Errorf("%s belongs to a node that has not finished joining a cluster: start it with -join, or found another cluster in a new directory", m.cfg.Dir)
	}
	if marker.Member {
		return logcheck.Lost(id.Dir, m.cfg.Dir)
	}
	id.ClusterID = rand.Text()
	return id.Dir.SetCluster(id.ClusterID)
}

// foundFromEtcd founds a cluster of one from etcd's data.
func (m *Manager) foundFromEtcd(ctx context.Context) error {
	if err := m.self.Dir.KeepEtcd(); err != nil {
		return err
	}
	m.self.Founding, m.self.ClusterID = true, rand.Text()
	if err := m.self.Dir.SetMember(false); err != nil {
		return err
	}
	if err := m.self.Dir.SetCluster(m.self.ClusterID); err != nil {
		return err
	}
	return m.ensureCertificate(ctx)
}

// form runs the bootstrap protocol with the nodes that started together with this one. It returns
// once there is a cluster for this node to found or join.
func (m *Manager) form(ctx context.Context, addrs []string) (bootstrap.Outcome, error) {
	id := m.self
	c := m.cfg.Bootstrap
	c.ID, c.Incarnation, c.Expect = id.NodeID, id.Incarnation, m.cfg.BootstrapExpect
	c.Keep = func(string) error { return nil }
	if id.Dir != nil {
		// A node that is already joining has run this before. Its promise still holds, and the
		// others know it by its incarnation.
		if !id.Dir.Marker().Joining {
			if err := id.Dir.Renew(id.NodeID); err != nil {
				return bootstrap.Outcome{}, err
			}
		}
		marker := id.Dir.Marker()
		id.Incarnation = marker.Incarnation
		c.Incarnation, c.Promised, c.Keep = marker.Incarnation, marker.ClusterID, id.Dir.SetCluster
	}
	if m.cfg.Converts {
		c.Keep = func(cluster string) error {
			if err := id.Dir.KeepEtcd(); err != nil {
				m.host.Fail(err)
				return err
			}
			return id.Dir.SetCluster(cluster)
		}
	}
	if err := m.prepareCalls(ctx); err != nil {
		return bootstrap.Outcome{}, err
	}
	n := bootstrap.New(c)
	m.host.Form(n)
	greetAll := func(ctx context.Context, g bootstrap.Greeting) []bootstrap.Answer {
		return m.peers.Greet(ctx, addrs, g)
	}
	return n.Run(ctx, greetAll, func(why string) {
		m.host.Wait(why)
		m.log.Info("there is no cluster yet", "reason", why)
	})
}

// awaitLeader leaves a member without any state unchanged until a leader can admit it anew. Its log may be on a
// disk that is not mounted yet, and be needed for a quorum.
func (m *Manager) awaitLeader(ctx context.Context, addrs []string) error {
	lost := logcheck.Lost(m.self.Dir, m.cfg.Dir)
	if len(addrs) == 0 {
		return lost
	}
	m.log.Warn("this node joins as a new member once its cluster has a leader", "reason", lost)
	m.host.Wait(lost.Error())
	if err := m.prepareCalls(ctx); err != nil {
		return err
	}
	err := m.peers.Retry(ctx, addrs, func(addr string) error {
		status, err := m.peers.Status(ctx, addr)
		if err == nil && status.Leader == nil {
			return membership.ErrNoQuorum
		}
		return err
	})
	if membership.WasRemoved(err) { // its log is of no use then
		return nil
	}
	return err
}

// Announce asks for admission before Raft runs on this node. The node must not acknowledge anything
// until the leader has dropped the previous incarnation of its ID.
func (m *Manager) Announce(ctx context.Context) error {
	if !m.self.Joining {
		return nil
	}
	r := m.host.Record()
	r.Announce = true
	return m.peers.Retry(ctx, m.host.JoinAddrs(), func(addr string) error { return m.askUnlessGone(ctx, addr, r) })
}

// askUnlessGone asks to join the cluster that this node has found. It returns
// [membership.ErrClusterGone] if keyval recover has replaced that cluster, or if the founder lost its
// disk before any node had joined.
func (m *Manager) askUnlessGone(ctx context.Context, addr string, r node.JoinRequest) error {
	if err := m.peers.CheckFormat(ctx, addr); err != nil {
		return err
	}
	err := m.peers.Join(ctx, addr, r)
	mayBeReplaced := membership.OtherCluster(err) && !m.cfg.Converts
	if mayBeReplaced && !hasCluster(m.peers.Peek(ctx, m.host.JoinAddrs(), membership.RequestTimeout), m.self.ClusterID) {
		m.log.Info("the cluster that this node was about to join has been replaced", "cluster", m.self.ClusterID)
		return membership.ErrClusterGone
	}
	if answered := err == nil || errors.As(err, new(*membership.Refusal)); answered || m.cfg.BootstrapExpect == 0 {
		return err
	}
	if bootstrap.ClusterLost(m.peers.Greet(ctx, m.host.JoinAddrs(), bootstrap.Greeting{})) {
		return membership.ErrClusterGone
	}
	return err
}

// StampLog records whose the log is, so that no other can take its place.
func (m *Manager) StampLog(context.Context) error {
	if m.self.Dir == nil {
		return nil
	}
	if err := logcheck.Stamp(m.self.Dir, m.self.Store); err != nil {
		return fmt.Errorf("record the owner of the log: %w", m.self.Dir.ExplainPermission(err))
	}
	return nil
}

func (m *Manager) ensureCertificate(ctx context.Context) error {
	return m.host.EnsureCertificate(ctx, m.self.ForPorts())
}

// prepareCalls lets a node without a cluster call its seeds.
func (m *Manager) prepareCalls(ctx context.Context) error {
	if err := m.ensureCertificate(ctx); err != nil {
		return err
	}
	return m.host.ListenForPeers()
}
