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
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/rafttransport"
)

// joinFailed makes the errors of an attempt to join part of the reason why the node is not ready.
func (s *server) joinFailed(errs []error) {
	err := membership.MostRelevant(errs)
	if s.gate.retry(err.Error()) && errors.Is(err, membership.ErrNoQuorum) {
		s.log.Info("this node is waiting to join", "reason", err)
	}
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
		refuse(http.StatusMethodNotAllowed, api.CodeMethodNotAllowed, "this path accepts only POST, from nodes that are forming a cluster")
		return
	}
	if err := http.NewCrossOriginProtection().Check(r); err != nil {
		refuse(http.StatusForbidden, api.CodeCrossOrigin, "cross-origin request refused")
		return
	}
	var g bootstrap.Greeting
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxGreeting)).Decode(&g); err != nil {
		refuse(http.StatusBadRequest, api.CodeMalformedJSON, "the body is not a node's greeting")
		return
	}
	mine, err := n.Greet(g)
	if err != nil {
		refuse(http.StatusInternalServerError, api.CodeInternal, err.Error())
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
	t, err := host{s: s}.Listen(s.id.NodeID)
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
