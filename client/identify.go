package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// A node that has lost its directory may found an empty cluster at its old address, where every lock is
// free. So a client compares its endpoints before it sends a call to one. From then on, each request names
// the cluster, and the nodes of others refuse it.

const (
	// loneWait is how long a comparison waits for other endpoints while its only answer may come from such
	// a node, and stragglerWait is how long it waits otherwise. Slow answers extend both.
	loneWait      = 500 * time.Millisecond
	stragglerWait = 20 * time.Millisecond
)

var errComparing = errors.New("waiting for the endpoints to name their cluster")

// A comparison is shared by all calls that wait for it, and may outlast them.
type comparison struct {
	done chan struct{}
	err  error
}

// identify waits at most within until the endpoints have been compared for k, which may be nil.
func (c *Client) identify(ctx context.Context, k *clusterState, within time.Duration) error {
	if k == nil || k.id() != "" || k.anyCluster.Load() || len(c.endpoints) == 1 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	running := c.beginComparison(ctx, k)
	select {
	case <-running.done:
		return running.err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", errComparing, ctx.Err())
	}
}

// beginComparison returns the comparison that is running for k, or starts one with the values of ctx.
func (c *Client) beginComparison(ctx context.Context, k *clusterState) *comparison {
	next := &comparison{done: make(chan struct{})}
	for !k.comparison.CompareAndSwap(nil, next) {
		if running := k.comparison.Load(); running != nil {
			return running
		}
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(c.probes.Load().ctx, cancel)
	go func() {
		defer close(next.done)
		defer k.comparison.Store(nil)
		defer cancel()
		defer stop()
		if answers := c.survey(ctx); ctx.Err() != nil { // the client was closed
			next.err = errComparing
		} else {
			next.err = c.adopt(k, answers)
		}
	}()
	return next
}

// A surveyed endpoint has answered a request for its status. If it has refused that, only its cluster is known.
type surveyed struct {
	api.Status
	at *endpoint
}

// survey returns the answers that arrive in time.
func (c *Client) survey(ctx context.Context) (answers []surveyed) {
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	began, arrived := time.Now(), make(chan *surveyed, len(c.endpoints))
	for _, e := range c.endpoints {
		asking.Go(func() { arrived <- c.surveyOne(ctx, e) })
	}
	var late <-chan time.Time
	for range c.endpoints {
		select {
		case s := <-arrived:
			if s != nil {
				answers = append(answers, *s)
				late = time.After(patience(answers) + 2*time.Since(began))
			}
		case <-late:
			return answers
		}
	}
	return answers
}

// surveyOne returns nil if e fails without naming its cluster.
func (c *Client) surveyOne(ctx context.Context, e *endpoint) *surveyed {
	s, r := &surveyed{at: e}, &call{method: http.MethodGet, path: "/status", state: new(clusterState)}
	a, err := c.send(ctx, e, r, time.Now().Add(attemptTimeout))
	if err == nil {
		_ = unmarshal(a.body, &s.Status) // the header names the cluster
	}
	if s.ClusterID = r.state.id(); err != nil && s.ClusterID == "" {
		return nil
	}
	return s
}

// patience returns how long to wait for further answers.
func patience(answers []surveyed) time.Duration {
	first := &answers[0].Status
	another := slices.ContainsFunc(answers, func(s surveyed) bool { return s.Node.ID != first.Node.ID })
	switch {
	case another, first.Node.State == "follower" && first.Leader != nil:
		return stragglerWait
	case isClaimed(first):
		return attemptTimeout
	}
	return loneWait
}

// isClaimed reports whether another cluster takes the node for its member.
func isClaimed(s *api.Status) bool {
	return s.Usage != nil && slices.ContainsFunc(s.Usage.WarningDetails, func(w api.Warning) bool { return w.Code == api.WarningClaimed })
}

// isWiped reports whether the node says that it has probably lost its data, and founded an empty cluster.
func isWiped(s *api.Status) bool {
	return s.Usage != nil && slices.ContainsFunc(s.Usage.WarningDetails, func(w api.Warning) bool { return w.Wiped })
}

// supersedes reports whether the cluster of s continues that of a node that is left over. A recovery or a
// restore raises the revision, which distinguishes it from an empty cluster beside one in an election.
func supersedes(s, leftover *api.Status) bool {
	const skipped = 1_000_000_000             // at least, in every release that reports claims
	if isClaimed(s) && s.Revision < skipped { // clients may have written more to it than to the other
		return false
	}
	return s.Leader != nil && leftover.Node.ID != "" && leftover.Leader == nil && s.Revision > leftover.Revision
}

// adopt sets the cluster of k, unless the answers conflict. Without any, the call goes ahead to find
// out why, and its next attempt compares again.
func (c *Client) adopt(k *clusterState, answers []surveyed) error {
	var best surveyed
	for _, s := range answers {
		if best.ClusterID == "" || s.ClusterID != "" && s.Leader != nil {
			best = s
		}
	}
	for _, s := range answers {
		if s.ClusterID != "" && s.ClusterID != best.ClusterID && !supersedes(&best.Status, &s.Status) {
			return fmt.Errorf("%w: %s to %s, and %s to %s: name the nodes of one", ErrSeveralClusters, best.at.url, best.ClusterID, s.at.url, s.ClusterID)
		}
	}
	if isWiped(&best.Status) && len(answers) < len(c.endpoints) {
		return fmt.Errorf("%w: %s has probably lost its data and founded an empty cluster, and the others do not answer: run keyval doctor", ErrSeveralClusters, best.at.url)
	}
	k.observe(best.ClusterID, 0)
	k.anyCluster.Store(len(answers) > 0 && best.ClusterID == "")
	for _, s := range answers {
		if k.isOther(s.ClusterID) {
			continue
		}
		if s.at.id.Store(s.Node.ID); s.Node.State == "leader" { // the first write need not ask again
			c.leader.CompareAndSwap(nil, &leader{s.at, s.Node.ID})
		}
	}
	return nil
}
