package leaderlink

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/core/node"
)

// A read does not wait for a revision that the cluster does not have, even if the leader is
// reachable only after a few tries.
func TestReadOfRevisionTheClusterLacks(t *testing.T) {
	for _, failures := range []int{0, 3} {
		synctest.Test(t, func(t *testing.T) {
			n, left := newFake(""), failures
			n.barrier = func(ctx context.Context, o node.ReadOptions) (time.Duration, error) {
				if o.MinRevision > 0 {
					<-ctx.Done()
					return 0, node.ErrRevisionNotReached
				}
				if left--; left >= 0 {
					return 0, node.ErrNoLeader
				}
				return 0, nil
			}
			l := New(n, "c1", nil)
			defer l.Close()
			began := time.Now()
			_, err := l.ReadBarrier(t.Context(), node.ReadOptions{MinRevision: 7})
			var restored *RestoredError
			if !errors.As(err, &restored) || *restored != (RestoredError{Asked: 7}) {
				t.Errorf("got %v", err)
			}
			if took, want := time.Since(began), verifyAfter+time.Duration(failures)*verifyRetry; took != want {
				t.Errorf("after %d failures: it took %v, want %v", failures, took, want)
			}
		})
	}
}

// A follower's linearizable read asks the leader, and tells it the term.
func TestReadIndex(t *testing.T) {
	leader := newLeader(t)
	n := newFake(leader.addr)
	n.barrier = func(ctx context.Context, o node.ReadOptions) (time.Duration, error) {
		index, err := o.AskLeader(ctx, n.peer)
		if err != nil || index != 41 {
			t.Errorf("the leader's index: got %d, %v, want 41", index, err)
		}
		return 0, err
	}
	l := New(n, "c1", nil)
	defer l.Close()
	leader.answer(200, `{"index":41}`)
	if _, err := l.ReadBarrier(t.Context(), node.ReadOptions{Consistency: node.ReadLinearizable}); err != nil {
		t.Error(err)
	}
	if o := <-leader.got; o.Target != PathReadIndex || string(o.Fields) != "\nKeyval-Term: 7" {
		t.Errorf("the leader was asked %s%s", o.Target, o.Fields)
	}
}
