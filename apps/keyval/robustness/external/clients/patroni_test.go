//go:build long && linux

package clients

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// Patroni's settings, in seconds. A primary demotes itself if it cannot reach the store for
// retryTimeout, so that is as long as Patroni allows: loopWait + 2*retryTimeout <= ttl.
const (
	patroniTTL          = 30
	patroniLoopWait     = 2
	patroniRetryTimeout = 14
)

// leaderLock is the key that names the primary. It expires with the primary's lease.
const leaderLock = "/service/test/leader"

// TestPatroniFailover runs two PostgreSQL servers under Patroni. The primary must stay when the store's
// leader is killed, and the standby must take over when the primary is killed.
// KEYVAL_TEST_MATRIX=full kills three leaders, and watches the primary for a whole ttl after each.
func TestPatroniFailover(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	installed := findPatroni(t)
	kills, renewals := 1, 3
	if os.Getenv("KEYVAL_TEST_MATRIX") == "full" {
		kills, renewals = 3, patroniTTL/patroniLoopWait+1
	}
	c := configure(t, 3, nil, []string{keyval()}, "--election-timeout=1000") // an election must end well within retry_timeout
	c.start(t)
	primary := installed.start(t, "first", c)
	defer primary.logOnFailure(t)
	primary.awaitPrimary(t)
	standby := installed.start(t, "second", c)
	defer standby.logOnFailure(t)
	standby.awaitRole(t, "synchronous")
	primary.query(t, "CREATE TABLE committed (value text); INSERT INTO committed VALUES ('before')")

	const startTime = "SELECT pg_postmaster_start_time()"
	lock, started := c.leaderLock(t), primary.query(t, startTime)
	for range kills {
		leader := c.nodes.Leader(t)
		leader.Kill()
		c.awaitRenewals(t, lock, renewals)
		// A demotion restarts the server, so this also shows one that is already over.
		if now := primary.query(t, startTime); now != started {
			t.Fatalf("want the primary to keep running when a node of keyval dies; it was restarted at %s", now)
		}
		leader.Start(t)
		c.nodes.AwaitReady(t)
	}
	standby.awaitRole(t, "synchronous")
	primary.query(t, "INSERT INTO committed VALUES ('last')")

	primary.crash(t)
	crashed := time.Now()
	c.checkExpiry(t, lock)
	standby.awaitPrimary(t)
	t.Logf("new primary after %.1f s; ttl + loop_wait is %d s", time.Since(crashed).Seconds(), patroniTTL+patroniLoopWait)
	standby.query(t, "INSERT INTO committed VALUES ('new')")
	if got, want := standby.query(t, "SELECT string_agg(value, ' ' ORDER BY value) FROM committed"), "before last new"; got != want {
		t.Errorf("want the rows %q on the new primary, got %q", want, got)
	}
}

// leaderLock returns Patroni's leader lock, and fails the test if there is none.
func (c *cluster) leaderLock(t *testing.T) *mvccpb.KeyValue {
	t.Helper()
	var answer *clientv3.GetResponse
	await(t, "read the leader lock", func(ctx context.Context) (err error) {
		answer, err = c.Get(ctx, leaderLock)
		return err
	})
	if len(answer.Kvs) == 0 {
		t.Fatal("want the primary to hold the leader lock; there is none")
	}
	return answer.Kvs[0]
}

// awaitRenewals waits until Patroni has renewed the lease of its lock n times, and checks that the
// lock is still the same. A renewal shows as a rise of the lease's remaining time. An election raises
// it too, so n must be at least 2.
func (c *cluster) awaitRenewals(t *testing.T, lock *mvccpb.KeyValue, n int) {
	t.Helper()
	remaining := int64(patroniTTL)
	await(t, "Patroni renews its lease", func(ctx context.Context) error {
		lease, err := c.TimeToLive(ctx, clientv3.LeaseID(lock.Lease))
		if err != nil {
			return err
		}
		if lease.TTL < 0 {
			t.Fatal("want the primary's lease to outlive a node of keyval; it has expired")
		}
		if lease.TTL > remaining {
			n--
		}
		if remaining = lease.TTL; n > 0 {
			return fmt.Errorf("%d renewals are missing, and %d s remain", n, remaining)
		}
		return nil
	})
	if now := c.leaderLock(t); now.ModRevision != lock.ModRevision {
		t.Fatalf("want %s to keep the leader lock of revision %d; %s took it at %d", lock.Value, lock.ModRevision, now.Value, now.ModRevision)
	}
}

// checkExpiry checks that the lock of a crashed primary expires within ttl + loop_wait. The standby
// watches the lock, and takes it at once.
//
// A second lease measures that time. A busy machine or an election delays both leases alike, which a
// deadline on the test's clock would report as a failure.
func (c *cluster) checkExpiry(t *testing.T, lock *mvccpb.KeyValue) {
	t.Helper()
	const timer, bound = "timer", patroniTTL + patroniLoopWait
	await(t, "start a timer", func(ctx context.Context) error {
		lease, err := c.Grant(ctx, bound)
		if err == nil {
			_, err = c.Put(ctx, timer, "", clientv3.WithLease(lease.ID))
		}
		return err
	})
	await(t, "the lock of the crashed primary expires", func(ctx context.Context) error {
		answer, err := c.Txn(ctx).
			If(clientv3.Compare(clientv3.ModRevision(leaderLock), "=", lock.ModRevision)).
			Then(clientv3.OpGet(timer)).Commit()
		if err != nil || !answer.Succeeded {
			return err
		}
		if answer.Responses[0].GetResponseRange().Count == 0 {
			t.Fatalf("want the lock of the crashed primary to expire within ttl + loop_wait, %d s; %s still holds it", bound, lock.Value)
		}
		time.Sleep(200 * time.Millisecond) // the wait is long, so poll less often
		return errors.New("it is still held")
	})
}
