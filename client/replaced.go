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

// known is what a client knows of one cluster. The same numbers may stand for something
// else in another cluster, or after a restore: then all of it is void, and the client
// begins anew.
type known struct {
	cluster atomic.Pointer[string] // its id; nil until a node tells
	seen    atomic.Uint64          // the newest revision in any answer
	session atomic.Pointer[session]
	// How many writes with an idempotency key the cluster had answered at least.
	answered atomic.Uint64

	valid context.Context // ends when this is void, with what that means to a lease
	end   context.CancelCauseFunc
}

func newKnown(seen uint64) *known {
	k := &known{}
	k.seen.Store(seen)
	k.valid, k.end = context.WithCancelCause(context.Background())
	return k
}

// id is empty until a node tells.
func (k *known) id() string {
	if id := k.cluster.Load(); id != nil {
		return *id
	}
	return ""
}

// isOther says whether a cluster is certainly another one. Older nodes do not tell theirs.
func (k *known) isOther(cluster string) bool {
	return k != nil && cluster != "" && k.id() != "" && k.id() != cluster
}

// saw notes the revision of an answer, for the reads to come.
func (k *known) saw(cluster string, revision uint64) {
	if k == nil || k.isOther(cluster) {
		return
	}
	if cluster != "" && k.cluster.Load() == nil {
		first := cluster
		k.cluster.CompareAndSwap(nil, &first)
	}
	raise(&k.seen, revision)
}

// counted notes an [api.HeaderAnswered], if there was one.
func (k *known) counted(text string) {
	if k != nil && text != "" {
		raise(&k.answered, parseRevision(text))
	}
}

func raise(n *atomic.Uint64, to uint64) {
	for was := n.Load(); to > was && !n.CompareAndSwap(was, to); was = n.Load() {
	}
}

// forget has the client begin anew, as one that has seen a revision. What it knew was k.
func (c *Client) forget(k *known, seen uint64) {
	if c.known.CompareAndSwap(k, newKnown(seen)) {
		c.leader.Store(nil)
	}
	k.end(fmt.Errorf("%w: %w", ErrLeaseLost, ErrReplaced))
}

const (
	codeOtherCluster       = "other_cluster"
	codeRevisionNotReached = "revision_not_reached"
)

// replacedError is why what the client knew is void.
type replacedError struct{ error }

// Is implements the matching of [errors.Is].
func (replacedError) Is(target error) bool { return target == ErrReplaced || target == ErrCompacted }

func (e replacedError) Unwrap() error { return e.error }

// otherCluster is what a node answers to a request for another cluster.
func otherCluster(e *endpoint, is, want string) error {
	return &Error{Problem: api.Problem{
		Status: http.StatusMisdirectedRequest, Code: codeOtherCluster,
		Detail: fmt.Sprintf("%s belongs to cluster %s now, and not to %s as before", e.url, is, want),
	}}
}

// clusterIn is empty for an answer of an older node.
func clusterIn(h http.Header) string {
	if id := h[api.HeaderCluster]; len(id) > 0 {
		return id[0]
	}
	return ""
}

// judge finds out whether a failure of r means that r.of is void: the error is
// [ErrReplaced] then.
func (c *Client) judge(ctx context.Context, r *call, failure error) error {
	var refused *Error
	answered := errors.As(failure, &refused)
	var newest uint64
	switch {
	case answered && refused.Code == codeOtherCluster:
		return c.compare(ctx, r.of, failure)
	case answered && refused.NewestRevision != nil:
		newest = *refused.NewestRevision
	case r.atLeast > 0 && (answered && refused.Code == codeRevisionNotReached || errors.Is(failure, context.DeadlineExceeded)):
		// An older node waits for what the cluster may not have. A linearizable read shows
		// every revision that any answer had.
		ctx, cancel := context.WithTimeout(ctx, findTimeout)
		defer cancel()
		_, now, err := c.Count(ctx, Key("\x00"), Linearizable())
		if err != nil || now >= r.atLeast {
			return failure
		}
		newest = now
		failure = fmt.Errorf("the cluster is at revision %d, and has no revision %d: %w", now, r.atLeast, failure)
	default:
		return failure
	}
	if newest < r.of.seen.Load() {
		c.forget(r.of, newest)
	}
	return replacedError{failure}
}

// compare finds out whether k is void, now that a node of another cluster answered. Nodes
// of k may still be there: some that a recovery has left over, or the right ones beside an
// endpoint that was named by mistake. The cluster that has a leader counts.
func (c *Client) compare(ctx context.Context, k *known, failure error) error {
	if k.valid.Err() != nil {
		return replacedError{failure}
	}
	if !c.comparing.TryLock() {
		return failure // another call finds out
	}
	defer c.comparing.Unlock()
	var ours, theirs api.Status
	for _, s := range c.look(ctx) {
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
	case ours.ClusterID != "" && theirs.Leader == nil, ours.Leader != nil:
		return failure
	}
	c.forget(k, 0)
	return replacedError{failure}
}

// look asks all endpoints how they are, if there are several.
func (c *Client) look(ctx context.Context) (all []api.Status) {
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
