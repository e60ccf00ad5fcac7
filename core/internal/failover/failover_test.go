package failover

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/core/node"
)

type fakeNode struct {
	change atomic.Pointer[node.LeaderChange]
}

func (n *fakeNode) LeaderChange() node.LeaderChange { return *n.change.Load() }

func TestRetrier(t *testing.T) {
	const ms, never = time.Millisecond, time.Hour
	for name, c := range map[string]struct {
		leader           string
		electing         bool
		elected, timeout time.Duration
		waits            []time.Duration // of consecutive requests
		want             error
	}{
		"an election":                   {"", false, 23 * ms, never, []time.Duration{23 * ms, 0}, nil},
		"the leader is replaced":        {"old", false, 321 * ms, never, []time.Duration{321 * ms, 0}, nil},
		"a slow election":               {"", true, 2010 * ms, never, []time.Duration{2010 * ms, 0}, nil},
		"the leader is replaced slowly": {"old", true, 2010 * ms, never, []time.Duration{2010 * ms, 0}, nil},
		"an endless election":           {"", true, never, never, []time.Duration{2500 * ms, 0}, node.ErrNoLeader},
		"no quorum":                     {"", false, never, never, []time.Duration{500 * ms, 0}, node.ErrNoLeader},
		"the leader stays out of reach": {"old", false, never, never, []time.Duration{500 * ms, 500 * ms, 0}, node.ErrNoLeader},
		"the request times out":         {"", false, never, 70 * ms, []time.Duration{70 * ms}, node.ErrNoLeader},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n, next := new(fakeNode), make(chan struct{})
				n.change.Store(&node.LeaderChange{Leader: c.leader, At: time.Now(), Next: next})
				time.AfterFunc(c.elected, func() {
					n.change.Store(&node.LeaderChange{Leader: "new", At: time.Now()})
					close(next)
				})
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				r := Retrier{Node: n, Electing: func() bool { return c.electing }}
				for i, want := range c.waits {
					began := time.Now()
					err := r.Do(ctx, false, func() (bool, error) {
						if n.LeaderChange().Leader == "new" {
							return false, nil
						}
						return true, node.ErrNoLeader
					})
					if got := time.Since(began); got != want || !errors.Is(err, c.want) {
						t.Errorf("request %d: got %v after %v, want %v after %v", i, err, got, c.want, want)
					}
				}
			})
		})
	}
}

func TestRequestOfPausedLeaderStillWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := new(fakeNode)
		n.change.Store(&node.LeaderChange{Leader: "self"})
		r := Retrier{Node: n, Electing: func() bool { return false }}
		err := r.Do(t.Context(), false, func() (bool, error) {
			if n.LeaderChange().Leader != "self" {
				return false, nil
			}
			time.Sleep(2 * time.Second)
			n.change.Store(&node.LeaderChange{At: time.Now()})
			return true, node.ErrNoLeader
		})
		if err != nil {
			t.Errorf("got %v, want a second attempt", err)
		}
	})
}
