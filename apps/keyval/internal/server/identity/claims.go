package identity

import (
	"fmt"
	"slices"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
)

// A claim is the call of a node from another cluster that lists this node as a member.
type claim struct {
	cluster, peer string
	want          string    // the id that it has asked for; empty if the transport does not say
	from          node.Peer // the caller's addresses; empty if it sent none
	at            time.Time
}

// Claimed implements [rafttransport.ClaimObserver].
func (m *Manager) Claimed(cluster, peer string) { m.ClaimedFrom(cluster, peer, "", "", "") }

// ClaimedFrom is what keyval's own transports call in place of Claimed.
func (m *Manager) ClaimedFrom(cluster, peer, want, raftAddr, httpAddr string) {
	m.claim.Store(&claim{cluster, peer, want, node.Peer{RaftAddr: raftAddr, HTTPAddr: httpAddr}, time.Now()})
}

// claimLifetime is how long a claim is reported. Leaders and candidates call more often.
const claimLifetime = 15 * time.Second

// ClaimWarning returns a warning while another cluster claims this node. It must not affect readiness,
// because the caller may be a stray node.
func (m *Manager) ClaimWarning(revision uint64) []api.Warning {
	c := m.claim.Load()
	if c == nil || time.Since(c.at) > max(claimLifetime, 3*m.cfg.ElectionTimeout) {
		return nil
	}
	members := m.node.Cluster().Members
	if slices.ContainsFunc(members, func(member node.Member) bool { return member.ID == c.peer }) {
		return nil // the caller has joined this cluster since
	}
	w := api.Warning{
		Code:    api.WarningClaimed,
		Message: fmt.Sprintf("this node belongs to cluster %s, but node %s of cluster %s lists it as a member", m.self.ClusterID, c.peer, c.cluster),
		Remedy:  "keep this node's data; if its cluster has replaced the other one, stop the nodes of cluster " + c.cluster + ", and otherwise remove this node from their members",
	}
	recoverCaller := "if cluster " + c.cluster + " has lost its quorum for good, run keyval recover on " + c.peer
	switch {
	case !m.beganEmpty(revision):
	case len(members) > 1:
		w.Remedy = "keep the data of both clusters; if this one has replaced the other, stop the nodes of cluster " + c.cluster +
			"; if its nodes have lost their data instead, " + c.peer + " may have the only copy: stop them and, " + recoverCaller +
			"; then run keyval rejoin -join ADDR DIR on each, with the address of " + c.peer
	default:
		w.Wiped = true
		w.Message += "; it has probably lost its data, and founded an empty cluster"
		w.Remedy = "save what clients have written to this node with keyval export; " + recoverCaller + "; then stop this node, run keyval rejoin -join ADDR DIR with the address of " + c.peer + ", and start it again"
	}
	return []api.Warning{w}
}

// skippedRevisions is less than the revisions that a recovery, or the restore of another cluster's backup, skips.
const skippedRevisions = 1_000_000_000

// beganEmpty reports whether the cluster's data comes from no recovery, backup or etcd member.
func (m *Manager) beganEmpty(revision uint64) bool {
	if _, recovered := datadir.ReadRecovery(m.self.Dir); recovered || revision >= skippedRevisions {
		return false
	}
	mayBeConverted := m.cfg.Converts || m.cfg.EtcdFlags && !m.self.Founding
	return m.node.CaughtUp() && m.node.State().Upload().Restored == 0 && !mayBeConverted
}
