package server

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/rejoin"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/rafttransport"
)

// The flags of a cluster's first node name no other. If it loses its data directory, only the calls of the
// other members show that it has a cluster. It therefore listens for them before it founds one, and the
// cluster that it founds is on trial; see trial.go.

// A formerCluster is a cluster that lists this node as a member, although the node has none of its data.
type formerCluster struct {
	ID        string   `json:"id"`
	HTTPAddrs []string `json:"http_addrs"` // of the other members
	RaftAddrs []string `json:"raft_addrs"`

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

// askCaller returns the cluster of a node that has called this one, or nil if the caller is a stranger.
// Its cluster must list this node at its present addresses, and not only as one that is to join.
func (s *server) askCaller(ctx context.Context, caller node.Peer) *formerCluster {
	f := new(formerCluster)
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
		return m.ID == s.id.nodeID && m.RaftAddr == s.cfg.peerRaftAddr() && (m.HTTPAddr == s.cfg.peerHTTPAddr() || s.cfg.PeerPort)
	}
	at := slices.IndexFunc(theirs.Members, isThisNode)
	if at < 0 || theirs.Members[at].Joining {
		return nil
	}
	f.ID, f.led = theirs.ClusterID, theirs.Leader != "" && theirs.Leader != s.id.nodeID
	for _, m := range slices.Delete(theirs.Members, at, at+1) {
		f.add(node.Peer{RaftAddr: m.RaftAddr, HTTPAddr: m.HTTPAddr})
	}
	return f
}

// listenForCluster makes a node without data and without peers join its former cluster, if that calls.
func (s *server) listenForCluster(ctx context.Context) error {
	c := s.cfg
	mayGrow := c.Listing.Advertised || !c.hasEtcdFlags() && !c.InMemory()               // others are mostly for tests, and start at once
	if !mayGrow || c.ForceNewCluster || len(c.Join)+len(c.Peers) > 0 || c.isSecured() { // a secured node has no certificate yet
		return nil
	}
	f, err := s.awaitCall(ctx)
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
	if c.hasEtcdFlags() {
		return c.Raft.HeartbeatTimeout
	}
	return min(c.Raft.HeartbeatTimeout, time.Second)
}

// awaitCall returns the node's former cluster, or nil if none calls. The transport admits only callers that
// name this node.
func (s *server) awaitCall(ctx context.Context) (_ *formerCluster, err error) {
	c := s.transportConfig()
	c.ClusterID = ""
	t, err := s.startTransport(c)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, t.Close()) }()
	locator, ok := t.(rafttransport.Locator)
	if !ok {
		return nil, nil
	}
	s.gate.wait("this node is checking that no cluster lists it as a member")
	for end := time.After(s.cfg.listenTime()); ; {
		select {
		case rpc := <-t.Consumer():
			rpc.Respond(nil, errors.New("this node has no data"))
			request, ok := rpc.Command.(raft.WithRPCHeader)
			if !ok {
				continue
			}
			addr := t.DecodePeer(request.GetRPCHeader().Addr)
			httpAddr, err := locator.Locate(ctx, addr)
			if err != nil {
				continue
			}
			if f := s.askCaller(ctx, node.Peer{RaftAddr: string(addr), HTTPAddr: httpAddr}); f != nil {
				return f, nil
			}
		case <-end:
			return nil, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// mayHaveLostData reports whether r is from a member of this node's cluster that has founded an empty one. This
// node must then start although -join names that member, because only its call can stop it.
func (s *server) mayHaveLostData(ctx context.Context, r membership.Report) bool {
	if r.Usage != nil && slices.ContainsFunc(r.Usage.WarningDetails, func(w api.Warning) bool { return w.Wiped }) {
		return true
	}
	isNew := r.Revision == 0 || r.Revision < skippedRevisions && time.Duration(r.UptimeSeconds)*time.Second < trialPeriod
	members, _ := node.StoredMembers(s.id.store, s.id.snapshots) // the start reports any damage
	if !isNew || !slices.ContainsFunc(members, func(m raft.Server) bool { return string(m.ID) == r.Node.ID && string(m.Address) == r.Node.RaftAddr }) {
		return false
	}
	var theirs api.Cluster
	return s.peers.Call(ctx, time.Second, http.MethodGet, r.At, "/cluster", nil, &theirs) != nil || len(theirs.Members) == 1
}
