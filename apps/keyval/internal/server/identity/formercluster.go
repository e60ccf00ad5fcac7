package identity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/rejoin"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/tick"
	"github.com/forkbikash/keyval/rafttransport"
)

// The flags of a cluster's first node name no other. If it loses its data directory, only the calls of the
// other members show that it has a cluster. It therefore listens for them before it founds one, and the
// cluster that it founds is on trial; see trial.go.
//
// Addresses do not prove that a node is the member: a temporary node has the same defaults. So a node joins its
// former cluster by itself only under an id that it was given. Without one, it stops.

// A FormerCluster is a cluster that lists this node as a member, although the node has none of its data.
type FormerCluster struct {
	ID        string   `json:"id"`
	HTTPAddrs []string `json:"http_addrs"` // of the other members
	RaftAddrs []string `json:"raft_addrs"`
	NodeID    string   `json:"node_id,omitempty"` // under which it lists this node; empty if unknown

	led bool
}

func (f *FormerCluster) add(member node.Peer) {
	f.HTTPAddrs, f.RaftAddrs = rejoin.Merge(f.HTTPAddrs, member.HTTPAddr), rejoin.Merge(f.RaftAddrs, member.RaftAddr)
}

// Join points s to f, by Raft addresses or else by HTTP addresses.
func (f *FormerCluster) Join(s *Seeds, byRaft bool) {
	s.BootstrapExpect = 0
	if byRaft {
		s.Peers = f.RaftAddrs
		return
	}
	s.Join = nil
	for _, addr := range f.HTTPAddrs {
		s.Join = append(s.Join, "http://"+addr)
	}
}

// idFlag returns the flag with which a node becomes the member that f lists.
func (f *FormerCluster) idFlag() string {
	if f.NodeID == "" {
		return "the -id that keyval members shows for these addresses"
	}
	return "-id " + shellword.Quote(f.NodeID)
}

// unnamedError ends a node that has no data and was given no id, at the addresses of a member of f. It is a
// usage error, so that systemd does not restart the node.
func unnamedError(f *FormerCluster) error {
	return cmdline.Usagef("the cluster at %s has a member at this node's addresses, but this node has no data and was given no id: "+
		"if it is that member and its data is lost, start it with %s to rejoin; otherwise choose another -haddr and -raddr",
		strings.Join(f.HTTPAddrs, ","), f.idFlag())
}

// isUnnamed reports whether the node's id is only a default, and was given at neither this start nor the first.
func (m *Manager) isUnnamed() bool {
	return m.cfg.DefaultName || m.cfg.ID == "" && m.self.NodeID == m.cfg.DefaultID
}

// mayJoin reports whether the node joins f by itself.
func (m *Manager) mayJoin(f *FormerCluster) bool {
	return !m.isUnnamed() && cmp.Or(f.NodeID, m.self.NodeID) == m.self.NodeID
}

// askCaller returns the cluster of a node that has called this one, or nil if that is not its former cluster.
// Its cluster must list this node at its present addresses, and not only as one that is to join.
func (m *Manager) askCaller(ctx context.Context, c *claim) *FormerCluster {
	f, caller := &FormerCluster{NodeID: c.want}, c.from
	if !m.isUnnamed() && !m.mayJoin(f) { // it calls for another id than the given one
		return nil
	}
	f.add(caller)
	var theirs api.Cluster
	err := errors.New("the caller has sent no address")
	if caller.RaftAddr != "" {
		err = m.peers.Call(ctx, membership.RequestTimeout, http.MethodGet, m.peers.AddrOf(caller), "/cluster", nil, &theirs)
	}
	if err != nil {
		// A secured node is called only by those that have its CA. A cluster that requires a login hides its members.
		if m.host.IsSecured() || errors.As(err, new(*membership.Refusal)) {
			return f
		}
		m.log.Debug("cannot ask a caller for its members", "error", err)
		return nil
	}
	isThisNode := func(member api.Member) bool {
		anyHTTPAddr := m.cfg.Link.PeerPort || m.cfg.NewHTTPPort
		isHere := member.RaftAddr == m.cfg.Link.RaftAddr && (member.HTTPAddr == m.cfg.Link.HTTPAddr || anyHTTPAddr)
		return isHere && (member.ID == m.self.NodeID || m.isUnnamed())
	}
	at := slices.IndexFunc(theirs.Members, isThisNode)
	if at < 0 || theirs.Members[at].Joining {
		return nil
	}
	f.ID, f.NodeID = theirs.ClusterID, theirs.Members[at].ID
	f.led = theirs.Leader != "" && theirs.Leader != f.NodeID
	for _, member := range slices.Delete(theirs.Members, at, at+1) {
		f.add(node.Peer{RaftAddr: member.RaftAddr, HTTPAddr: member.HTTPAddr})
	}
	return f
}

// listenForCluster makes a node without data and without peers join its former cluster or stop, if that calls.
func (m *Manager) listenForCluster(ctx context.Context) error {
	if listens := m.cfg.ListenTime > 0 && !m.hasSeeds(); !listens || m.host.IsSecured() { // a secured node has no certificate yet
		return nil
	}
	f, err := m.awaitCall(ctx)
	m.claim.Store(nil)
	if f != nil && !m.mayJoin(f) {
		return errors.Join(unnamedError(f), err)
	}
	if f != nil {
		m.log.Warn("this node has no data, but a cluster lists it as a member: joining that cluster instead of founding one; to replace that cluster, stop its nodes, and start this one on a new directory",
			"cluster", f.ID, "members", f.HTTPAddrs)
		f.Join(m.cfg.Seeds, m.cfg.Link.PeerPort && !m.host.IsSecured())
		m.host.SetJoinAddrs(m.host.JoinAddrs())
	}
	return err
}

// awaitCall returns the node's former cluster, or nil if none calls. The transport admits only callers that
// name this node, if it has a name.
func (m *Manager) awaitCall(ctx context.Context) (_ *FormerCluster, err error) {
	id, builtin := m.self.NodeID, m.cfg.BuiltinTransport
	if builtin && m.isUnnamed() {
		id = ""
	}
	t, err := m.host.Listen(id)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, t.Close()) }()
	if _, locates := t.(rafttransport.Locator); !locates && !builtin {
		return nil, nil
	}
	m.host.Wait("this node is checking that no cluster lists it as a member")
	for end := time.After(m.cfg.ListenTime); ; {
		select {
		case rpc := <-t.Consumer():
			rpc.Respond(nil, errors.New("this node has no data"))
			if f := m.askCaller(ctx, m.callerOf(ctx, t, rpc)); f != nil {
				return f, nil
			}
		case <-end:
			return nil, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// callerOf returns a claim with the addresses of the node that has sent rpc, or with none. A transport that
// cannot ask for them has reported the claim itself.
func (m *Manager) callerOf(ctx context.Context, t rafttransport.Transport, rpc raft.RPC) *claim {
	if c := m.claim.Load(); c != nil {
		return c
	}
	request, hasHeader := rpc.Command.(raft.WithRPCHeader)
	locator, locates := t.(rafttransport.Locator)
	if !hasHeader || !locates {
		return new(claim)
	}
	addr := t.DecodePeer(request.GetRPCHeader().Addr)
	httpAddr, err := locator.Locate(ctx, addr)
	if err != nil {
		return new(claim)
	}
	return &claim{from: node.Peer{RaftAddr: string(addr), HTTPAddr: httpAddr}}
}

// callVoters probes the other voters while this node has no leader, so that one that has lost its data hears a
// call while it listens. Raft's candidates call too rarely for that, and its non-voters never do.
func (m *Manager) callVoters(ctx context.Context) {
	for tick.Wait(ctx, recordInterval) {
		if _, led := m.node.Leader(); led || m.node.Halted() != nil {
			continue
		}
		for _, member := range m.node.Cluster().Members {
			if member.ID != m.self.NodeID && member.Role != node.RoleNonvoter {
				m.host.Probe(member.ID)
			}
		}
	}
}

// mayBeWiped reports whether r is from a member of this node's cluster that has founded an empty one. This
// node must then start although -join names that member, because only its call can stop it, or raise the alarm.
func (m *Manager) mayBeWiped(ctx context.Context, r membership.Report) bool {
	if r.Usage != nil && slices.ContainsFunc(r.Usage.WarningDetails, func(w api.Warning) bool { return w.Wiped }) {
		return true
	}
	isNew := r.Revision == 0 || r.Revision < skippedRevisions && time.Duration(r.UptimeSeconds)*time.Second < trialPeriod
	members, _ := node.StoredMembers(m.self.Store, m.self.Snapshots) // the start reports any damage
	isMember := func(id, addr string) bool {                         // without -id, a node that has lost its data goes by its address
		return slices.ContainsFunc(members, func(s raft.Server) bool { return (string(s.ID) == id || id == addr) && string(s.Address) == addr })
	}
	if !isNew || !isMember(r.Node.ID, r.Node.RaftAddr) {
		return false
	}
	var theirs api.Cluster
	if m.peers.Call(ctx, time.Second, http.MethodGet, r.At, "/cluster", nil, &theirs) != nil || len(theirs.Members) == 1 {
		return true
	}
	// Other members may have lost their data too, and joined it.
	return r.Revision == 0 && !slices.ContainsFunc(theirs.Members, func(member api.Member) bool { return !isMember(member.ID, member.RaftAddr) })
}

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
