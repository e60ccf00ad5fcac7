package server

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/rejoin"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
)

// A claim is the call of a node from another cluster that lists this node as a member.
type claim struct {
	cluster, peer string
	at            time.Time
}

// claims records the claims that the transport reports.
type claims struct {
	latest atomic.Pointer[claim]
	first  chan claim // for watchClaims; nil unless the node founds an empty cluster with etcd's flags
}

// Claimed implements [rafttransport.ClaimObserver].
func (c *claims) Claimed(cluster, peer string) {
	call := claim{cluster, peer, time.Now()}
	c.latest.Store(&call)
	select {
	case c.first <- call:
	default:
	}
}

// claimLifetime is how long a claim is reported. Leaders and candidates call more often.
const claimLifetime = 15 * time.Second

// claimWarning returns a warning while another cluster claims this node. It must not affect readiness,
// because the caller may be a stray node.
func (s *server) claimWarning(revision uint64) []api.Warning {
	c := s.claims.latest.Load()
	if c == nil || time.Since(c.at) > max(claimLifetime, 3*s.cfg.Raft.ElectionTimeout) {
		return nil
	}
	members := s.node.Cluster().Members
	if slices.ContainsFunc(members, func(m node.Member) bool { return m.ID == c.peer }) {
		return nil // the caller has joined this cluster since
	}
	w := api.Warning{
		Code:    api.WarningClaimed,
		Message: fmt.Sprintf("this node belongs to cluster %s, but node %s of cluster %s lists it as a member", s.id.clusterID, c.peer, c.cluster),
		Remedy:  "keep this node's data; if its cluster has replaced the other one, stop the nodes of cluster " + c.cluster + ", and otherwise remove this node from their members",
	}
	if w.Wiped = len(members) == 1 && s.beganEmpty(revision); w.Wiped {
		w.Message += "; it has probably lost its data, and founded an empty cluster"
		w.Remedy = "save what clients have written to this node with keyval export; then stop it, run keyval rejoin -join ADDR DIR with the address of " + c.peer + ", and start it again"
	}
	return []api.Warning{w}
}

// beganEmpty reports whether the cluster's data comes from no recovery, backup or etcd member.
func (s *server) beganEmpty(revision uint64) bool {
	const skipped = 1_000_000_000 // by a recovery, also if it was made on another node
	if _, recovered := rejoin.ReadRecovery(s.id.dir); recovered || revision >= skipped {
		return false
	}
	mayBeConverted := s.conversion != nil || s.cfg.hasEtcdFlags() && !s.id.founding
	return s.node.CaughtUp() && s.node.Upload().Restored == 0 && !mayBeConverted
}
