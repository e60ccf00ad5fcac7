package server

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/ports"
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

// A formerCluster is a cluster that lists this node as a member, although the node has none of its data.
type formerCluster struct {
	ID        string   `json:"id"`
	HTTPAddrs []string `json:"http_addrs"` // of the other members
	RaftAddrs []string `json:"raft_addrs"`
	NodeID    string   `json:"node_id,omitempty"` // under which it lists this node; empty if unknown

	led bool
}

func (f *formerCluster) add(member node.Peer) {
	f.HTTPAddrs, f.RaftAddrs = rejoin.Merge(f.HTTPAddrs, member.HTTPAddr), rejoin.Merge(f.RaftAddrs, member.RaftAddr)
}

// joining returns c with the flags that join f.
func (c Config) joining(f *formerCluster) Config {
	c.BootstrapExpect = 0
	if c.PeerPort && !c.isSecured() {
		c.Peers = f.RaftAddrs
		return c
	}
	c.Join = nil
	for _, addr := range f.HTTPAddrs {
		c.Join = append(c.Join, "http://"+addr)
	}
	return c
}

// idFlag returns the flag with which a node becomes the member that f lists.
func (f *formerCluster) idFlag() string {
	if f.NodeID == "" {
		return "the -id that keyval members shows for these addresses"
	}
	return "-id " + shellword.Quote(f.NodeID)
}

// strangerError ends a node that has no data and was given no id, at the addresses of a member of f. It is a
// usage error, so that systemd does not restart the node.
func strangerError(f *formerCluster) error {
	return cmdline.Usagef("the cluster at %s has a member at this node's addresses, but this node has no data and was given no id: "+
		"if it is that member and its data is lost, start it with %s to rejoin; otherwise choose another -haddr and -raddr",
		strings.Join(f.HTTPAddrs, ","), f.idFlag())
}

// isUnnamed reports whether the node's id is only a default, and was given at neither this start nor the first.
func (s *server) isUnnamed() bool {
	return s.cfg.Listing.DefaultName || s.cfg.ID == "" && s.id.NodeID == s.cfg.defaultID()
}

// mayJoin reports whether the node joins f by itself.
func (s *server) mayJoin(f *formerCluster) bool {
	return !s.isUnnamed() && cmp.Or(f.NodeID, s.id.NodeID) == s.id.NodeID
}

// askCaller returns the cluster of a node that has called this one, or nil if the caller is a stranger.
// Its cluster must list this node at its present addresses, and not only as one that is to join.
func (s *server) askCaller(ctx context.Context, c *claim) *formerCluster {
	f, caller := &formerCluster{NodeID: c.want}, c.from
	if !s.isUnnamed() && !s.mayJoin(f) { // it calls for another id than the given one
		return nil
	}
	f.add(caller)
	var theirs api.Cluster
	err := errors.New("the caller has sent no address")
	if caller.RaftAddr != "" {
		err = s.peers.Call(ctx, membership.RequestTimeout, http.MethodGet, s.peers.AddrOf(caller), "/cluster", nil, &theirs)
	}
	if err != nil {
		// A secured node is called only by those that have its CA. A cluster that requires a login hides its members.
		if s.cfg.isSecured() || errors.As(err, new(*membership.Refusal)) {
			return f
		}
		s.log.Debug("cannot ask a caller for its members", "error", err)
		return nil
	}
	isThisNode := func(m api.Member) bool {
		return (m.ID == s.id.NodeID || s.isUnnamed()) && m.RaftAddr == s.cfg.peerRaftAddr() && (m.HTTPAddr == s.cfg.peerHTTPAddr() || s.cfg.PeerPort || s.cfg.NewHTTPPort)
	}
	at := slices.IndexFunc(theirs.Members, isThisNode)
	if at < 0 || theirs.Members[at].Joining {
		return nil
	}
	f.ID, f.NodeID = theirs.ClusterID, theirs.Members[at].ID
	f.led = theirs.Leader != "" && theirs.Leader != f.NodeID
	for _, m := range slices.Delete(theirs.Members, at, at+1) {
		f.add(node.Peer{RaftAddr: m.RaftAddr, HTTPAddr: m.HTTPAddr})
	}
	return f
}

// listenForCluster makes a node without data and without peers join its former cluster or stop, if that calls.
func (s *server) listenForCluster(ctx context.Context) error {
	c := s.cfg
	mayGrow := c.Listing.Advertised || !c.HasEtcdFlags() && !c.InMemory()                                // others are mostly for tests, and start at once
	if !mayGrow || c.NewRaftPort || c.ForceNewCluster || len(c.Join)+len(c.Peers) > 0 || c.isSecured() { // a secured node has no certificate yet
		return nil
	}
	f, err := s.awaitCall(ctx)
	s.claims.latest.Store(nil)
	if f != nil && !s.mayJoin(f) {
		return errors.Join(strangerError(f), err)
	}
	if f != nil {
		s.log.Warn("this node has no data, but a cluster lists it as a member: joining that cluster instead of founding one; to replace that cluster, stop its nodes, and start this one on a new directory",
			"cluster", f.ID, "members", f.HTTPAddrs)
		joining := c.joining(f)
		s.cfg.Join, s.cfg.Peers, s.cfg.BootstrapExpect = joining.Join, joining.Peers, 0
		s.security.SetJoinAddrs(s.joinAddrs())
	}
	return err
}

// listenTime returns how long a node listens before it founds a cluster. A leader calls at least once per
// heartbeat timeout. Only etcd's flags wait for a long one, because Kubernetes writes to a new cluster at once.
func (c Config) listenTime() time.Duration {
	if c.HasEtcdFlags() {
		return c.Raft.HeartbeatTimeout
	}
	return min(c.Raft.HeartbeatTimeout, time.Second)
}

// awaitCall returns the node's former cluster, or nil if none calls. The transport admits only callers that
// name this node, if it has a name.
func (s *server) awaitCall(ctx context.Context) (_ *formerCluster, err error) {
	c := s.transportConfig()
	c.ClusterID = ""
	builtin := ports.IsBuiltin(s.plugs.Transports[s.cfg.Transport.Name])
	if builtin && s.isUnnamed() {
		c.ID = ""
	}
	t, err := s.startTransport(c)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, t.Close()) }()
	if _, locates := t.(rafttransport.Locator); !locates && !builtin {
		return nil, nil
	}
	s.gate.wait("this node is checking that no cluster lists it as a member")
	for end := time.After(s.cfg.listenTime()); ; {
		select {
		case rpc := <-t.Consumer():
			rpc.Respond(nil, errors.New("this node has no data"))
			if f := s.askCaller(ctx, s.callerOf(ctx, t, rpc)); f != nil {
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
func (s *server) callerOf(ctx context.Context, t rafttransport.Transport, rpc raft.RPC) *claim {
	if c := s.claims.latest.Load(); c != nil {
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
func (s *server) callVoters(ctx context.Context) {
	for tick.Wait(ctx, recordInterval) {
		if _, led := s.node.Leader(); led || s.node.Halted() != nil {
			continue
		}
		for _, m := range s.node.Cluster().Members {
			if m.ID != s.id.NodeID && m.Role != node.RoleNonvoter {
				s.caller.begin(m.ID, func() { _ = reachRaft(s.node, m.ID) }) // only the call matters
			}
		}
	}
}

// mayHaveLostData reports whether r is from a member of this node's cluster that has founded an empty one. This
// node must then start although -join names that member, because only its call can stop it, or raise the alarm.
func (s *server) mayHaveLostData(ctx context.Context, r membership.Report) bool {
	if r.Usage != nil && slices.ContainsFunc(r.Usage.WarningDetails, func(w api.Warning) bool { return w.Wiped }) {
		return true
	}
	isNew := r.Revision == 0 || r.Revision < skippedRevisions && time.Duration(r.UptimeSeconds)*time.Second < trialPeriod
	members, _ := node.StoredMembers(s.id.Store, s.id.Snapshots) // the start reports any damage
	isMember := func(id, addr string) bool {                     // without -id, a node that has lost its data goes by its address
		return slices.ContainsFunc(members, func(m raft.Server) bool { return (string(m.ID) == id || id == addr) && string(m.Address) == addr })
	}
	if !isNew || !isMember(r.Node.ID, r.Node.RaftAddr) {
		return false
	}
	var theirs api.Cluster
	if s.peers.Call(ctx, time.Second, http.MethodGet, r.At, "/cluster", nil, &theirs) != nil || len(theirs.Members) == 1 {
		return true
	}
	// Other members may have lost their data too, and joined it.
	return r.Revision == 0 && !slices.ContainsFunc(theirs.Members, func(m api.Member) bool { return !isMember(m.ID, m.RaftAddr) })
}
