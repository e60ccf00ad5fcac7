//go:build long

package kubernetes

import (
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/apiserver/pkg/apis/example"
	"k8s.io/apiserver/pkg/features"
	"k8s.io/apiserver/pkg/util/feature"
	featuregatetesting "k8s.io/component-base/featuregate/testing"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

const patience = harness.Patience

// TestLeaderKilled runs two API servers on three nodes while leaders are killed one after another.
// KEYVAL_TEST_MATRIX=full tests each log store. Otherwise it tests one, briefly.
//
// Lists use RangeStream and run during the writes. The test is not parallel, because it reads the
// process's metrics.
func TestLeaderKilled(t *testing.T) {
	harness.SkipInCI(t)
	stores, err := fleet.DurableLogStores(t.Context(), program)
	if err != nil {
		t.Fatal(err)
	}
	featuregatetesting.SetFeatureGateDuringTest(t, feature.DefaultFeatureGate, features.EtcdRangeStream, true)
	kills := 3
	if os.Getenv("KEYVAL_TEST_MATRIX") != "full" {
		stores, kills = stores[:1], 1
	}
	for _, store := range stores {
		t.Run(store, func(t *testing.T) { storeWhileLeadersAreKilled(t, store, kills) })
	}
}

func storeWhileLeadersAreKilled(t *testing.T, store string, kills int) {
	c, err := fleet.StartCluster(t.Context(), fleet.Options{Program: program, Nodes: 3, Dir: harness.Dir(t), Flags: []string{"-log-store=" + store}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	defer checkStreamed(t, storeRequests(t))
	servers := []*apiServer{startAPIServer(t, c.Endpoints()), startAPIServer(t, c.Endpoints())}
	direct := servers[0].direct

	stop, cancel := context.WithCancel(t.Context())
	defer cancel()
	w := &workload{t: t, stop: stop, created: map[string]bool{}, counted: map[string]int64{}}
	for _, counter := range counters {
		w.create(direct, counter, 0)
	}
	first, revision := w.listAll(direct, 0)
	var watching sync.WaitGroup
	watched := make([][]*stretch, 2*len(servers))
	for i, s := range servers {
		watching.Go(func() { watched[2*i] = w.follow(s.direct, revision, false) })
		watching.Go(func() { watched[2*i+1] = w.follow(s.cached, revision, true) })
	}

	goOn, finish := w.start(servers)
	for range kills {
		goOn()
		leader, err := c.Leader(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		c.Kill(leader)
		goOn()
		if err := c.Restart(t.Context(), leader); err != nil {
			t.Fatal(err)
		}
	}
	goOn()
	cancel()
	finish()

	w.create(direct, last, 0)
	watching.Wait()
	there, _ := w.listAll(direct, 100)
	w.judge(first, there, watched)
	w.judgeCounters(there)
	w.judgeLists(watched[0][0].changes)
	t.Logf("%d changes were acknowledged", len(w.acknowledged))
}

// start starts the clients of both API servers. The first function that it returns waits until every
// kind of work has made progress, and the second until all have finished.
func (w *workload) start(servers []*apiServer) (goOn, finish func()) {
	var working sync.WaitGroup
	successes := map[string]*atomic.Int64{}
	for name, do := range map[string]part{"create": create, "remove": remove, "count": count, "list": list, "watch a list": watchList} {
		done := new(atomic.Int64)
		successes[name] = done
		for i, s := range servers {
			working.Go(func() { do(w, s.direct, 2*i, func() { done.Add(1) }) })
			working.Go(func() { do(w, s.cached, 2*i+1, func() { done.Add(1) }) })
		}
	}
	return func() {
		w.t.Helper()
		for name, done := range successes {
			const more = 20
			before := done.Load()
			for began := time.Now(); done.Load() < before+more; time.Sleep(pause) {
				if time.Since(began) > patience {
					w.t.Fatalf("clients do not go on to %s", name)
				}
			}
		}
	}, working.Wait
}

// judgeCounters checks that each increment was applied exactly once.
func (w *workload) judgeCounters(there map[string]*example.Pod) {
	w.t.Helper()
	for _, counter := range counters {
		pod := there[path(counter)]
		if pod == nil {
			w.t.Errorf("%s is lost", path(counter))
		} else if got, want := sumOf(pod), w.counted[path(counter)]; got != want {
			w.t.Errorf("%s is at %d after %d additions", path(counter), got, want)
		}
	}
}

func (c change) String() string { return fmt.Sprintf("%s of %s at %d", c.kind, c.path, c.revision) }
