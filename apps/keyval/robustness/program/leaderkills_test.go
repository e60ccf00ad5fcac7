//go:build long

package program_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/recipes"
)

// The clients' guarantees hold while leaders are killed one after another. Each increment is applied
// once although clients retry, no two clients hold a lock at once, and leases expire when they are no
// longer renewed, but never earlier.
func TestGuaranteesHoldAcrossLeaderKills(t *testing.T) {
	t.Parallel()
	const kills, clients, locks = 6, 64, 3
	c := startCluster(t, "", 3)
	over, end := context.WithCancel(t.Context())
	var busy, watching sync.WaitGroup
	defer busy.Wait()
	defer end()
	var steps atomic.Int64
	begin, err := c.client().Put(t.Context(), "begin", nil)
	if err != nil {
		t.Fatal(err)
	}
	watching.Go(func() { watchCounter(t, c.client(), begin.Revision) })
	shared := c.client() // concurrent calls share a stream and a session
	for i := range clients {
		kv := shared
		if i%2 == 0 {
			kv = c.client()
		}
		busy.Go(func() { count(over, t, kv, fmt.Sprint("counter/", i%16), &steps) })
	}
	var holder atomic.Pointer[recipes.Lock]
	for range locks {
		kv := c.client()
		busy.Go(func() { passLock(over, t, kv, &holder) })
	}
	kv := c.client()
	kept := leaseKey(t, kv, "kept", 30*time.Second)
	defer kept.Detach()
	expiring := leaseKey(t, kv, "expiring", time.Second)
	expiring.Detach()
	watching.Go(func() { watchExpiry(t, kv, begin.Revision, expiring) })

	for range kills {
		old := c.leader()
		kill9(old)
		before := steps.Load()
		await(t, "the clients to go on", func() error {
			if n := steps.Load() - before; n < 2*clients {
				return fmt.Errorf("they did %d steps", n)
			}
			return nil
		})
		old.start()
	}
	end()
	busy.Wait()
	if _, err := kv.Get(t.Context(), "kept", client.Linearizable()); err != nil || kept.Err() != nil {
		t.Errorf("the lease that is renewed: %v; its key: %v", kept.Err(), err)
	}
	sum := 0
	for page, err := range kv.List(t.Context(), client.Prefix("counter/"), client.Linearizable()) {
		if err != nil {
			t.Fatal(err)
		}
		for _, counter := range page.Items {
			n, _ := strconv.Atoi(string(counter.Value)) // an invalid value shows in the sum
			sum += n
		}
	}
	if int64(sum) != steps.Load() {
		t.Errorf("%d steps were counted as %d", steps.Load(), sum)
	}
	if _, err := kv.Put(t.Context(), "counter/0", []byte("end")); err != nil {
		t.Error(err)
	}
	watching.Wait()
	t.Logf("%d steps, and the lock was passed on until revision %d", steps.Load(), holder.Load().Token())
}

// count increments a number repeatedly.
func count(over context.Context, t *testing.T, kv *client.Client, key string, steps *atomic.Int64) {
	for over.Err() == nil {
		old, err := kv.Get(t.Context(), key)
		if err != nil && !errors.Is(err, client.ErrNotFound) {
			t.Error(err)
			return
		}
		n, _ := strconv.Atoi(string(old.Value)) // 0 at first
		done, err := kv.Txn().
			If(client.Unchanged(key, old.ModRevision)).
			Then(client.OpPut(key, []byte(strconv.Itoa(n+1)))).
			Commit(t.Context())
		if err != nil {
			t.Error(err)
			return
		}
		if done.Succeeded {
			steps.Add(1)
		}
		time.Sleep(pollInterval) // leave CPU for the nodes
	}
}

// watchCounter checks that a counter takes every value after a revision, once and in order.
func watchCounter(t *testing.T, kv *client.Client, begin uint64) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	want := 1
	for e, err := range kv.Watch(ctx, client.Key("counter/0"), client.AfterRevision(begin)) {
		got := string(e.Value)
		switch {
		case got == "end":
			return
		case err != nil || got != strconv.Itoa(want):
			t.Errorf("the watch of a counter told %q, %v, want %d", got, err, want)
			return
		}
		want++
	}
}

// passLock acquires and releases a lock repeatedly. holder tracks which client has it.
func passLock(over context.Context, t *testing.T, kv *client.Client, holder *atomic.Pointer[recipes.Lock]) {
	for over.Err() == nil {
		l, err := recipes.Acquire(over, kv, "lock", recipes.Options{TTL: 25 * time.Second})
		if err != nil {
			if over.Err() == nil {
				t.Error(err)
			}
			return
		}
		if last := holder.Swap(l); last != nil && (last.Err() == nil || last.Token() >= l.Token()) {
			t.Errorf("the lock has token %d, while the holder with %d has not lost it: %v", l.Token(), last.Token(), last.Err())
		}
		done, err := kv.Txn().If(l.Held()).Then(client.OpPut("under-lock", nil)).Commit(t.Context())
		if err != nil || !done.Succeeded && l.Err() == nil {
			t.Errorf("a write under the lock: %+v, %v", done, err)
		}
		_ = l.Release() // otherwise the lease expires
	}
}

// leaseKey writes a key with a new lease. It retries if a short lease expires before the write.
func leaseKey(t *testing.T, kv *client.Client, key string, ttl time.Duration) (l *client.Lease) {
	t.Helper()
	await(t, "a key with a lease", func() (err error) {
		if l, err = kv.GrantLease(t.Context(), ttl); err != nil {
			t.Fatal(err)
		}
		_, err = kv.Put(t.Context(), key, nil, client.WithLease(l.ID()))
		if err != nil && !errors.Is(err, client.ErrLeaseNotFound) {
			t.Fatal(err)
		}
		return err
	})
	return l
}

// watchExpiry checks that a lease that is not renewed expires after revision begin.
func watchExpiry(t *testing.T, kv *client.Client, begin uint64, l *client.Lease) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for e, err := range kv.Watch(ctx, client.Key("expiring"), client.AfterRevision(begin)) {
		if early := time.Until(l.Until()); err != nil || e.Type == api.EventDelete && early > 0 {
			t.Errorf("the lease ended %v too early, %v", early, err)
		}
		if err != nil || e.Type == api.EventDelete {
			return
		}
	}
}
