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

// ErrHeld says that somebody else holds the lock.
var ErrHeld = errors.New("keyval: somebody else holds the lock")

// DefaultTTL is long enough for the cluster to elect a leader meanwhile.
const DefaultTTL = 15 * time.Second

// Options of a lock or an election. The zero value works.
type Options struct {
	// TTL is how long others wait for a holder that died, in whole seconds. A holder
	// that cannot reach the cluster for four fifths of it loses what it holds. With
	// less than 10 seconds, that may happen whenever the cluster elects a leader. 0
	// is [DefaultTTL].
	TTL time.Duration
	// Value is what others see of the holder: of a lock in its key, of an election in
	// [Observe].
	Value []byte
}

// Lock is held until it is released or lost. It is safe for concurrent use.
type Lock struct {
	client *client.Client
	lease  *client.Lease
	key    string
	token  uint64

	held  context.Context // ends with the lease, and when the key is not the holder's
	watch *watch
}

// watch is that of a holder over its key.
type watch struct {
	sync.WaitGroup
	end context.CancelCauseFunc // of what is held
}

// Acquire waits until it holds the lock of a name, or ctx ends. It returns sooner only
// if the cluster refuses it, or is out of reach when it asks.
func Acquire(ctx context.Context, c *client.Client, name string, o Options) (*Lock, error) {
	return acquire(ctx, c, lockPrefix(name), o, true)
}

// TryAcquire is [Acquire] that does not wait for others: the error is [ErrHeld] if
// somebody holds the lock.
func TryAcquire(ctx context.Context, c *client.Client, name string, o Options) (*Lock, error) {
	return acquire(ctx, c, lockPrefix(name), o, false)
}

// Prefixes of the keys of all locks, and of all elections.
const (
	locks     = "_locks/"
	elections = "_elections/"
)

func lockPrefix(name string) string { return locks + url.PathEscape(name) + "/" }

// Token is the fencing token: a revision of the store, and higher than the token of
// whoever held the lock before.
func (l *Lock) Token() uint64 { return l.token }

// Held is a comparison for transactions: it holds as long as the lock does, whatever
// its holder knows of that.
func (l *Lock) Held() api.Compare {
	return api.Compare{Key: l.key, Target: api.TargetCreateRevision, Op: api.Equal, Number: l.token}
}

// Context returns a context that ends with parent, and when the lock was released or
// may be lost. That is some time before anybody else can have it: see [Lock.Until].
func (l *Lock) Context(parent context.Context) context.Context {
	ctx, cancel := context.WithCancelCause(parent)
	forget := context.AfterFunc(l.held, func() { cancel(l.Err()) })
	context.AfterFunc(ctx, func() { forget() })
	return ctx
}

// Done is closed when the lock was released or may be lost.
func (l *Lock) Done() <-chan struct{} { return l.held.Done() }

// Err is nil as long as the lock is held. Then it is [client.ErrLeaseLost] with the
// reason, or [context.Canceled] if the lock was released.
func (l *Lock) Err() error { return context.Cause(l.held) }

// Until is when somebody else can have the lock at the earliest, as far as is known
// now. It moves for as long as the cluster can be reached. If somebody deletes the
// lock's key, it is the moment in which that was noticed.
func (l *Lock) Until() time.Time {
	var deletion *deletedError
	if errors.As(l.Err(), &deletion) {
		return deletion.noticed
	}
	return l.lease.Until()
}

// Release lets the next one have the lock. It tries for 5 seconds; after an error the
// next one has it when the lease runs out.
func (l *Lock) Release() error {
	within := 5 * time.Second
	if errors.Is(l.Err(), client.ErrLeaseLost) {
		within = time.Second
	}
	return l.leave(context.Background(), within)
}

// acquire takes a place in a queue and waits until it is the first.
func acquire(ctx context.Context, c *client.Client, prefix string, o Options, wait bool) (*Lock, error) {
	for {
		l, err := enter(ctx, c, prefix, o)
		if errors.Is(err, client.ErrReplaced) && ctx.Err() == nil {
			continue // the lease was of the cluster before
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
		_ = l.leave(context.WithoutCancel(ctx), time.Second) // or it runs out
		if !lost || ctx.Err() != nil {
			return nil, cmp.Or(context.Cause(ctx), err)
		}
	}
}

// enter takes the last place.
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

// leave gives up the place. Even a key that is yet to be written cannot stay, since its
// lease is gone. One that somebody wrote without the lease would hold up the others for
// ever, so it is deleted.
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

// errNoPlace says that somebody deleted or replaced the key.
var errNoPlace = errors.New("keyval: the key that waited for the lock is gone")

// await waits until no place is before this one, and returns a revision at which that
// was so.
func (l *Lock) await(ctx context.Context, prefix string, wait bool) (first uint64, err error) {
	for {
		before, revision, err := l.before(ctx, prefix)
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

// before returns the key of the place before this one, if there is one. It may look at
// an older state than the newest, since new places come after this one.
func (l *Lock) before(ctx context.Context, prefix string) (key string, revision uint64, err error) {
	key, revision, err = l.among(ctx, prefix, client.NewestBefore(l.token+1), client.PageSize(2))
	var refused *client.Error
	if errors.As(err, &refused) && refused.Code == "unsupported_parameter" { // by a node of an older release
		return l.among(ctx, prefix)
	}
	return key, revision, err
}

// among looks for the place before this one among the keys that a listing has.
func (l *Lock) among(ctx context.Context, prefix string, options ...client.ReadOption) (key string, revision uint64, err error) {
	newest, present := uint64(0), false
	for page, err := range l.client.List(ctx, client.Prefix(prefix), append(options, client.KeysOnly())...) {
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

// owns says whether a key is that of this place, and goes with its lease.
func (l *Lock) owns(kv api.KeyValue) bool {
	return kv.Key == l.key && kv.CreateRevision == l.token && kv.Lease == l.lease.ID()
}

func awaitDeletion(ctx context.Context, c *client.Client, key string, after uint64) error {
	for e, err := range c.Watch(ctx, client.Key(key), client.AfterRevision(after)) {
		switch {
		case errors.Is(err, client.ErrCompacted):
			return nil // what happened meanwhile shows in the next listing
		case err != nil:
			return err
		case e.Type == api.EventDelete:
			return nil
		}
	}
	return nil
}

// watchKey ends the lock as soon as its key is no longer the holder's. At the revision
// after it still was.
func (l *Lock) watchKey(after uint64) {
	for l.held.Err() == nil {
		for e, err := range l.client.Watch(l.held, client.Key(l.key), client.AfterRevision(after)) {
			if err != nil {
				break // the history is gone, or the cluster was restored
			}
			if e.Type == api.EventDelete {
				l.check()
			} else {
				l.check(e.KeyValue)
			}
		}
		after = l.look(after)
	}
}

// look looks at the key as it is now, and returns the revision of that, or after.
func (l *Lock) look(after uint64) uint64 {
	for page, err := range l.client.List(l.held, client.Key(l.key), client.KeysOnly(), client.Linearizable()) {
		if err == nil {
			l.check(page.Items...)
			return page.Revision
		}
	}
	select { // until it can be reached again, or the lease runs out
	case <-time.After(time.Second):
	case <-l.held.Done():
	}
	return after
}

// check ends the lock unless its key, which is none after a deletion, is the holder's.
func (l *Lock) check(key ...api.KeyValue) {
	switch {
	case len(key) == 0 || key[0].CreateRevision != l.token:
		l.watch.end(fmt.Errorf("%w: %w", client.ErrLeaseLost, &deletedError{l.key, time.Now()}))
	case !l.owns(key[0]): // nobody else has the lock before that key is deleted
		l.watch.end(fmt.Errorf("%w: somebody wrote its key %s without the lease", client.ErrLeaseLost, l.key))
	default:
		return
	}
	l.lease.Detach() // it keeps nothing any more
}

// deletedError says that others can have the lock, though its lease lasts.
type deletedError struct {
	key     string
	noticed time.Time
}

func (e *deletedError) Error() string { return "somebody deleted its key " + e.key }
