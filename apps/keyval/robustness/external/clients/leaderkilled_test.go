//go:build long

package clients

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// TestLeaderKilled runs etcdctl and clients of etcd's concurrency package while leaders are
// killed one after another. No two clients hold a lock or win an election at once, no
// acknowledged write is lost, and watches deliver every change once. KEYVAL_TEST_MATRIX=full
// tests every log store instead of one.
func TestLeaderKilled(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	stores, err := fleet.DurableLogStores(t.Context(), filepath.Join(programs, "keyval"))
	if err != nil {
		t.Fatal(err)
	}
	if os.Getenv("KEYVAL_TEST_MATRIX") != "full" {
		stores = stores[len(stores)-1:]
	}
	for _, store := range stores {
		t.Run(store, func(t *testing.T) { goOnWhileLeadersAreKilled(t, startOn(t, store, 3)) })
	}
}

func goOnWhileLeadersAreKilled(t *testing.T, c *cluster) {
	stop, cancel := context.WithCancel(t.Context())
	defer cancel()
	w := &workload{cluster: c, t: t, stop: stop}
	var watching, working sync.WaitGroup
	told := make(map[string]map[string]int64, len(watchers))
	for name, watch := range watchers {
		counts := map[string]int64{}
		told[name] = counts
		watching.Go(func() { maps.Copy(counts, watch(w)) })
	}
	successes := map[string]*atomic.Int64{}
	for name, do := range map[string]part{"write": write, "lock": lock, "elect": elect, "transfer": transfer, "use etcdctl": command} {
		done := new(atomic.Int64)
		successes[name] = done
		for worker := range 2 {
			client := c.newClient(t)
			working.Go(func() { do(w, client, worker, func() { done.Add(1) }) })
		}
	}
	goOn := func() {
		t.Helper()
		for name, done := range successes {
			const more = 5
			before := done.Load()
			await(t, "clients go on to "+name, func(context.Context) error {
				if n := done.Load() - before; n < more {
					return fmt.Errorf("they did it %d times", n)
				}
				return nil
			})
		}
	}
	for range 2 {
		goOn()
		leader := c.nodes.Leader(t)
		leader.Kill()
		goOn()
		leader.Start(t)
		c.nodes.AwaitReady(t)
	}
	goOn()
	cancel()
	working.Wait()
	w.put(t, last, "")
	watching.Wait()
	w.check(told)
}

// check verifies that all acknowledged writes are present, and that watchers received each change once.
func (w *workload) check(told map[string]map[string]int64) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), patience)
	defer cancel()
	all, err := w.Get(ctx, written, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		w.t.Fatal(err)
	}
	there := map[string]int64{}
	for _, kv := range all.Kvs {
		there[string(kv.Key)] = kv.Version // nothing was deleted, so this counts the writes
	}
	for _, key := range w.written {
		if there[key] == 0 {
			w.t.Errorf("%s is lost", key)
		}
	}
	for who, counts := range told {
		for key, times := range there {
			if counts[key] != times {
				w.t.Errorf("%s was written %d times, and the watch by %s tells of %d", key, times, who, counts[key])
			}
		}
	}
	n, err := read(ctx, w.Client, counter)
	if least := w.counted.Load(); err != nil || n < least || n > least+1 { // the last response may have been lost
		w.t.Errorf("the counter is at %d after %d additions: %v", n, least, err)
	}
}
