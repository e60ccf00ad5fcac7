package ports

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

	"github.com/forkbikash/keyval/apps/keyval/internal/base/reply"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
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
func (c *clusterCA) credential(leaf *x509.Certificate) (authority.Credential, error) {
	issuer := c.https().Issuer(leaf)
	if issuer == nil {
		return authority.Credential{}, errOtherIssuer
	}
	return authority.CredentialOf(leaf, issuer)
}

// Refuse checks a peer on the Raft port. It rejects only credentials known to be invalid: a
// restarted follower does not know newer members, and must still accept the leader.
func (c *clusterCA) Refuse(leaf *x509.Certificate) error {
	if c.https() == nil {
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
func (c *clusterCA) awaitNode() (*node.Node, error) {
	select {
	case <-c.opened:
		return c.node, nil
	default:
		if !c.hasState {
			return nil, nil
		}
	}
	select {
	case <-c.opened:
		return c.node, nil
	case <-time.After(catchUpTimeout):
		return nil, errors.New("this node is still reading its data directory")
	}
}

// CheckPeer implements rafttransport.PeerChecker. A node that is catching up keeps its connections,
// because a snapshot may take longer than the certificate for a join lasts.
func (c *clusterCA) CheckPeer(leaf *x509.Certificate) error {
	if err := c.Refuse(leaf); err != nil || !time.Now().After(leaf.NotAfter) {
		return err
	}
	if peer, err := c.credential(leaf); err == nil && peer.Origin.Token != 0 {
		if n, _ := c.awaitNode(); n == nil || !c.hasJoined(peer.Node) {
			return nil
		}
	}
	return errors.New("its certificate has expired")
}

// standing checks a certificate for the HTTP port.
func (c *clusterCA) standing(leaf *x509.Certificate) (authority.Credential, authority.Standing, error) {
	peer, err := c.credential(leaf)
	if err != nil {
		return peer, authority.Ended, err
	}
	standing, err := peer.Standing(c.node.Registry(), time.Now())
	if err == nil && peer.Cluster != "" && peer.Cluster != c.id.Cluster {
		return peer, authority.Ended, fmt.Errorf("node %s belongs to cluster %s", peer.ID, peer.Cluster)
	}
	return peer, standing, err
}

// peerNode returns the node that sent r, if its certificate allows the request.
func (c *clusterCA) peerNode(r *http.Request) (id string, ok bool) {
	leaf := c.https().Node(r.TLS)
	if leaf == nil {
		return "", false
	}
	peer, standing, _ := c.standing(leaf)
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

// nodeCertificate returns the certificate of a node that came with r, or nil.
func (c *clusterCA) nodeCertificate(r *http.Request) (leaf *x509.Certificate, expired bool) {
	if leaf = c.https().Node(r.TLS); leaf != nil {
		return leaf, false
	}
	return c.https().ExpiredNode(r.TLS), true
}

// caller returns the member or the removed node whose certificate came with r, and whether that has
// expired.
func (c *clusterCA) caller(r *http.Request) (n nodecert.Node, expired, ok bool) {
	leaf, expired := c.nodeCertificate(r)
	if leaf == nil {
		return n, false, false
	}
	peer, standing, err := c.standing(leaf)
	return peer.Node, expired, standing >= authority.Admitted || errors.Is(err, authority.ErrRemoved)
}

// checkNode returns the refusal of a request that came with the certificate of a node, or nil. It first
// brings the state up to date where the answer depends on that. A certificate that allows nothing is
// not always refused here: the request then counts as a client's.
func (c *clusterCA) checkNode(r *http.Request) *api.Problem {
	leaf, expired := c.nodeCertificate(r)
	if leaf == nil {
		return nil
	}
	peer, standing, err := c.standing(leaf)
	if c.Required() && !expired && standing != authority.Ended && !mayAnswerStale(r, standing) {
		if behind := c.catchUp(r.Context()); behind != nil && !isDiagnostic(r) {
			return behind
		}
		peer, standing, err = c.standing(leaf)
	}
	switch {
	case errors.Is(err, authority.ErrRemoved):
		return reply.NewProblem(http.StatusGone, api.RefusedRemoved, "node "+peer.ID+" was removed from the cluster: to join again, run keyval rejoin DIR on it")
	case !c.Required() || expired || standing == authority.Member || r.URL.Path != statusPath && r.URL.Path != joinPath:
		return nil
	case err != nil:
		return reply.NewProblem(http.StatusUnauthorized, api.CodeCertificateRefused, err.Error())
	case r.URL.Path == joinPath && (standing < authority.Invited || !asksFor(r, peer.Node)):
		return reply.NewProblem(http.StatusUnauthorized, api.CodeCertificateRefused,
			"the certificate of node "+peer.ID+" does not allow this join: stop the node, and run keyval rejoin -join-token-file FILE DIR")
	case r.URL.Path == joinPath && c.bindOwnKey(r.Context()) != nil:
		return noLeader()
	}
	return nil
}

// mayAnswerStale reports whether r can be answered from the state that a node has.
func mayAnswerStale(r *http.Request, standing authority.Standing) bool {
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
	return reply.NewProblem(http.StatusServiceUnavailable, api.CodeNoLeader,
		"this node cannot reach a leader, and so cannot tell whether the certificate is still valid: try again soon")
}

// catchUp returns nil once this node has applied all that was committed before the call, and otherwise
// the reason why it has not.
func (c *clusterCA) catchUp(ctx context.Context) *api.Problem {
	leader, known := c.node.Leader()
	if !known {
		return noLeader()
	}
	if leader.ID == c.id.ID && c.node.CaughtUp() {
		return nil
	}
	err := c.readBarrier(ctx)
	if err == nil {
		return nil
	}
	_, known = c.node.Leader()
	return notCaughtUp(c.id.ID, known, err)
}

// notCaughtUp explains the error of a read barrier. A node that timed out while it still hears from
// the leader is behind. Nodes of all releases retry on the code no_leader.
func notCaughtUp(id string, hasLeader bool, err error) *api.Problem {
	p := noLeader()
	if hasLeader && (errors.Is(err, context.DeadlineExceeded) || errors.Is(err, node.ErrTooStale)) {
		p.Detail = id + " is still catching up with the log, and so cannot tell whether the certificate is still valid: wait until it has, as keyval doctor shows"
	}
	return p
}

func (c *clusterCA) readBarrier(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	_, err := c.api.ReadBarrier(ctx, node.ReadOptions{Consistency: node.ReadLinearizable})
	return err
}

// isMember reports whether n is a member, and whether it votes.
func (c *clusterCA) isMember(n nodecert.Node) (member, voter bool) {
	if record, found := c.node.Registry().Member(n.ID); !found || record.GetIncarnation() != n.Incarnation {
		return false, false
	}
	for _, m := range c.node.Cluster().Members {
		if m.ID == n.ID {
			return true, m.Role != node.RoleNonvoter
		}
	}
	return false, false
}

// hasJoined reports whether n is a member that has caught up.
func (c *clusterCA) hasJoined(n nodecert.Node) bool {
	record, found := c.node.Registry().Member(n.ID)
	return found && record.GetIncarnation() == n.Incarnation && !record.GetJoining()
}
