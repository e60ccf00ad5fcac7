package membership

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unicode"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
)

// ErrClusterGone says that the cluster which this node was about to join is no
// more, and that the node is to start over.
var ErrClusterGone = errors.New("the cluster that this node was about to join is gone")

const (
	joinTimeout = 90 * time.Second // for an answer that waits until this node has caught up
	firstPause  = 100 * time.Millisecond
	longestWait = 5 * time.Second
)

// Find learns which cluster the addresses belong to, as Retry does. One in which nodes
// have another heartbeat timeout refuses.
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

// noProof is why a node cannot join without a certificate where whoever asks must be known.
const noProof = "it has everybody log in, and this node cannot prove who it is: start it with a certificate as the others have; if they have none, switch the logins off with etcdctl auth disable, and have certificates made with keyval secure"

// member asks a node how it is that has a cluster.
func (c *Client) member(ctx context.Context, addr string) (api.Status, error) {
	s, err := c.Status(ctx, addr)
	var r *Refusal
	if errors.As(err, &r) && r.code == "unauthorized" {
		return api.Status{}, &Refusal{at: addr, code: r.code, why: noProof}
	}
	if err != nil {
		return api.Status{}, err
	}
	if why := badClusterID(s.ClusterID); why != "" {
		return api.Status{}, &StrangerError{addr, why}
	}
	return s, nil
}

// otherHeartbeat says that a node has another heartbeat timeout than this one. A
// leader answers reads in the belief that nobody stands for election sooner than it
// would itself.
func (c *Client) otherHeartbeat(s api.Status) string {
	theirs := time.Duration(s.HeartbeatTimeoutMS) * time.Millisecond
	if theirs == 0 || theirs == c.Heartbeat.Truncate(time.Millisecond) {
		return ""
	}
	return fmt.Sprintf("%s has -heartbeat-timeout=%v and this node %v: give all nodes the same", s.Node.ID, theirs, c.Heartbeat)
}

// badClusterID is what is wrong with an id that another gave as its cluster's,
// before it is noted for good; empty when nothing is. A node names none only
// while it starts, and then with a 503.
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

// Join asks the node at an address once to admit the one that r describes, or to pass
// that on to the leader. Unless r is an announcement, it returns once that one votes.
func (c *Client) Join(ctx context.Context, addr string, r node.JoinRequest) error {
	timeout := joinTimeout
	if r.Announce {
		timeout = 3 * AskTimeout
	}
	body := api.JoinRequest{
		ID: r.ID, Addr: r.RaftAddr, HTTPAddr: r.HTTPAddr, ClusterID: r.ClusterID,
		LogStore: r.LogStore, Transport: r.Transport, CommandVersion: r.CommandVersion, Announce: r.Announce,
		EncryptionChange: r.EncryptionChange, Nonvoter: r.Nonvoter,
	}
	if r.Incarnation != 0 {
		body.Incarnation = strconv.FormatUint(r.Incarnation, 16)
	}
	var answer api.JoinResponse
	err := c.Call(ctx, timeout, http.MethodPost, addr, "/join", body, &answer)
	if err == nil && answer.ClusterID == "" {
		err = &StrangerError{addr, "its answer names no cluster"}
	}
	return err
}

// JoinVia asks to admit the one that r describes through all that the addresses lead to,
// as Retry does.
func (c *Client) JoinVia(ctx context.Context, addrs []string, r node.JoinRequest) error {
	return c.Retry(ctx, addrs, func(addr string) error { return c.Join(ctx, addr, r) })
}

// dropsOfAnotherService is how often in a row an address takes a connection and drops
// it before it counts as something else than keyval's HTTP. Once may be a node
// that just ended.
const dropsOfAnotherService = 3

// Retry tries all that the addresses lead to in turn, with growing pauses, until one
// succeeds, one refuses, all of them are not keyval, the cluster is gone, or ctx ends.
func (c *Client) Retry(ctx context.Context, addrs []string, try func(addr string) error) error {
	drops := make(map[string]int)
	for pause := firstPause; ; pause = min(2*pause, longestWait) {
		if c.BeforeTry != nil {
			if err := c.BeforeTry(ctx); err != nil {
				return err
			}
		}
		others, found := 0, c.Resolve(ctx, addrs)
		if len(found) == 0 {
			c.Log.Warn("could not join yet, trying again", "via", addrs, "error", "they lead to this node alone")
		}
		for _, addr := range found {
			err := try(addr)
			if err == nil {
				return nil
			}
			if _, known := c.nodes.Load(addr); known || !dropped(err) {
				drops[addr] = 0
			} else if drops[addr]++; drops[addr] >= dropsOfAnotherService {
				err = &StrangerError{addr, "it drops HTTP requests; -join takes a node's HTTP address, not its Raft address"}
			}
			var r *Refusal
			var other *StrangerError
			switch {
			case errors.As(err, &r), errors.Is(err, ErrClusterGone):
				return err
			case errors.As(err, &other):
				if others++; others == len(found) {
					return err
				}
			}
			if ctx.Err() != nil {
				return ctx.Err() // it was told to stop
			}
			c.Log.Warn("could not join yet, trying again", "via", addr, "error", err)
		}
		// Full jitter keeps nodes that start together from asking together.
		wait := pause/2 + rand.N(pause/2+1) //nolint:gosec // spread, not secrecy
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// dropped says whether the other side took the connection and gave no answer.
func dropped(err error) bool {
	return errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) || errors.Is(err, io.EOF)
}
