package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
	"unicode"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/bootstrap"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/node"
)

// ErrClusterGone means that the cluster this node was about to join no longer exists, and the node
// must start over.
var ErrClusterGone = errors.New("the cluster that this node was about to join is gone")

const (
	joinTimeout = 90 * time.Second // the response waits until this node has caught up
	firstPause  = 100 * time.Millisecond
	maxPause    = 5 * time.Second
)

// Find returns the ID of the cluster at addrs, retrying as [Client.Retry] does. It returns a
// [Refusal] if that cluster uses a different heartbeat timeout.
func (c *Client) Find(ctx context.Context, addrs []string) (clusterID string, err error) {
	err = c.Retry(ctx, addrs, func(addr string) error {
		s, err := c.member(ctx, addr)
		if err != nil {
			return err
		}
		clusterID = s.ClusterID
		if why := c.otherHeartbeat(s); why != "" {
			return &Refusal{at: addr, why: why}
		}
		return nil
	})
	return clusterID, err
}

// ClusterID asks the node at an address which cluster it belongs to.
func (c *Client) ClusterID(ctx context.Context, addr string) (string, error) {
	s, err := c.member(ctx, addr)
	return s.ClusterID, err
}

// authRequired explains why a node without a certificate cannot join a cluster that requires
// authentication.
const authRequired = "it requires authentication, and this node cannot prove who it is: start it like the other nodes, with a certificate or with etcd's --initial-cluster; or else disable authentication with etcdctl auth disable, and create certificates with keyval secure"

// member returns the status of a node that belongs to a cluster.
func (c *Client) member(ctx context.Context, addr string) (api.Status, error) {
	s, err := c.Status(ctx, addr)
	var r *Refusal
	if errors.As(err, &r) && r.code == api.CodeUnauthorized {
		return api.Status{}, &Refusal{at: addr, code: r.code, why: cmp.Or(c.AuthAdvice, authRequired)}
	}
	if err != nil {
		return api.Status{}, err
	}
	if why := badClusterID(s.ClusterID); why != "" {
		return api.Status{}, &NotKeyvalError{addr, why}
	}
	return s, nil
}

// otherHeartbeat describes a mismatch between the heartbeat timeouts of that node and this one, or
// returns "". A node with a shorter timeout may give up on a leader between two heartbeats.
func (c *Client) otherHeartbeat(s api.Status) string {
	theirs := time.Duration(s.HeartbeatTimeoutMS) * time.Millisecond
	if theirs == 0 || theirs == c.Heartbeat.Truncate(time.Millisecond) {
		return ""
	}
	return fmt.Sprintf("%s has -heartbeat-timeout=%v and this node %v: use the same value on all nodes", s.Node.ID, theirs, c.Heartbeat)
}

// badClusterID validates a cluster ID from another node before it is stored permanently. It returns
// the problem, or "". A node lacks an ID only while it starts, and then responds with 503.
func badClusterID(id string) string {
	switch {
	case id == "":
		return "its status names no cluster"
	case len(id) > node.MaxName:
		return fmt.Sprintf("its cluster's id has %d bytes", len(id))
	case strings.ContainsFunc(id, func(r rune) bool { return !unicode.IsGraphic(r) || unicode.IsSpace(r) }):
		return fmt.Sprintf("its cluster's id %q is not printable", id)
	}
	return ""
}

// Join asks the node at addr to admit the node that r describes. A follower forwards it to the
// leader. Unless r is an announcement, Join returns once the new node votes.
func (c *Client) Join(ctx context.Context, addr string, r node.JoinRequest) error {
	for {
		err := c.join(ctx, addr, r)
		var refused *Refusal
		tooOld := errors.As(err, &refused) && refused.code == api.RefusedTooOld
		if !tooOld || !r.Held || r.CommandVersion >= command.Version {
			return err
		}
		r.CommandVersion++ // the cluster is past the hold; offer no more than it needs
	}
}

func (c *Client) join(ctx context.Context, addr string, r node.JoinRequest) error {
	timeout := joinTimeout
	if r.Announce {
		timeout = 3 * RequestTimeout
	}
	body := api.JoinRequest{
		ID: r.ID, Addr: r.RaftAddr, HTTPAddr: r.HTTPAddr, ClusterID: r.ClusterID,
		LogStore: r.LogStore, Transport: r.Transport, CommandVersion: r.CommandVersion, Announce: r.Announce,
		EncryptionChange: r.EncryptionChange, Nonvoter: r.Nonvoter,
	}
	if r.Incarnation != 0 {
		body.Incarnation = strconv.FormatUint(r.Incarnation, 16)
	}
	body.PeerURLs, body.ClientURLs = r.PeerURLs, r.ClientURLs
	if r.EtcdID != 0 {
		body.EtcdID = strconv.FormatUint(r.EtcdID, 16)
	}
	var answer api.JoinResponse
	err := c.Call(ctx, timeout, http.MethodPost, addr, "/join", body, &answer)
	if err == nil && answer.ClusterID == "" {
		err = &NotKeyvalError{addr, "its answer names no cluster"}
	}
	return err
}

// JoinVia calls Join on addrs, retrying as [Client.Retry] does.
func (c *Client) JoinVia(ctx context.Context, addrs []string, r node.JoinRequest) error {
	return c.Retry(ctx, addrs, func(addr string) error { return c.Join(ctx, addr, r) })
}

// maxDrops is how many connections in a row an address may accept and drop before it is assumed not
// to be keyval's HTTP port. A single drop may be a node that just stopped.
const maxDrops = 3

// Retry calls try for each address that addrs resolve to, with exponential backoff between rounds.
// It returns when a call succeeds or is refused, no address is a keyval node, the cluster is gone,
// or ctx is done.
func (c *Client) Retry(ctx context.Context, addrs []string, try func(addr string) error) error {
	if c.OnRetry != nil {
		c.OnRetry()
	}
	drops := make(map[string]int)
	for pause := firstPause; ; pause = min(2*pause, maxPause) {
		if c.BeforeTry != nil {
			if err := c.BeforeTry(ctx); err != nil {
				return err
			}
		}
		others, found := 0, c.Resolve(ctx, addrs)
		if len(found) == 0 {
			c.Log.Warn("could not join yet, trying again", "via", addrs, "error", "the addresses resolve only to this node")
		}
		var errs []error
		for addr, err := range c.InTurn(ctx, found) {
			if err == nil {
				err = try(addr)
			}
			if err == nil {
				return nil
			}
			if _, known := c.nodes.Load(addr); known || !dropped(err) {
				drops[addr] = 0
			} else if drops[addr]++; drops[addr] >= maxDrops {
				err = &NotKeyvalError{addr, "it drops HTTP requests; -join takes a node's HTTP address, not its Raft address"}
			}
			var r *Refusal
			var other *NotKeyvalError
			switch {
			case errors.As(err, &r), errors.Is(err, ErrClusterGone):
				return err
			case errors.As(err, &other):
				if others++; others == len(found) {
					return err
				}
			}
			if ctx.Err() != nil {
				return ctx.Err() // the node is stopping
			}
			c.Log.Warn("could not join yet, trying again", "via", addr, "error", err)
			errs = append(errs, err)
		}
		if c.AfterTry != nil && len(errs) > 0 {
			c.AfterTry(errs)
		}
		// Jitter keeps nodes that start together from retrying in lockstep.
		wait := pause/2 + rand.N(pause/2+1)
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// dropped reports whether the peer accepted the connection and closed it without responding.
func dropped(err error) bool {
	return errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) || errors.Is(err, io.EOF)
}

// BootstrapPath is where nodes without a cluster exchange greetings.
const BootstrapPath = "/bootstrap"

// Greet greets all nodes at addrs concurrently.
func (c *Client) Greet(ctx context.Context, addrs []string, g bootstrap.Greeting) []bootstrap.Answer {
	addrs = c.Resolve(ctx, addrs)
	answers := make([]bootstrap.Answer, len(addrs))
	var asking sync.WaitGroup
	for i, addr := range addrs {
		asking.Go(func() { answers[i] = c.greet(ctx, addr, g) })
	}
	asking.Wait()
	// The node reports the first error as its reason for waiting.
	slices.SortStableFunc(answers, func(a, b bootstrap.Answer) int { return byRelevance(a.Err, b.Err) })
	return answers
}

func (c *Client) greet(ctx context.Context, addr string, g bootstrap.Greeting) bootstrap.Answer {
	a := bootstrap.Answer{From: strings.TrimPrefix(addr, RaftScheme)}
	a.Err = c.Call(ctx, RequestTimeout, http.MethodPost, addr, BootstrapPath, g, &a.Greeting)
	if errors.As(a.Err, new(*Refusal)) { // the node is already serving, so it has no such path
		a.Cluster, a.Err = c.ClusterID(ctx, addr)
	}
	a.Err = plainJoinError(a.Err)
	return a
}

// ErrNoQuorum is why a node without data waits for a cluster that has no leader.
var ErrNoQuorum = errors.New("no leader can be reached, and an empty node cannot restore a lost quorum: " +
	"start the members that have their data or, if a majority is lost for good, see keyval recover -h")

// MostRelevant returns what an operator most needs to know of the errors of one attempt to join.
func MostRelevant(errs []error) error { return plainJoinError(slices.MinFunc(errs, byRelevance)) }

// plainJoinError returns what an operator needs to know of a failed request to another node.
func plainJoinError(err error) error {
	if u := (*url.Error)(nil); errors.As(err, &u) {
		return address.PlainError(u.Err)
	}
	if NoLeader(err) {
		return ErrNoQuorum
	}
	return err
}

// byRelevance orders the errors of nodes that answered before those of the network: that one node is
// down must not hide why another rejects this one. Nodes that are waiting too come last.
func byRelevance(a, b error) int {
	rank := func(err error) int {
		switch {
		case Starting(err), certs.CausedByPlaceholder(err):
			return 2
		case errors.As(plainJoinError(err), new(net.Error)):
			return 1
		}
		return 0
	}
	return rank(a) - rank(b)
}
