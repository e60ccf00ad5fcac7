//go:build long

package clients

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// workload is the work that clients repeat, whatever happens to the cluster. A failed call may have
// taken effect, and is retried.
type workload struct {
	*cluster
	t    *testing.T
	stop context.Context //nolint:containedctx // stops the workload, but not a call in flight

	mu      sync.Mutex
	written []string // keys whose writes were acknowledged
	newest  int64    // highest revision in any response

	locked, inOffice atomic.Int64 // current holders of the lock, and winners of the election
	counted          atomic.Int64 // additions to the counter that the lock protects
}

// A part is one kind of work, which a client repeats until the end. It reports each success.
type part func(w *workload, client *clientv3.Client, worker int, succeeded func())

// again retries a call until it succeeds, and reports whether it did before the workload stopped.
func (w *workload) again(call func(context.Context) error) bool {
	for w.stop.Err() == nil {
		ctx, cancel := context.WithTimeout(w.stop, 5*time.Second)
		err := call(ctx)
		cancel()
		if err == nil {
			return true
		}
	}
	return false
}

// session returns a new session that outlasts any pause, or nil once the workload has stopped.
func (w *workload) session(client *clientv3.Client) (s *concurrency.Session) {
	w.again(func(context.Context) (err error) {
		s, err = concurrency.NewSession(client, concurrency.WithTTL(600), concurrency.WithContext(w.stop))
		return err
	})
	return s
}

// seen returns the highest revision seen so far.
func (w *workload) seen() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.newest
}

// acknowledged records a write, whose revision must be higher than any seen before the call.
func (w *workload) acknowledged(key string, revision, seen int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if revision <= seen {
		w.t.Errorf("%s is written at revision %d, and %d was seen before", key, revision, seen)
	}
	w.newest = max(w.newest, revision)
	w.written = append(w.written, key)
}

func write(w *workload, client *clientv3.Client, worker int, succeeded func()) {
	for i := 0; ; i++ {
		key := fmt.Sprintf("%s%d/%d", written, worker, i)
		if !w.again(func(ctx context.Context) error {
			seen := w.seen()
			r, err := client.Put(ctx, key, "")
			if err == nil {
				w.acknowledged(key, r.Header.Revision, seen)
			}
			return err
		}) {
			return
		}
		succeeded()
	}
}

// command writes and reads a key with etcdctl.
func command(w *workload, _ *clientv3.Client, worker int, succeeded func()) {
	run := func(ctx context.Context, args ...string) (answer struct {
		Header struct{ Revision int64 }
		Count  int64
	}, err error,
	) {
		out, err := w.etcdctl(ctx, append(args, "--write-out=json")...).Output()
		if err == nil {
			err = json.Unmarshal(out, &answer)
		}
		return answer, err
	}
	for i := 0; ; i++ {
		key := fmt.Sprintf("%setcdctl/%d/%d", written, worker, i)
		if !w.again(func(ctx context.Context) error {
			seen := w.seen()
			r, err := run(ctx, "put", key, "x")
			if err == nil {
				w.acknowledged(key, r.Header.Revision, seen)
			}
			return err
		}) || !w.again(func(ctx context.Context) error {
			seen := w.seen()
			r, err := run(ctx, "get", key)
			if err == nil && (r.Count != 1 || r.Header.Revision < seen) {
				w.t.Errorf("etcdctl finds %d keys %s at revision %d after %d", r.Count, key, r.Header.Revision, seen)
			}
			return err
		}) {
			return
		}
		succeeded()
	}
}

// counter is read and then written by the lock's holder.
const counter = "counter"

func lock(w *workload, client *clientv3.Client, worker int, succeeded func()) {
	s := w.session(client)
	if s == nil {
		return
	}
	m := concurrency.NewMutex(s, "lock")
	for w.again(m.Lock) {
		if holders := w.locked.Add(1); holders != 1 {
			w.t.Errorf("client %d is one of %d that hold the lock", worker, holders)
		}
		var n int64
		if !w.again(func(ctx context.Context) (err error) {
			n, err = read(ctx, client, counter)
			return err
		}) || !w.again(func(ctx context.Context) error {
			_, err := client.Put(ctx, counter, strconv.FormatInt(n+1, 10))
			return err
		}) {
			return
		}
		w.counted.Add(1)
		w.locked.Add(-1)
		if !w.again(m.Unlock) {
			return
		}
		succeeded()
	}
}

// read returns a key's value as a number, or 0 if the key is missing.
func read(ctx context.Context, client *clientv3.Client, key string) (int64, error) {
	r, err := client.Get(ctx, key)
	if err != nil || len(r.Kvs) == 0 {
		return 0, err
	}
	return strconv.ParseInt(string(r.Kvs[0].Value), 10, 64)
}

func elect(w *workload, client *clientv3.Client, worker int, succeeded func()) {
	s := w.session(client)
	if s == nil {
		return
	}
	e, name := concurrency.NewElection(s, "office"), strconv.Itoa(worker)
	for w.again(func(ctx context.Context) error { return e.Campaign(ctx, name) }) {
		if holders := w.inOffice.Add(1); holders != 1 {
			w.t.Errorf("client %d is one of %d that are elected", worker, holders)
		}
		if !w.again(func(ctx context.Context) error {
			r, err := e.Leader(ctx)
			if err == nil && string(r.Kvs[0].Value) != name {
				w.t.Errorf("%s is elected, and %s is said to be", name, r.Kvs[0].Value)
			}
			return err
		}) {
			return
		}
		w.inOffice.Add(-1)
		if !w.again(e.Resign) {
			return
		}
		succeeded()
	}
}

// transfer moves money between two accounts, whose sum is always 100.
func transfer(w *workload, client *clientv3.Client, worker int, succeeded func()) {
	for w.again(func(ctx context.Context) error {
		var sum int
		_, err := concurrency.NewSTM(client, func(stm concurrency.STM) error {
			a, _ := strconv.Atoi(stm.Get("account/a")) // a missing account has 0
			b, _ := strconv.Atoi(stm.Get("account/b"))
			if sum = a + b; sum == 0 {
				a = 100
			}
			stm.Put("account/a", strconv.Itoa(a-worker-1))
			stm.Put("account/b", strconv.Itoa(b+worker+1))
			return nil
		}, concurrency.WithAbortContext(ctx))
		if err == nil && sum != 0 && sum != 100 {
			w.t.Errorf("the accounts have %d together", sum)
		}
		return err
	}) {
		succeeded()
	}
}
