package leaderlink

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/node"
)

// PathReadIndex is where followers request the leader's read index.
const PathReadIndex = "/read-index"

const (
	// readIndexTimeout is how long reads wait for a leader that may be down, before later reads ask
	// again.
	readIndexTimeout = 2 * time.Second

	// verifyAfter is longer than a follower's usual lag, so that most reads wait for their revision
	// without asking the leader.
	verifyAfter = 100 * time.Millisecond
	// verifyRetry is the delay before a failed verification is retried.
	verifyRetry = time.Second
)

// ReadBarrier is like [node.Node.ReadBarrier], except that a follower also serves linearizable
// reads, and that it does not wait for a revision that the whole cluster lacks. That happens if the
// cluster was restored from an older state, or is not the one that the client saw before. The error
// is then a [*RestoredError].
func (l *Link) ReadBarrier(ctx context.Context, o node.ReadOptions) (age time.Duration, err error) {
	o.AskLeader = l.readIndex
	if o.Consistency == node.ReadLinearizable {
		return 0, l.linearize(ctx, o)
	}
	if o.MinRevision <= l.node.Revision() {
		return l.node.ReadBarrier(ctx, o)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var verifying sync.WaitGroup
	defer verifying.Wait()
	defer cancel(nil)
	verifying.Go(func() {
		if err := l.verifyRevision(ctx, o.MinRevision); err != nil {
			cancel(err)
		}
	})
	age, err = l.node.ReadBarrier(ctx, o)
	var restored *RestoredError
	if err != nil && errors.As(context.Cause(ctx), &restored) {
		return 0, restored
	}
	return age, err
}

// linearize is the barrier of a linearizable read, which waits for an election. Such a read sees every
// revision that any response has contained, so it never waits for o.MinRevision.
func (l *Link) linearize(ctx context.Context, o node.ReadOptions) error {
	revision := o.MinRevision
	o.MinRevision = 0
	err := l.reads.Do(ctx, false, func() (again bool, err error) {
		_, err = l.node.ReadBarrier(ctx, o)
		_, notServed := errors.AsType[*NotServedError](err)
		return notServed || errors.Is(err, node.ErrNoLeader), err
	})
	if newest := l.node.Revision(); err == nil && newest < revision {
		return &RestoredError{revision, newest}
	}
	return err
}

// verifyRevision checks that the cluster has a revision that this node has not reached.
func (l *Link) verifyRevision(ctx context.Context, revision uint64) error {
	for wait := verifyAfter; ; wait = verifyRetry {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return nil
		}
		err := l.linearize(ctx, node.ReadOptions{Consistency: node.ReadLinearizable, MinRevision: revision, AskLeader: l.readIndex})
		if _, restored := errors.AsType[*RestoredError](err); err == nil || restored {
			return err
		}
	}
}

// readIndex asks the leader for its read index.
func (l *Link) readIndex(ctx context.Context, leader node.Peer) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, readIndexTimeout)
	defer cancel()
	result, err := l.Do(ctx, leader, &mux.Operation{
		Method: http.MethodGet, Target: PathReadIndex,
		Fields: mux.Fields(nil).With(api.HeaderTerm, strconv.FormatUint(l.node.Term(), 10)),
	})
	var answered api.ReadIndex
	switch {
	case err != nil:
	case result.Status != http.StatusOK:
		err = fmt.Errorf("it answered %d", result.Status)
	default:
		err = json.Unmarshal(result.Body, &answered)
	}
	if err != nil {
		return 0, l.unreachable(leader, fmt.Errorf("it did not return its read index: %w", err))
	}
	return answered.Index, nil
}
