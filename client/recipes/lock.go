package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// ErrHeld means that another client holds the lock.
var ErrHeld = errors.New("keyval: another client holds the lock")

// DefaultTTL is long enough to outlast a leader election in the cluster.
const DefaultTTL = 15 * time.Second

// Options configures a lock or an election. The zero value is valid.
type Options struct {
	// TTL is how long others wait for a holder that crashed, in whole seconds. A holder that
	// cannot reach the cluster for four fifths of the TTL loses the lock. Below 5 seconds,
	// that may happen while the cluster replaces a frozen leader. Zero means [DefaultTTL].
	TTL time.Duration
	// Value is published by the holder: in the key of a lock, or through [Observe] for an
	// election.
	Value []byte
}

// Lock is a distributed lock, held until it is released or lost. It is safe for concurrent
// use.
type Lock struct {
	client *client.Client
	lease  *client.Lease
	key    string
	token  uint64

	held  context.Context // ends with the lease, or when the key is no longer the holder's
	watch *watch
}

// watch is a holder's watch on its own key.
type watch struct {
	sync.WaitGroup
	end context.CancelCauseFunc // cancels Lock.held
}

// Acquire blocks until it holds the named lock or ctx ends. It fails earlier only if the
// cluster refuses a request or is unreachable when Acquire sends one.
func Acquire(ctx context.Context, c *client.Client, name string, o Options) (*Lock, error) {
	return acquire(ctx, c, lockPrefix(name), o, true)
}

// TryAcquire is like [Acquire], but returns [ErrHeld] instead of waiting for another holder.
func TryAcquire(ctx context.Context, c *client.Client, name string, o Options) (*Lock, error) {
	return acquire(ctx, c, lockPrefix(name), o, false)
}

// Prefixes of the keys of all locks, and of all elections.
const (
	locks     = "_locks/"
	elections = "_elections/"
)

func lockPrefix(name string) string { return locks + url.PathEscape(name) + "/" }

// Token returns the fencing token: a store revision that is higher than the tokens of all
// earlier holders.
func (l *Lock) Token() uint64 { return l.token }

// Held returns a transaction comparison that is true only while the lock is held, regardless
// of what the holder believes.
func (l *Lock) Held() api.Compare {
	return api.Compare{Key: l.key, Target: api.TargetCreateRevision, Op: api.Equal, Number: l.token}
}

// Context returns a context that is canceled with parent, or when the lock is released or may
// be lost. That happens some time before another client can acquire it: see [Lock.Until].
func (l *Lock) Context(parent context.Context) context.Context {
	ctx, cancel := context.WithCancelCause(parent)
	forget := context.AfterFunc(l.held, func() { cancel(l.Err()) })
	context.AfterFunc(ctx, func() { forget() })
	return ctx
}

// Done returns a channel that is closed when the lock is released or may be lost.
func (l *Lock) Done() <-chan struct{} { return l.held.Done() }

// Err returns nil while the lock is held. After that it returns [client.ErrLeaseLost] with the
// reason, or [context.Canceled] if the lock was released.
func (l *Lock) Err() error { return context.Cause(l.held) }

// Until returns the earliest time at which another client can acquire the lock, as far as the
// holder knows. It advances while the cluster is reachable. If the lock's key is deleted, it
// is the time at which the holder noticed.
func (l *Lock) Until() time.Time {
	if deletion, ok := errors.AsType[*deletedError](l.Err()); ok {
		return deletion.noticed
	}
	return l.lease.Until()
}

// Release passes the lock to the next waiter. It tries for 5 seconds; if it fails, the lock
// passes on when the lease expires.
func (l *Lock) Release() error {
	within := 5 * time.Second
	if errors.Is(l.Err(), client.ErrLeaseLost) {
		within = time.Second
	}
	return l.leave(context.Background(), within)
}

// acquire joins a queue and waits until it is first.
func acquire(ctx context.Context, c *client.Client, prefix string, o Options, wait bool) (*Lock, error) {
	for {
		l, err := enter(ctx, c, prefix, o)
		if errors.Is(err, client.ErrReplaced) && ctx.Err() == nil {
			continue // the lease belonged to the old cluster
		}
		if err != nil {
			return nil, err
		}
		first, err := l.await(l.Context(ctx), prefix, wait)
		if err == nil {
			l.watch.Go(func() { l.watchKey(first) })
			return l, nil
		}
		lost := errors.Is(l.Err(), client.ErrLeaseLost) || errors.Is(err, errNoPlace)
		_ = l.leave(context.WithoutCancel(ctx), time.Second) // if this fails, the lease expires
		if !lost || ctx.Err() != nil {
			return nil, cmp.Or(context.Cause(ctx), err)
		}
	}
}

// enter joins the end of the queue.
func enter(ctx context.Context, c *client.Client, prefix string, o Options) (*Lock, error) {
	lease, err := c.GrantLease(ctx, cmp.Or(o.TTL, DefaultTTL))
	if err != nil {
		return nil, err
	}
	l := &Lock{client: c, lease: lease, key: prefix + lease.ID(), watch: new(watch)}
	l.held, l.watch.end = context.WithCancelCause(lease.Context(context.Background()))
	written, err := c.Put(ctx, l.key, o.Value, client.WithLease(lease.ID()))
	if err != nil {
		_ = l.leave(context.WithoutCancel(ctx), time.Second)
		return nil, err
	}
	l.token = written.Revision
	return l, nil
}

// leave leaves the queue. Revoking the lease also defeats a write of the key that is still in
// flight. A key that was overwritten without the lease would block the others forever, so
// leave deletes it.
func (l *Lock) leave(ctx context.Context, within time.Duration) error {
	l.watch.end(context.Canceled)
	l.watch.Wait()
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	ended, err := l.lease.Revoke(ctx)
	if err != nil || ended.Deleted > 0 || l.token == 0 || errors.Is(l.lease.Err(), client.ErrReplaced) {
		return err
	}
	_, err = l.client.Txn().If(l.Held()).Then(client.OpDelete(l.key)).Commit(ctx)
	return err
}

// errNoPlace means that the waiter's key was deleted or replaced.
var errNoPlace = errors.New("keyval: the key that waited for the lock is gone")

// await waits until l is first in the queue, and returns a revision at which it was.
func (l *Lock) await(ctx context.Context, prefix string, wait bool) (first uint64, err error) {
	for {
		before, revision, err := l.predecessor(ctx, prefix)
		switch {
		case err != nil:
			return 0, err
		case before == "":
			return revision, nil
		case !wait:
			return 0, ErrHeld
		}
		if err := awaitDeletion(ctx, l.client, before, revision); err != nil {
			return 0, err
		}
	}
}

// predecessor returns the key before l in the queue, if any.
func (l *Lock) predecessor(ctx context.Context, prefix string) (key string, revision uint64, err error) {
	newest, present := uint64(0), false
	for page, err := range l.client.List(ctx, client.Prefix(prefix), client.NewestBefore(l.token+1), client.PageSize(2), client.KeysOnly()) {
		if err != nil {
			return "", 0, err
		}
		revision = page.Revision
		for _, kv := range page.Items {
			present = present || l.owns(kv)
			if kv.CreateRevision < l.token && kv.CreateRevision > newest {
				key, newest = kv.Key, kv.CreateRevision
			}
		}
	}
	if !present {
		return "", 0, errNoPlace
	}
	return key, revision, nil
}

// owns reports whether kv is l's key and is attached to its lease.
func (l *Lock) owns(kv api.KeyValue) bool {
	return kv.Key == l.key && kv.CreateRevision == l.token && kv.Lease == l.lease.ID()
}

func awaitDeletion(ctx context.Context, c *client.Client, key string, after uint64) error {
	for e, err := range c.Watch(ctx, client.Key(key), client.AfterRevision(after)) {
		switch {
		case errors.Is(err, client.ErrCompacted):
			return nil // the next listing shows what happened in between
		case err != nil:
			return err
		case e.Type == api.EventDelete:
			return nil
		}
	}
	return nil
}

// watchKey ends the lock as soon as its key is no longer the holder's. The key was still the
// holder's at revision after.
func (l *Lock) watchKey(after uint64) {
	for l.held.Err() == nil {
		var ended error
		for e, err := range l.client.Watch(l.held, client.Key(l.key), client.AfterRevision(after)) {
			if ended = err; err != nil {
				break // the history is gone, or the cluster was restored
			}
			if e.Type == api.EventDelete {
				l.check()
			} else {
				l.check(e.KeyValue)
			}
		}
		after = l.recheck(after, ended)
	}
}

// recheck checks the key's current state and returns its revision, or after if the read fails.
// Ended is the error of the key's watch.
func (l *Lock) recheck(after uint64, ended error) uint64 {
	for page, err := range l.client.List(l.held, client.Key(l.key), client.KeysOnly(), client.Linearizable()) {
		if err == nil {
			if len(page.Items) == 0 && errors.Is(ended, client.ErrReplaced) { // as the lease's next renewal would say
				l.watch.end(fmt.Errorf("%w: %w: %w", client.ErrLeaseLost, &deletedError{l.key, time.Now()}, ended))
			}
			l.check(page.Items...)
			return page.Revision
		}
	}
	sleep(l.held, time.Second) // wait for the cluster to come back or the lease to expire
	return after
}

// check ends the lock unless the key is the holder's. It is called without a key after a
// deletion.
func (l *Lock) check(key ...api.KeyValue) {
	switch {
	case len(key) == 0 || key[0].CreateRevision != l.token:
		l.watch.end(fmt.Errorf("%w: %w", client.ErrLeaseLost, &deletedError{l.key, time.Now()}))
	case !l.owns(key[0]): // no other client gets the lock until that key is deleted
		l.watch.end(fmt.Errorf("%w: its key %s was overwritten without the lease", client.ErrLeaseLost, l.key))
	default:
		return
	}
	l.lease.Detach() // the lease no longer protects anything
}

// deletedError means that others can acquire the lock although its lease is still alive.
type deletedError struct {
	key     string
	noticed time.Time
}

func (e *deletedError) Error() string { return "its key " + e.key + " was deleted" }
