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

// refused sees that an error has a code and a text of etcd's.
func refused(t *testing.T, what string, err error, text string) {
	t.Helper()
	if got := status.Convert(err); got.Code() != codes.Unknown || got.Message() != text {
		t.Errorf("%s: got %v, want %s without a code", what, err, text)
	}
}

// Clients of different nodes have a lock one after the other, in the order in which they came.
func TestLock(t *testing.T) {
	virtual(t, 3, func(t *testing.T, w *world) {
		const clients = 9
		var (
			mu    sync.Mutex
			had   []int
			holds int
			all   sync.WaitGroup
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
				had, holds = append(had, i), holds+1
				if holds != 1 {
					t.Errorf("client %d has the lock, and another one too", i)
				}
				mu.Unlock()
				time.Sleep(time.Second)
				mu.Lock()
				holds--
				mu.Unlock()
				if _, err := n.locks.Unlock(t.Context(), &v3lockpb.UnlockRequest{Key: r.Key}); err != nil {
					t.Errorf("client %d: %v", i, err)
				}
			})
			w.await("it stands in the queue", func() bool { return n.Get(fmt.Appendf(nil, "l/%x", lease)).Found })
		}
		all.Wait()
		if len(had) != clients || !slices.IsSorted(had) {
			t.Errorf("the clients had the lock in the order %v", had)
		}
	})
}

// queued is how many stand in a queue.
func (w *world) queued(n *virtualNode, queue string) int64 {
	w.t.Helper()
	r, err := n.Range(w.t.Context(), &pb.RangeRequest{Key: []byte(queue), RangeEnd: endOf([]byte(queue)), CountOnly: true})
	if err != nil {
		w.t.Fatal(err)
	}
	return r.Count
}

// lock asks for a lock in the background.
func lock(ctx context.Context, n *virtualNode, lease int64) <-chan error {
	done := make(chan error, 1)
	go func() {
		_, err := n.locks.Lock(ctx, &v3lockpb.LockRequest{Name: []byte("l"), Lease: lease})
		done <- err
	}()
	return done
}

func refusedBy(t *testing.T, call <-chan error, code codes.Code) {
	t.Helper()
	if err := <-call; status.Code(err) != code {
		t.Errorf("got %v, want %v", err, code)
	}
}

// A lock goes with a lease, which may end while its client has it, or waits for it.
func TestLockOutlivesNoLease(t *testing.T) {
	virtual(t, 2, func(t *testing.T, w *world) {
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
		refused(t, "the second", <-second, "mutex: session is expired")
		refused(t, "one without a lease", <-lock(t.Context(), n, 12345), "etcdserver: requested lease not found")
		if err := <-lock(t.Context(), n, long); err != nil {
			t.Errorf("who has the lock asks again: %v", err)
		}
	})
}

// Who waits no longer leaves the queue, unless the same client has come again.
func TestLockGivenUp(t *testing.T) {
	virtual(t, 3, func(t *testing.T, w *world) {
		n, other := w.nodes[1], w.nodes[2]
		first, waits := grant(t, n, 0, 600).ID, grant(t, n, 0, 600).ID
		if err := <-lock(t.Context(), n, first); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		given := lock(ctx, n, waits)
		w.await("it waits", func() bool { return w.queued(n, "l/") == 2 })
		cancel()
		refusedBy(t, given, codes.Canceled)
		w.await("it leaves", func() bool { return w.queued(n, "l/") == 1 })

		ctx, cancel = context.WithCancel(t.Context())
		given = lock(ctx, n, waits)
		w.await("it waits again", func() bool { return w.queued(n, "l/") == 2 })
		moved := lock(t.Context(), other, waits)
		key := fmt.Appendf(nil, "l/%x", waits)
		w.await("it came again", func() bool { return n.Get(key).Version == 2 })
		cancel()
		refusedBy(t, given, codes.Canceled)
		time.Sleep(time.Second)
		if _, err := n.locks.Unlock(t.Context(), &v3lockpb.UnlockRequest{Key: fmt.Appendf(nil, "l/%x", first)}); err != nil {
			t.Fatal(err)
		}
		if err := <-moved; err != nil {
			t.Errorf("after it moved to another node: %v", err)
		}
	})
}

// Clients wait for a lock while the leader changes, and a node that stops sends them to another.
func TestLockAcrossElection(t *testing.T) {
	virtual(t, 3, func(t *testing.T, w *world) {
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
		refusedBy(t, there, codes.Unavailable)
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

// An observer learns of each who is elected, and of what they proclaim.
func TestElection(t *testing.T) {
	virtual(t, 3, func(t *testing.T, w *world) {
		first, second, observer := w.nodes[0], w.nodes[1], w.nodes[2]
		named := &v3electionpb.LeaderRequest{Name: []byte("e")}
		_, err := observer.elections.Leader(t.Context(), named)
		refused(t, "before there is one", err, "election: no leader")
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
		for range 2 { // the second time there is nothing to do
			if _, err := first.elections.Resign(t.Context(), &v3electionpb.ResignRequest{Leader: elected}); err != nil {
				t.Fatal(err)
			}
		}
		elected = <-next
		sees("b")
		stale := &v3electionpb.LeaderKey{Name: elected.Name, Key: elected.Key, Rev: elected.Rev - 1, Lease: b}
		_, err = first.elections.Proclaim(t.Context(), &v3electionpb.ProclaimRequest{Leader: stale, Value: []byte("x")})
		refused(t, "of an earlier election", err, "election: not leader")
		if again := campaign(t, first, b, "b1"); again.Rev != elected.Rev {
			t.Errorf("who is elected campaigns again: got %v, had %v", again, elected)
		}
		sees("b1")
		if _, err := first.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: b}); err != nil {
			t.Fatal(err)
		}
		campaign(t, first, a, "c")
		sees("c")
		_, err = first.elections.Proclaim(t.Context(), &v3electionpb.ProclaimRequest{})
		refused(t, "without a key", err, `"leader" field must be provided`)
		_, err = first.elections.Resign(t.Context(), &v3electionpb.ResignRequest{})
		refused(t, "without a key", err, `"leader" field must be provided`)
	})
}
