package server

// This file decides what a node's certificate allows, on both ports. The rule itself is
// [authority.Credential.Standing].

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/authority"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/transport/nodecert"
)

const (
	statusPath = "/status"
	joinPath   = "/join"

	// catchUpTimeout is how long a peer's request waits for this node to apply committed entries.
	catchUpTimeout = 4 * time.Second

	// maxJoin bounds the body of a join, in bytes.
	maxJoin = 64 << 10
)

var errOtherIssuer = errors.New("its certificate is not from the cluster's current authority")

// credential parses a certificate that the cluster's CA has signed. It may have expired.
func (c *secured) credential(leaf *x509.Certificate) (authority.Credential, error) {
	issuer := c.https.Load().Issuer(leaf)
	if issuer == nil {
		return authority.Credential{}, errOtherIssuer
	}
	return authority.CredentialOf(leaf, issuer)
}

// Refuse checks a peer on the Raft port. It rejects only credentials known to be invalid: a
// restarted follower does not know newer members, and must still accept the leader.
func (c *secured) Refuse(leaf *x509.Certificate) error {
	if c.https.Load() == nil {
		return errors.New("this node has no certificate yet")
	}
	peer, err := c.credential(leaf)
	if err != nil {
		return err
	}
	n, err := c.awaitNode()
	if n == nil {
		return err
	}
	standing, err := peer.Standing(n.Registry(), time.Now())
	if errors.Is(err, authority.ErrOtherKey) && !n.CaughtUp() {
		return nil // a later entry may record this key: see bindKey
	}
	if err != nil || standing >= authority.Admitted || peer.Origin.Token == 0 {
		return err
	}
	// The certificate is for a join. A node with a leader would know of the admission, unless the leader
	// has added the peer to Raft's configuration and is about to record it.
	_, led := n.Leader()
	_, recorded := n.Registry().Member(peer.ID)
	if !led || !recorded && slices.ContainsFunc(n.Cluster().Members, func(m node.Member) bool { return m.ID == peer.ID }) {
		return nil
	}
	return fmt.Errorf("node %s has not been admitted to the cluster", peer.ID)
}

// awaitNode returns the node once it has read its state. It is nil, without an error, for a node that has
// no state yet.
func (c *secured) awaitNode() (*node.Node, error) {
	if n := c.node.Load(); n != nil || c.opened == nil {
		return n, nil
	}
	select {
	case <-c.opened:
		return c.node.Load(), nil
	case <-time.After(catchUpTimeout):
		return nil, errors.New("this node is still reading its data directory")
	}
}

// useNode makes certificate checks use the state of n from now on.
func (c *secured) useNode(n *node.Node) error {
	if err := n.ReadAhead(); err != nil {
		return err
	}
	c.node.Store(n)
	if c.opened != nil {
		close(c.opened)
	}
	return nil
}

// CheckPeer implements transport.PeerChecker. A connection is encrypted only once the node is secured.
func (w *steps) CheckPeer(leaf *x509.Certificate) error { return w.s.secured.Refuse(leaf) }

// standing checks a certificate for the HTTP port.
func (s *server) standing(leaf *x509.Certificate) (authority.Credential, authority.Standing, error) {
	peer, err := s.secured.credential(leaf)
	if err != nil {
		return peer, authority.Ended, err
	}
	standing, err := peer.Standing(s.node.Registry(), time.Now())
	if err == nil && peer.Cluster != "" && peer.Cluster != s.id.clusterID {
		return peer, authority.Ended, fmt.Errorf("node %s belongs to cluster %s", peer.ID, peer.Cluster)
	}
	return peer, standing, err
}

// peerNode returns the node that sent r, if its certificate allows the request.
func (s *server) peerNode(r *http.Request) (id string, ok bool) {
	leaf := s.web().Node(r.TLS)
	if leaf == nil {
		return "", false
	}
	if s.secured == nil {
		return s.operatorNode(leaf)
	}
	peer, standing, _ := s.standing(leaf)
	switch {
	case standing == authority.Member:
		return peer.ID, true
	case standing == authority.Ended || r.URL == nil:
		return "", false
	case standing == authority.Admitted:
		return peer.ID, isDiagnostic(r) || r.URL.Path == joinPath
	}
	// Members that have all moved find each other by their status before any has applied its log.
	return peer.ID, r.URL.Path == statusPath || r.URL.Path == joinPath && standing == authority.Invited
}

// operatorNode is peerNode for a certificate that the operator has provided. A certificate that
// names no node is valid for any node.
func (s *server) operatorNode(leaf *x509.Certificate) (id string, ok bool) {
	peer, named, err := nodecert.Of(leaf)
	if err != nil || named && (peer.Cluster != "" && peer.Cluster != s.id.clusterID || s.node.WasRemoved(peer.Incarnation)) {
		return "", false
	}
	return peer.ID, true
}

// nodeCertificate returns the certificate of a node that came with r, or nil.
func (s *server) nodeCertificate(r *http.Request) (leaf *x509.Certificate, expired bool) {
	if leaf = s.web().Node(r.TLS); leaf != nil {
		return leaf, false
	}
	return s.web().EndedNode(r.TLS), true
}

// caller returns the member or the removed node whose certificate came with r, and whether that has
// expired.
func (s *server) caller(r *http.Request) (n nodecert.Node, expired, ok bool) {
	leaf, expired := s.nodeCertificate(r)
	if leaf == nil {
		return n, false, false
	}
	peer, standing, err := s.standing(leaf)
	return peer.Node, expired, standing >= authority.Admitted || errors.Is(err, authority.ErrRemoved)
}

// checkNode returns the refusal of a request that came with the certificate of a node, or nil. It first
// brings the state up to date where the answer depends on that. A certificate that allows nothing is
// not always refused here: the request then counts as a client's.
func (s *server) checkNode(r *http.Request) *api.Problem {
	leaf, expired := s.nodeCertificate(r)
	if leaf == nil {
		return nil
	}
	peer, standing, err := s.standing(leaf)
	if s.steps.Required() && !expired && standing != authority.Ended && !s.mayAnswerStale(r, standing) {
		if !s.catchUp(r.Context()) && !isDiagnostic(r) {
			return noLeader()
		}
		peer, standing, err = s.standing(leaf)
	}
	switch {
	case errors.Is(err, authority.ErrRemoved):
		return newProblem(http.StatusGone, "removed", "node "+peer.ID+" was removed from the cluster: give it an empty data directory to join again")
	case !s.steps.Required() || expired || standing == authority.Member || r.URL.Path != statusPath && r.URL.Path != joinPath:
		return nil
	case err != nil:
		return newProblem(http.StatusUnauthorized, "certificate_refused", err.Error())
	case r.URL.Path == joinPath && (standing < authority.Invited || !asksFor(r, peer.Node)):
		return newProblem(http.StatusUnauthorized, "certificate_refused",
			"the certificate of node "+peer.ID+" does not allow this join: start the node with an empty data directory and -join-token-file")
	case r.URL.Path == joinPath && s.bindOwnKey(r.Context()) != nil:
		return noLeader()
	}
	return nil
}

// mayAnswerStale reports whether r can be answered from the state that this node has.
func (s *server) mayAnswerStale(r *http.Request, standing authority.Standing) bool {
	return isDiagnostic(r) && (standing >= authority.Admitted || r.URL.Path == statusPath)
}

// isDiagnostic reports whether r only asks for this node's status. Reads of keys carry a user.
func isDiagnostic(r *http.Request) bool {
	return (r.Method == http.MethodGet || r.Method == http.MethodHead) && r.Header.Get(api.HeaderUser) == ""
}

// asksFor reports whether r is the join of n itself. The body can be read again.
func asksFor(r *http.Request, n nodecert.Node) bool {
	body, err := io.ReadAll(io.LimitReader(r.Body, maxJoin))
	r.Body = io.NopCloser(bytes.NewReader(body))
	var join api.JoinRequest
	if err != nil || json.Unmarshal(body, &join) != nil {
		return false
	}
	incarnation, err := strconv.ParseUint(join.Incarnation, 16, 64)
	return err == nil && join.ID == n.ID && incarnation == n.Incarnation
}

func noLeader() *api.Problem {
	return newProblem(http.StatusServiceUnavailable, "no_leader",
		"this node cannot reach a leader, and so cannot tell whether the certificate is still valid: try again soon")
}

// catchUp reports whether this node has applied all that was committed before the call.
func (s *server) catchUp(ctx context.Context) bool {
	leader, known := s.node.Leader()
	return known && (leader.ID == s.id.nodeID && s.node.CaughtUp() || s.readBarrier(ctx) == nil)
}

func (s *server) readBarrier(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	return s.steps.barrier(ctx, node.ReadOptions{Consistency: node.ReadLinearizable})
}

// isMember reports whether n is a member, and whether it votes.
func (s *server) isMember(n nodecert.Node) (member, voter bool) {
	if record, found := s.node.Registry().Member(n.ID); !found || record.GetIncarnation() != n.Incarnation {
		return false, false
	}
	for _, m := range s.node.Cluster().Members {
		if m.ID == n.ID {
			return true, m.Role != node.RoleNonvoter
		}
	}
	return false, false
}

// hasJoined reports whether n is a member that has caught up.
func (s *server) hasJoined(n nodecert.Node) bool {
	record, found := s.node.Registry().Member(n.ID)
	return found && record.GetIncarnation() == n.Incarnation && !record.GetJoining()
}
