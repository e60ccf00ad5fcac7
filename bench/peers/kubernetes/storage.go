package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/forkbikash/keyval/core/tick"
)

// requestTimeout is far beyond any acceptable latency.
const requestTimeout = 10 * time.Second

// A resource is a kind of object, such as pods. It sends the requests that the API server's
// storage layer sends, and has its own client, as it does there.
type resource struct {
	client  *clientv3.Client
	prefix  string
	epoch   time.Time
	padding string // random, and as long as an object without its timestamp

	written, watched atomic.Int64 // the highest revisions so far
	watchErr         atomic.Pointer[error]
	watchDelays      atomic.Pointer[latencies] // from sending a write to its event
}

// An object is a key and the revision of its last write, which is 0 until it is created.
type object struct {
	key      string
	revision atomic.Int64
}

// A value begins with the time of its write, since the resource's epoch.
const timestampSize = 8

// newResource connects to c. The resource's objects have size bytes.
func newResource(c *cluster, name string, size int) (*resource, error) {
	client, err := c.connect()
	if err != nil {
		return nil, err
	}
	padding := make([]byte, size-timestampSize)
	_, _ = rand.Read(padding) // it never fails
	r := &resource{client: client, prefix: "/registry/" + name + "/", epoch: time.Now(), padding: string(padding)}
	r.watchDelays.Store(new(latencies))
	return r, nil
}

func (r *resource) value() string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(time.Since(r.epoch)))) + r.padding
}

// preload creates n objects in large transactions.
func (r *resource) preload(ctx context.Context, n int) ([]object, error) {
	const batch, writers = 64, 4
	objects, errs := make([]object, n), make([]error, writers)
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for from := w * batch; from < n && errs[w] == nil; from += writers * batch {
				errs[w] = r.createBatch(ctx, objects[from:min(from+batch, n)], from)
			}
		})
	}
	wg.Wait()
	return objects, errors.Join(errs...)
}

func (r *resource) createBatch(ctx context.Context, objects []object, first int) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	puts := make([]clientv3.Op, len(objects))
	for i := range objects {
		objects[i].key = fmt.Sprint(r.prefix, "object-", first+i)
		puts[i] = clientv3.OpPut(objects[i].key, r.value())
	}
	resp, err := r.client.Txn(ctx).Then(puts...).Commit()
	if err != nil {
		return fmt.Errorf("creating objects in %s: %w", r.prefix, err)
	}
	for i := range objects {
		objects[i].revision.Store(resp.Header.Revision)
	}
	return nil
}

// put creates or updates o.
func (r *resource) put(ctx context.Context, o *object, options ...clientv3.OpOption) error {
	return r.commit(ctx, o, clientv3.OpPut(o.key, r.value(), options...))
}

func (r *resource) delete(ctx context.Context, o *object) error {
	return r.commit(ctx, o, clientv3.OpDelete(o.key))
}

// get reads o, linearizably.
func (r *resource) get(ctx context.Context, o *object) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := r.client.Get(ctx, o.key)
	return err
}

// commit applies op if o is unchanged, and otherwise reads o and returns an error.
func (r *resource) commit(ctx context.Context, o *object, op clientv3.Op) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	revision := o.revision.Load()
	txn := r.client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(o.key), "=", revision)).Then(op)
	if revision != 0 {
		txn = txn.Else(clientv3.OpGet(o.key))
	}
	resp, err := txn.Commit()
	if err != nil {
		return err
	}
	if !resp.Succeeded { // an earlier write took effect after it had timed out
		for _, read := range resp.Responses {
			for _, kv := range read.GetResponseRange().GetKvs() {
				o.revision.Store(kv.ModRevision)
			}
		}
		return fmt.Errorf("%s has changed since revision %d", o.key, revision)
	}
	o.revision.Store(resp.Header.Revision)
	for old := r.written.Load(); old < resp.Header.Revision && !r.written.CompareAndSwap(old, resp.Header.Revision); {
		old = r.written.Load()
	}
	return nil
}

// openWatch opens a watch like that of the API server's watch cache, and returns once the
// store has confirmed it.
func openWatch(ctx context.Context, client *clientv3.Client, prefix string) (clientv3.WatchChan, error) {
	responses := client.Watch(clientv3.WithRequireLeader(ctx), prefix,
		clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithProgressNotify(), clientv3.WithCreatedNotify())
	if first := <-responses; !first.Created || first.Err() != nil {
		return nil, errors.Join(fmt.Errorf("cannot watch %s", prefix), first.Err())
	}
	return responses, nil
}

// watch consumes the resource's events in a goroutine of wg until ctx is done.
func (r *resource) watch(ctx context.Context, wg *sync.WaitGroup) error {
	responses, err := openWatch(ctx, r.client, r.prefix)
	if err != nil {
		return err
	}
	wg.Go(func() {
		var cause error
		for resp := range responses {
			cause = resp.Err()
			for _, e := range resp.Events {
				if len(e.Kv.Value) >= timestampSize {
					r.watchDelays.Load().add(time.Since(r.epoch) - time.Duration(binary.BigEndian.Uint64(e.Kv.Value)))
				}
				r.watched.Store(e.Kv.ModRevision)
			}
		}
		err := errors.Join(fmt.Errorf("the watch of %s has ended", r.prefix), cause)
		r.watchErr.Store(&err)
	})
	return nil
}

// awaitWatch waits until the watch has delivered the last acknowledged write.
func (r *resource) awaitWatch(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for r.watched.Load() < r.written.Load() {
		if err := r.watchErr.Load(); err != nil {
			return *err
		}
		if !tick.Sleep(ctx, time.Millisecond) {
			return fmt.Errorf("the watch of %s is at revision %d of %d: %w", r.prefix, r.watched.Load(), r.written.Load(), ctx.Err())
		}
	}
	return nil
}
