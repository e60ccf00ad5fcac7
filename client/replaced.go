package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/forkbikash/keyval/client/api"
)

// clusterState is what a client knows about one cluster. The same numbers may mean something
// else in another cluster or after a restore, so the client then discards the whole state.
type clusterState struct {
	clusterID atomic.Pointer[string] // nil until a node reports it
	seen      atomic.Uint64          // the newest revision in any response
	session   atomic.Pointer[session]
	// keyedWrites counts the writes that have succeeded on streams without a session: see sessionWrites.
	keyedWrites atomic.Uint64
	// A lower bound on the number of writes with an idempotency key that the cluster has
	// answered.
	answered atomic.Uint64

	comparison atomic.Pointer[comparison] // nil unless the endpoints are being compared
	anyCluster atomic.Bool                // they need no comparison, as when their release names no cluster

	valid context.Context // canceled when the state is discarded, with the cause that leases report
	end   context.CancelCauseFunc
}

func newClusterState(seen uint64) *clusterState {
	k := &clusterState{}
	k.seen.Store(seen)
	k.valid, k.end = context.WithCancelCause(context.Background())
	return k
}

// id returns the cluster's ID, or "" until a node reports it.
func (s *clusterState) id() string {
	if id := s.clusterID.Load(); id != nil {
		return *id
	}
	return ""
}

// isOther reports whether cluster is certainly a different one. Older nodes report no ID.
func (s *clusterState) isOther(cluster string) bool {
	return s != nil && cluster != "" && s.id() != "" && s.id() != cluster
}

// observe records the revision of a response, for later reads.
func (s *clusterState) observe(cluster string, revision uint64) {
	if s == nil || s.isOther(cluster) {
		return
	}
	if cluster != "" && s.clusterID.Load() == nil {
		first := cluster
		s.clusterID.CompareAndSwap(nil, &first)
	}
	raise(&s.seen, revision)
}

// observeAnswered records the value of [api.HeaderAnswered], if present.
func (s *clusterState) observeAnswered(text string) {
	if s != nil && text != "" {
		raise(&s.answered, parseRevision(text))
	}
}

func raise(n *atomic.Uint64, to uint64) {
	for was := n.Load(); to > was && !n.CompareAndSwap(was, to); was = n.Load() {
	}
}

// resetState replaces k with a fresh state that has seen the given revision.
func (c *Client) resetState(k *clusterState, seen uint64) {
	if c.state.CompareAndSwap(k, newClusterState(seen)) {
		c.leader.Store(nil)
	}
	k.end(fmt.Errorf("%w: %w", ErrLeaseLost, ErrReplaced))
}

// replacedError wraps the reason why the client's cluster state is invalid.
type replacedError struct{ error }

// Is implements the matching of [errors.Is].
func (replacedError) Is(target error) bool { return target == ErrReplaced || target == ErrCompacted }

func (e replacedError) Unwrap() error { return e.error }

// otherCluster returns the error that a node gives to a request for another cluster.
func otherCluster(e *endpoint, is, want string) error {
	return &Error{
		Status: http.StatusMisdirectedRequest, Code: api.CodeOtherCluster,
		Detail: fmt.Sprintf("%s belongs to cluster %s now, and not to %s as before", e.url, is, want),
	}
}

// clusterIn returns the cluster ID of a response, or "" for an older node.
func clusterIn(h http.Header) string {
	if id := h[api.HeaderCluster]; len(id) > 0 {
		return id[0]
	}
	return ""
}

// checkReplaced returns an error that matches [ErrReplaced] if the failure of r shows that
// r.state is invalid.
func (c *Client) checkReplaced(ctx context.Context, r *call, failure error) error {
	var refused *Error
	answered := errors.As(failure, &refused)
	var newest uint64
	switch {
	case answered && refused.Code == api.CodeOtherCluster:
		return c.compareClusters(ctx, r.state, failure)
	case answered && refused.NewestRevision != nil:
		newest = *refused.NewestRevision
	case r.minRevision > 0 && (answered && refused.Code == api.CodeRevisionNotReached || errors.Is(failure, context.DeadlineExceeded)):
		// An older node waits for a revision that the cluster may not have. A linearizable
		// read is at least as new as any earlier response.
		ctx, cancel := context.WithTimeout(ctx, findTimeout)
		defer cancel()
		_, now, err := c.Count(ctx, Key("\x00"), Linearizable())
		if err != nil || now >= r.minRevision {
			return failure
		}
		newest = now
		failure = fmt.Errorf("the cluster is at revision %d, and has no revision %d: %w", now, r.minRevision, failure)
	default:
		return failure
	}
	if newest < r.state.seen.Load() {
		c.resetState(r.state, newest)
	}
	return replacedError{failure}
}

// compareClusters decides whether k is invalid after a node of another cluster answered. Nodes
// of k may still be running: left over from a recovery, or the right ones next to an endpoint
// that was given by mistake. The other cluster wins only if it supersedes them.
func (c *Client) compareClusters(ctx context.Context, k *clusterState, failure error) error {
	if k.valid.Err() != nil {
		return replacedError{failure}
	}
	if !c.comparing.TryLock() {
		return failure // another call is checking
	}
	defer c.comparing.Unlock()
	var ours, theirs api.Status
	for _, s := range c.statusOfAll(ctx) {
		which := &theirs
		if s.ClusterID == k.id() {
			which = &ours
		}
		if which.ClusterID == "" || s.Leader != nil {
			*which = s
		}
	}
	switch {
	case ours.Leader != nil && theirs.Leader != nil:
		return fmt.Errorf("%w: %s at %s to %s, and %s at %s to %s: name the nodes of one", ErrSeveralClusters,
			ours.Node.ID, ours.Node.HTTPAddr, ours.ClusterID, theirs.Node.ID, theirs.Node.HTTPAddr, theirs.ClusterID)
	case ours.ClusterID != "" && !supersedes(&theirs, &ours):
		return failure
	case isWiped(&theirs), isClaimed(&theirs) && theirs.Revision <= k.seen.Load(): // ours is running, but out of reach
		return failure
	}
	c.resetState(k, 0)
	return replacedError{failure}
}

// statusOfAll returns the status of each endpoint that responds, or nil if there is only one.
func (c *Client) statusOfAll(ctx context.Context) (all []api.Status) {
	if len(c.endpoints) == 1 {
		return nil
	}
	var mu sync.Mutex
	var asked sync.WaitGroup
	for _, e := range c.endpoints {
		asked.Go(func() {
			s, err := c.status(ctx, e, findTimeout)
			if err == nil {
				mu.Lock()
				defer mu.Unlock()
				all = append(all, s)
			}
		})
	}
	asked.Wait()
	return all
}
