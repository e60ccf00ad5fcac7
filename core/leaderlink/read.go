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
	if o.MinRevision <= l.node.Revision() {
		return l.barrier(ctx, o)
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
	age, err = l.barrier(ctx, o)
	var restored *RestoredError
	if err != nil && errors.As(context.Cause(ctx), &restored) {
		return 0, restored
	}
	return age, err
}

// barrier is the node's ReadBarrier, except that a linearizable read waits for an election.
func (l *Link) barrier(ctx context.Context, o node.ReadOptions) (age time.Duration, err error) {
	if o.Consistency != node.ReadLinearizable {
		return l.node.ReadBarrier(ctx, o)
	}
	err = l.reads.Do(ctx, func() (again bool, err error) {
		age, err = l.node.ReadBarrier(ctx, o)
		_, notServed := errors.AsType[*NotServedError](err)
		return notServed || errors.Is(err, node.ErrNoLeader), err
	})
	return age, err
}

// verifyRevision checks that the cluster has a revision that this node has not reached. A
// linearizable read sees every revision that any response has contained.
func (l *Link) verifyRevision(ctx context.Context, revision uint64) error {
	for wait := verifyAfter; ; wait = verifyRetry {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return nil
		}
		_, err := l.node.ReadBarrier(ctx, node.ReadOptions{Consistency: node.ReadLinearizable, AskLeader: l.readIndex})
		if err != nil {
			continue
		}
		if newest := l.node.Revision(); newest < revision {
			return &RestoredError{revision, newest}
		}
		return nil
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
