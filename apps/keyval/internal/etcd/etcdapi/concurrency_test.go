package etcdapi

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// wantUnknownError checks that err has the code Unknown and the given message, as the errors of etcd's
// lock and election services do.
func wantUnknownError(t *testing.T, what string, err error, text string) {
	t.Helper()
	if got := status.Convert(err); got.Code() != codes.Unknown || got.Message() != text {
		t.Errorf("%s: got %v, want %s without a code", what, err, text)
	}
}

// Clients of different nodes acquire a lock one at a time, in the order of their requests.
func TestLockIsExclusiveAndFair(t *testing.T) {
	virtual(t, 3, func(t *testing.T, w *virtualCluster) {
		const clients = 9
		var (
			mu      sync.Mutex
			order   []int
			holders int
			all     sync.WaitGroup
		)
		for i := range clients {
			n := w.nodes[i%len(w.nodes)]
			lease := grant(t, n, 0, 600).ID
			all.Go(func() {
				r, err := n.locks.Lock(t.Context(), &v3lockpb.LockRequest{Name: []byte("l"), Lease: lease})
				if err != nil || string(r.Key) != fmt.Sprintf("l/%x", lease) {
					t.Errorf("client %d: got %v, %v", i, r, err)
					return
				}
				mu.Lock()
				order, holders = append(order, i), holders+1
				if holders != 1 {
					t.Errorf("client %d acquired the lock while another client held it", i)
				}
				mu.Unlock()
				time.Sleep(time.Second)
				mu.Lock()
				holders--
				mu.Unlock()
				if _, err := n.locks.Unlock(t.Context(), &v3lockpb.UnlockRequest{Key: r.Key}); err != nil {
					t.Errorf("client %d: %v", i, err)
				}
			})
			w.await("the client is queued", func() bool { return n.Get(fmt.Appendf(nil, "l/%x", lease)).Found })
		}
		all.Wait()
		if len(order) != clients || !slices.IsSorted(order) {
			t.Errorf("the clients acquired the lock in the order %v", order)
		}
	})
}

// queued returns the number of clients in a lock's or an election's queue.
func (w *virtualCluster) queued(n *virtualNode, queue string) int64 {
	w.t.Helper()
	r, err := n.Range(w.t.Context(), &pb.RangeRequest{Key: []byte(queue), RangeEnd: endOf([]byte(queue)), CountOnly: true})
	if err != nil {
		w.t.Fatal(err)
	}
	return r.Count
}

// lock requests a lock in the background.
func lock(ctx context.Context, n *virtualNode, lease int64) <-chan error {
	done := make(chan error, 1)
	go func() {
		_, err := n.locks.Lock(ctx, &v3lockpb.LockRequest{Name: []byte("l"), Lease: lease})
		done <- err
	}()
	return done
}

func wantCode(t *testing.T, call <-chan error, code codes.Code) {
	t.Helper()
	if err := <-call; status.Code(err) != code {
		t.Errorf("got %v, want %v", err, code)
	}
}

// A lease that expires releases its client's lock, or fails its pending request for one.
func TestLockEndsWithLease(t *testing.T) {
	virtual(t, 2, func(t *testing.T, w *virtualCluster) {
		n := w.follower()
		short, longer, long := grant(t, n, 0, 10).ID, grant(t, n, 0, 5).ID, grant(t, n, 0, 600).ID
		if err := <-lock(t.Context(), n, short); err != nil {
			t.Fatal(err)
		}
		second := lock(t.Context(), n, longer)
		w.await("the second waits", func() bool { return w.queued(n, "l/") == 2 })
		third := lock(t.Context(), n, long)
		if err := <-third; err != nil {
			t.Errorf("the third: %v", err)
		}
		wantUnknownError(t, "the second", <-second, "mutex: session is expired")
		wantUnknownError(t, "unknown lease", <-lock(t.Context(), n, 12345), "etcdserver: requested lease not found")
		if err := <-lock(t.Context(), n, long); err != nil {
			t.Errorf("the holder locks again: %v", err)
		}
	})
}

// A client that gives up while its key is being written must not stay in the queue, where it would
// hold the lock without knowing.
func TestClientCanceledWhileItJoinsLeavesQueue(t *testing.T) {
	virtual(t, 3, func(t *testing.T, w *virtualCluster) {
		n := w.follower()
		first, second := grant(t, n, 0, 600).ID, grant(t, n, 0, 600).ID
		w.slowDisks.Store(true)
		giveUp := func(who string, lease, wantQueued int64) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), slowWrite/2)
			defer cancel()
			wantCode(t, lock(ctx, n, lease), codes.DeadlineExceeded)
			time.Sleep(time.Second)
			if got := w.queued(n, "l/"); got != wantQueued {
				t.Errorf("after %s gave up, the queue has %d keys, want %d", who, got, wantQueued)
			}
		}
		giveUp("the only client", first, 0)
		if err := <-lock(t.Context(), n, first); err != nil {
			t.Fatal(err)
		}
		giveUp("a second client", second, 1)
		giveUp("the holder, which locked again,", first, 1)
	})
}

// Calls with one lease share a key, and the one that gives up may have written it last.
func TestCanceledCallKeepsKeyOfAnother(t *testing.T) {
	tests := []struct {
		name   string
		giveUp func(t *testing.T, w *virtualCluster, lease int64, unlock func())
	}{
		{"while it joins", func(t *testing.T, w *virtualCluster, lease int64, unlock func()) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), slowWrite/2)
			defer cancel()
			wantCode(t, lock(ctx, w.follower(), lease), codes.DeadlineExceeded)
			time.Sleep(time.Second)
			unlock()
		}},
		{"while the other wins", func(t *testing.T, w *virtualCluster, lease int64, unlock func()) {
			t.Helper()
			ctx, cancel := context.WithCancel(t.Context())
			canceled := lock(ctx, w.follower(), lease)
			time.Sleep(time.Second)
			time.AfterFunc(slowWrite/2, cancel)
			unlock()
			wantCode(t, canceled, codes.Canceled)
		}},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			virtual(t, 3, func(t *testing.T, w *virtualCluster) {
				n := w.leader()
				first, second := grant(t, n, 0, 600).ID, grant(t, n, 0, 600).ID
				if err := <-lock(t.Context(), n, first); err != nil {
					t.Fatal(err)
				}
				live := lock(t.Context(), n, second)
				w.await("it waits", func() bool { return w.queued(n, "l/") == 2 })
				w.slowDisks.Store(true)
				test.giveUp(t, w, second, func() {
					if _, err := n.locks.Unlock(t.Context(), &v3lockpb.UnlockRequest{Key: fmt.Appendf(nil, "l/%x", first)}); err != nil {
						t.Error(err)
					}
				})
				if err := <-live; err != nil {
					t.Fatalf("the call that kept waiting: %v", err)
				}
				time.Sleep(time.Second)
				if w.queued(n, "l/") != 1 {
					t.Error("the holder's key is gone, so another client can acquire the lock")
				}
			})
		})
	}
}

// A canceled waiter leaves the queue, unless the same client has retried at another node.
func TestCanceledWaiterLeavesQueue(t *testing.T) {
	virtual(t, 3, func(t *testing.T, w *virtualCluster) {
		n, other := w.nodes[1], w.nodes[2]
		first, waits := grant(t, n, 0, 600).ID, grant(t, n, 0, 600).ID
		if err := <-lock(t.Context(), n, first); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		canceled := lock(ctx, n, waits)
		w.await("it waits", func() bool { return w.queued(n, "l/") == 2 })
		cancel()
		wantCode(t, canceled, codes.Canceled)
		w.await("it leaves", func() bool { return w.queued(n, "l/") == 1 })

		ctx, cancel = context.WithCancel(t.Context())
		canceled = lock(ctx, n, waits)
		w.await("it waits again", func() bool { return w.queued(n, "l/") == 2 })
		moved := lock(t.Context(), other, waits)
		key := fmt.Appendf(nil, "l/%x", waits)
		w.await("the retry is queued", func() bool { return n.Get(key).Version == 2 })
		cancel()
		wantCode(t, canceled, codes.Canceled)
		time.Sleep(time.Second)

		// A client that has retried leaves with its last call.
		retries := grant(t, n, 0, 600).ID
		ctx, cancel = context.WithCancel(t.Context())
		calls := []<-chan error{lock(ctx, n, retries), lock(ctx, other, retries)}
		time.Sleep(time.Second)
		cancel()
		for _, call := range calls {
			wantCode(t, call, codes.Canceled)
		}
		w.await("it leaves after a retry", func() bool { return w.queued(n, "l/") == 2 })

		if _, err := n.locks.Unlock(t.Context(), &v3lockpb.UnlockRequest{Key: fmt.Appendf(nil, "l/%x", first)}); err != nil {
			t.Fatal(err)
		}
		if err := <-moved; err != nil {
			t.Errorf("after it moved to another node: %v", err)
		}
	})
}

// Waiters keep their place across a leader change. A node that stops fails its waiters with
// Unavailable, so that they retry at another node.
func TestLockWaitersSurviveLeaderChange(t *testing.T) {
	virtual(t, 3, func(t *testing.T, w *virtualCluster) {
		old, n := w.leader(), w.follower()
		first, second, third := grant(t, n, 0, 600).ID, grant(t, n, 0, 600).ID, grant(t, n, 0, 600).ID
		if err := <-lock(t.Context(), n, first); err != nil {
			t.Fatal(err)
		}
		waits := lock(t.Context(), n, second)
		w.await("it waits", func() bool { return w.queued(n, "l/") == 2 })
		there := lock(t.Context(), old, third)
		w.await("another waits", func() bool { return w.queued(n, "l/") == 3 })
		old.stop()
		wantCode(t, there, codes.Unavailable)
		if _, err := n.locks.Unlock(t.Context(), &v3lockpb.UnlockRequest{Key: fmt.Appendf(nil, "l/%x", first)}); err != nil {
			t.Fatal(err)
		}
		if err := <-waits; err != nil {
			t.Error(err)
		}
	})
}

func campaign(t *testing.T, n *virtualNode, lease int64, value string) *v3electionpb.LeaderKey {
	t.Helper()
	r, err := n.elections.Campaign(t.Context(), &v3electionpb.CampaignRequest{Name: []byte("e"), Lease: lease, Value: []byte(value)})
	if err != nil {
		t.Fatal(err)
	}
	return r.Leader
}

// An observer sees every elected leader and every proclaimed value.
func TestElection(t *testing.T) {
	virtual(t, 3, func(t *testing.T, w *virtualCluster) {
		first, second, observer := w.nodes[0], w.nodes[1], w.nodes[2]
		named := &v3electionpb.LeaderRequest{Name: []byte("e")}
		_, err := observer.elections.Leader(t.Context(), named)
		wantUnknownError(t, "before the first campaign", err, "election: no leader")
		observed, err := observer.elections.Observe(t.Context(), named)
		if err != nil {
			t.Fatal(err)
		}
		sees := func(value string) {
			t.Helper()
			if r, err := observed.Recv(); err != nil || string(r.Kv.Value) != value || r.Header.Revision < r.Kv.ModRevision {
				t.Fatalf("the observer got %v, %v, want %s", r, err, value)
			}
		}
		a, b := grant(t, first, 0, 600).ID, grant(t, second, 0, 600).ID
		elected := campaign(t, first, a, "a")
		if string(elected.Name) != "e" || elected.Lease != a || elected.Rev == 0 {
			t.Errorf("elected with %v", elected)
		}
		sees("a")
		next := make(chan *v3electionpb.LeaderKey, 1)
		go func() { next <- campaign(t, second, b, "b") }()
		w.await("the second waits", func() bool { return w.queued(second, "e/") == 2 })
		for _, value := range []string{"a1", "a2"} {
			if _, err := second.elections.Proclaim(t.Context(), &v3electionpb.ProclaimRequest{Leader: elected, Value: []byte(value)}); err != nil {
				t.Fatal(err)
			}
			sees(value)
		}
		if r, err := first.elections.Leader(t.Context(), named); err != nil || string(r.Kv.Value) != "a2" || r.Kv.Lease != a {
			t.Errorf("the leader is %v, %v", r, err)
		}
		for range 2 { // the second call is a no-op
			if _, err := first.elections.Resign(t.Context(), &v3electionpb.ResignRequest{Leader: elected}); err != nil {
				t.Fatal(err)
			}
		}
		elected = <-next
		sees("b")
		stale := &v3electionpb.LeaderKey{Name: elected.Name, Key: elected.Key, Rev: elected.Rev - 1, Lease: b}
		_, err = first.elections.Proclaim(t.Context(), &v3electionpb.ProclaimRequest{Leader: stale, Value: []byte("x")})
		wantUnknownError(t, "stale leader key", err, "election: not leader")
		if again := campaign(t, first, b, "b1"); again.Rev != elected.Rev {
			t.Errorf("the leader campaigns again: got %v, want the revision of %v", again, elected)
		}
		sees("b1")
		if _, err := first.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: b}); err != nil {
			t.Fatal(err)
		}
		campaign(t, first, a, "c")
		sees("c")
		_, err = first.elections.Proclaim(t.Context(), &v3electionpb.ProclaimRequest{})
		wantUnknownError(t, "without a key", err, `"leader" field must be provided`)
		_, err = first.elections.Resign(t.Context(), &v3electionpb.ResignRequest{})
		wantUnknownError(t, "without a key", err, `"leader" field must be provided`)
	})
}
