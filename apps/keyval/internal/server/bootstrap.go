package server

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/reply"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/bootstrap"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/rafttransport"
)

// form runs the bootstrap protocol with the nodes that started together with this one. It returns
// once there is a cluster for this node to found or join.
func (s *server) form(ctx context.Context, addrs []string) (bootstrap.Outcome, error) {
	id := &s.id
	c := bootstrap.Config{
		ID: id.NodeID, Incarnation: id.Incarnation, Expect: s.cfg.BootstrapExpect, Token: s.cfg.ClusterToken,
		Keep: func(string) error { return nil },
	}
	if id.Dir != nil {
		// A node that is already joining has run this before. Its promise still holds, and the
		// others know it by its incarnation.
		if !id.Dir.Marker().Joining {
			if err := id.Dir.Renew(id.NodeID); err != nil {
				return bootstrap.Outcome{}, err
			}
		}
		m := id.Dir.Marker()
		id.Incarnation = m.Incarnation
		c.Incarnation, c.Promised, c.Keep = m.Incarnation, m.ClusterID, id.Dir.SetCluster
	}
	if s.conversion != nil {
		c.Data, c.Contradicts = s.conversion.data, s.conversion.contradicts
		c.Keep = func(cluster string) error {
			if err := id.Dir.KeepEtcd(); err != nil {
				s.fail(err)
				return err
			}
			return id.Dir.SetCluster(cluster)
		}
	}
	if err := s.ensureCertificate(ctx); err != nil {
		return bootstrap.Outcome{}, err
	}
	if err := s.listenForPeers(); err != nil {
		return bootstrap.Outcome{}, err
	}
	n := bootstrap.New(c)
	s.gate.form(n)
	greetAll := func(ctx context.Context, g bootstrap.Greeting) []bootstrap.Answer {
		return s.peers.Greet(ctx, addrs, g)
	}
	return n.Run(ctx, greetAll, func(why string) {
		s.gate.wait(why)
		s.log.Info("there is no cluster yet", "reason", why)
	})
}

// joinFailed makes the errors of an attempt to join part of the reason why the node is not ready.
func (s *server) joinFailed(errs []error) {
	err := membership.MostRelevant(errs)
	if s.gate.retry(err.Error()) && errors.Is(err, membership.ErrNoQuorum) {
		s.log.Info("this node is waiting to join", "reason", err)
	}
}

// askUnlessGone asks to join the cluster that this node has found. It returns
// [membership.ErrClusterGone] if keyval recover has replaced that cluster, or if the founder lost its
// disk before any node had joined.
func (s *server) askUnlessGone(ctx context.Context, addr string, r node.JoinRequest) error {
	if err := s.peers.CheckFormat(ctx, addr); err != nil {
		return err
	}
	err := s.peers.Join(ctx, addr, r)
	if membership.OtherCluster(err) && s.conversion == nil && !hasCluster(s.peers.Peek(ctx, s.joinAddrs(), membership.RequestTimeout), s.id.ClusterID) {
		s.log.Info("the cluster that this node was about to join has been replaced", "cluster", s.id.ClusterID)
		return membership.ErrClusterGone
	}
	if err == nil || s.cfg.BootstrapExpect == 0 || errors.As(err, new(*membership.Refusal)) {
		return err
	}
	if bootstrap.ClusterLost(s.peers.Greet(ctx, s.joinAddrs(), bootstrap.Greeting{})) {
		return membership.ErrClusterGone
	}
	return err
}

// formed is a readiness check that fails until all expected nodes have joined, because a lone
// founder stores writes on only one disk. It does not apply after a restart.
func (s *server) formed() []node.Check {
	if !s.id.Founding || s.hasAllExpected() {
		return nil
	}
	return []node.Check{{Name: "formed", Reason: notFormed}}
}

const notFormed = "not all of the expected nodes have joined yet"

// hasAllExpected reports whether the cluster has had as many voters as -bootstrap-expect says.
func (s *server) hasAllExpected() bool {
	if !s.complete.Load() && (s.cfg.BootstrapExpect < 2 || s.voters() >= s.cfg.BootstrapExpect) {
		s.complete.Store(true)
	}
	return s.complete.Load()
}

// voters returns the number of members that vote.
func (s *server) voters() (n int) {
	for _, m := range s.node.Cluster().Members {
		if m.Role != node.RoleNonvoter {
			n++
		}
	}
	return n
}

// maxGreeting bounds the body of a greeting, in bytes.
const maxGreeting = 4 << 10

// serveGreeting passes another node's greeting to n. It rejects cross-origin requests from
// browsers.
func serveGreeting(n *bootstrap.Node, w http.ResponseWriter, r *http.Request) {
	refuse := func(status int, code, detail string) {
		reply.Problem(w, reply.NewProblem(status, code, detail))
	}
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		refuse(http.StatusMethodNotAllowed, "method_not_allowed", "this path accepts only POST, from nodes that are forming a cluster")
		return
	}
	if err := http.NewCrossOriginProtection().Check(r); err != nil {
		refuse(http.StatusForbidden, "cross_origin", "cross-origin request refused")
		return
	}
	var g bootstrap.Greeting
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxGreeting)).Decode(&g); err != nil {
		refuse(http.StatusBadRequest, "malformed_json", "the body is not a node's greeting")
		return
	}
	mine, err := n.Greet(g)
	if err != nil {
		refuse(http.StatusInternalServerError, "internal", err.Error())
		return
	}
	reply.JSON(w, http.StatusOK, mine)
}

// Nodes that know only each other's Raft addresses look up the HTTP addresses through the Raft
// transport. The transport needs the cluster ID, which a new node learns only from the others.
// Until then the node runs an interim transport that does only these lookups.

// listenForPeers opens the interim transport, unless it is already open or not needed.
func (s *server) listenForPeers() error {
	if len(s.cfg.Peers) == 0 || s.interim != nil {
		return nil
	}
	c := s.transportConfig()
	c.ClusterID = ""
	t, err := s.startTransport(c)
	if err != nil {
		return err
	}
	l, ok := t.(rafttransport.Locator)
	if !ok {
		return errors.Join(cmdline.Usagef("the transport %s cannot find nodes by Raft address alone: give the HTTP address of a node, as in keyval -join=HOST:PORT", s.cfg.Transport.Name), t.Close())
	}
	s.interim = l
	return nil
}

// closeForPeers closes the interim transport, which frees the address for the real one.
func (s *server) closeForPeers() error {
	t := s.interim
	s.interim = nil
	if t == nil {
		return nil
	}
	return t.Close()
}

// locate asks the node at a Raft address for its HTTP address.
func (s *server) locate(ctx context.Context, raftAddr string) (string, error) {
	l := s.interim
	if l == nil {
		l, _ = s.transport.(rafttransport.Locator)
	}
	if l == nil {
		return "", errors.New("this node is not listening for peers yet")
	}
	return l.Locate(ctx, raft.ServerAddress(raftAddr))
}

// peerAddrs returns the peers' Raft addresses in the form that [membership.Client] takes, without
// this node's own.
func (c Config) peerAddrs() (addrs []string) {
	for _, p := range c.Peers {
		if p != c.RaftAddr && p != c.peerRaftAddr() {
			addrs = append(addrs, membership.RaftScheme+p)
		}
	}
	return addrs
}
