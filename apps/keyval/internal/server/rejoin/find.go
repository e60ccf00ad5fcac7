package rejoin

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/backend"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/tick"
)

// A Request describes a stopped node that is to rejoin.
type Request struct {
	Dir    *datadir.Dir // locked
	Record Record
	Plugs  backend.Table

	Join  []string     // HTTP addresses to ask in place of the recorded ones
	Token pinned.Token // a join token; the zero value means none

	// IfMember makes Find fail unless the cluster confirms that the node is still a member.
	IfMember bool

	// These replace the link in Record.
	Plain     bool        // use no TLS, although the node has certificates
	TLS       *tls.Config // may be nil
	UserToken string      // for a cluster that requires a login
}

// ClusterID returns the cluster that the node's data is from, or "" if that is unknown.
func (r Request) ClusterID() string { return cmp.Or(r.Dir.Marker().ClusterID, r.Record.ClusterID) }

func (r Request) nodeID() string { return cmp.Or(r.Dir.Marker().NodeID, r.Record.NodeID, "rejoining") }

func (r Request) httpAddrs() []string {
	if len(r.Join) > 0 {
		return r.Join
	}
	return r.Record.HTTPAddrs
}

// search is the state of one call to [Find].
type search struct {
	Request
	closers []func() error
}

const (
	// electionWait is how long Find waits while nodes answer but have no leader. The stopped node may
	// have been their leader.
	electionWait = 15 * time.Second
	pollInterval = 200 * time.Millisecond
)

// Errors of [Find].
var (
	ErrNoPeers = errors.New("it knows no other node")
	ErrNoToken = errors.New("its certificates are lost or damaged: create a token with keyval token join, and pass it with -join-token-file")
)

// Find returns the cluster that the node can join. It prefers the node's own, and changes nothing.
func Find(ctx context.Context, r Request) (*Target, error) {
	s := &search{Request: r}
	if len(s.httpAddrs())+len(s.Record.RaftAddrs) == 0 {
		return nil, ErrNoPeers
	}
	for end := time.Now().Add(electionWait); ; {
		var failed error
		for _, with := range s.credentials() {
			t, err := s.try(ctx, with)
			if err == nil {
				return t, nil
			}
			if !mayElect(failed) {
				failed = err
			}
		}
		if failed == nil {
			return nil, ErrNoToken
		}
		if !mayElect(failed) || time.Now().After(end) {
			return nil, failed
		}
		if !tick.Wait(ctx, pollInterval) {
			return nil, ctx.Err()
		}
	}
}

func (s *search) try(ctx context.Context, with credential) (*Target, error) {
	defer func() {
		for _, closeOne := range slices.Backward(s.closers) {
			_ = closeOne() // they only sent requests
		}
		s.closers = nil
	}()
	c, err := s.connect(ctx, with)
	if err != nil {
		return nil, err
	}
	addrs := slices.Clone(s.httpAddrs())
	if c.Locate != nil && len(s.Record.RaftAddrs) > 0 {
		addrs = nil // the HTTP addresses of etcd's members may all be localhost
		for _, addr := range s.Record.RaftAddrs {
			addrs = append(addrs, membership.RaftScheme+addr)
		}
	}
	failed := new(noLeaderError)
	answers := ask(ctx, c, c.Resolve(ctx, addrs), failed)
	reports, err := s.choose(answers, failed)
	if err != nil {
		return nil, err
	}
	leader, err := confirm(ctx, c, reports, failed)
	if err != nil {
		return nil, err
	}
	if s.IfMember && leader.ClusterID == s.ClusterID() {
		if err := s.checkMember(ctx, c, with, leader.At); err != nil {
			return nil, err
		}
	}
	return &Target{Leader: leader.Status, request: s.Request, with: with, reports: append([]membership.Report{leader}, reports...)}, nil
}

// checkMember fails unless the leader confirms that this incarnation of the node is a member. A secured
// cluster tells that only to the node's own certificate.
func (s *search) checkMember(ctx context.Context, c *membership.Client, with credential, leader string) (err error) {
	if with != byLink {
		c, err = s.connect(ctx, byCertificate)
	}
	var cluster api.Cluster
	if err == nil {
		err = c.Call(ctx, membership.RequestTimeout, http.MethodGet, leader, "/cluster", nil, &cluster)
	}
	switch {
	case err != nil && !membership.WasRemoved(err):
		return fmt.Errorf("it cannot confirm that it is still a member: %w", err)
	case !slices.ContainsFunc(cluster.Members, s.isNode):
		return errors.New("it was removed from the cluster")
	}
	return nil
}

// isNode reports whether m is the node, and not a replacement with its ID. If the marker was lost with
// the incarnation, the address decides.
func (r Request) isNode(m api.Member) bool {
	listed, err := strconv.ParseUint(m.Incarnation, 16, 64)
	if own := r.Dir.Marker().Incarnation; err == nil && own != 0 {
		return m.ID == r.nodeID() && listed == own
	}
	return m.ID == r.nodeID() && m.RaftAddr == r.Record.Link.RaftAddr
}

// ask returns the reports of the nodes at addrs, and adds the reasons of the others to failed.
func ask(ctx context.Context, c *membership.Client, addrs []string, failed *noLeaderError) (reports []membership.Report) {
	answers, errs := make([]api.Status, len(addrs)), make([]error, len(addrs))
	var asking sync.WaitGroup
	for i, addr := range addrs {
		asking.Go(func() { answers[i], errs[i] = c.Status(ctx, addr) })
	}
	asking.Wait()
	for i, addr := range addrs {
		if errs[i] != nil {
			failed.add(addr, errs[i])
		} else {
			reports = append(reports, membership.Report{At: addr, Status: answers[i]})
		}
	}
	return reports
}

// choose returns the reports from the cluster to join: the node's own if that has a leader, or else the
// only one that has.
func (s *search) choose(reports []membership.Report, failed *noLeaderError) ([]membership.Report, error) {
	led := map[string]string{} // an address by cluster
	for _, r := range reports {
		if r.Leader == nil {
			failed.add(r.At, errNoLeader)
			if own := s.ClusterID(); own == "" || own == r.ClusterID {
				failed.running = Merge(failed.running, r.Node.ID)
			}
		} else {
			led[r.ClusterID] = r.At
		}
	}
	ids := slices.Sorted(maps.Keys(led))
	switch own := s.ClusterID(); {
	case led[own] != "":
		ids = []string{own}
	case len(ids) == 0:
		return nil, failed
	case len(ids) > 1:
		for i, id := range ids {
			ids[i] = fmt.Sprintf("%s at %s", id, led[id])
		}
		return nil, &ChoiceError{ids}
	}
	return slices.DeleteFunc(reports, func(r membership.Report) bool { return r.ClusterID != ids[0] }), nil
}

// confirm returns the report of the leader that the reports name, once it has led for longer than its
// lease. Until then it may owe its quorum to the node that has just stopped.
func confirm(ctx context.Context, c *membership.Client, reports []membership.Report, failed *noLeaderError) (membership.Report, error) {
	leads := func(s api.Status) bool { return s.Node.State == "leader" && s.ClusterID == reports[0].ClusterID }
	var at string
	for _, r := range reports {
		if leads(r.Status) {
			at = r.At
			break
		}
		if r.Leader != nil {
			at = cmp.Or(c.AddrOf(node.Peer{RaftAddr: r.Leader.RaftAddr, HTTPAddr: r.Leader.HTTPAddr}), at)
		}
	}
	before, err := c.Status(ctx, at)
	now := before
	if err == nil && leads(before) {
		heartbeat := cmp.Or(time.Duration(before.HeartbeatTimeoutMS)*time.Millisecond, time.Second) // no lease is longer
		select {
		case <-time.After(heartbeat * 3 / 2):
		case <-ctx.Done():
			return membership.Report{}, ctx.Err()
		}
		now, err = c.Status(ctx, at)
	}
	if err == nil && (!leads(now) || now.Term != before.Term || !now.CaughtUp) {
		err = errNoLeader
	}
	if err != nil {
		failed.add(at, err)
		failed.mayElect = true
		return membership.Report{}, failed
	}
	return membership.Report{At: at, Status: now}, nil
}

// A ChoiceError means that several clusters have a leader, and that none is the node's.
type ChoiceError struct{ clusters []string }

func (e *ChoiceError) Error() string {
	return fmt.Sprintf("it could join several clusters (%s): name a node of the right one with -join", strings.Join(e.clusters, ", "))
}
