package main

import (
	"context"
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
	client *clientv3.Client
	prefix string

	written, watched atomic.Int64 // the highest revisions so far
	watchErr         atomic.Pointer[error]
}

// An object is a key and the revision of its last write, which is 0 until it is created.
type object struct {
	key      string
	revision atomic.Int64
}

// commit applies op if o is unchanged, and otherwise returns an error.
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
	if !resp.Succeeded {
		return fmt.Errorf("%s has changed since revision %d", o.key, revision)
	}
	o.revision.Store(resp.Header.Revision)
	for old := r.written.Load(); old < resp.Header.Revision && !r.written.CompareAndSwap(old, resp.Header.Revision); {
		old = r.written.Load()
	}
	return nil
}

// watch opens a watch like that of the API server's watch cache, and returns once the store has
// confirmed it. It consumes the events in a goroutine of wg until ctx is done.
func (r *resource) watch(ctx context.Context, wg *sync.WaitGroup) error {
	responses := r.client.Watch(clientv3.WithRequireLeader(ctx), r.prefix,
		clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithProgressNotify(), clientv3.WithCreatedNotify())
	if first := <-responses; !first.Created || first.Err() != nil {
		return errors.Join(fmt.Errorf("cannot watch %s", r.prefix), first.Err())
	}
	wg.Go(func() {
		var cause error
		for resp := range responses {
			cause = resp.Err()
			for _, e := range resp.Events {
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
