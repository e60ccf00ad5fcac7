package recipes

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/url"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// Leadership is held by the winner of an election until it resigns or may have lost it. It is
// a [Lock] with a value that observers see.
type Leadership struct{ *Lock }

// Campaign blocks until the caller leads the named election, as [Acquire] does for a lock.
// Observers see o.Value.
func Campaign(ctx context.Context, c *client.Client, name string, o Options) (*Leadership, error) {
	l, err := acquire(ctx, c, electionPrefix(name), o, true)
	if err != nil {
		return nil, err
	}
	return &Leadership{l}, nil
}

// Lead keeps campaigning in the named election while the caller stays in the loop, until ctx ends. It yields
// each time that the caller is elected. The caller leads for that iteration, and must end it when
// [Lock.Context] ends. Lead then resigns, and campaigns again a second later.
//
// An error, such as during an outage of the cluster, does not end the sequence.
func Lead(ctx context.Context, c *client.Client, name string, o Options) iter.Seq2[*Leadership, error] {
	return func(yield func(*Leadership, error) bool) {
		term := func() (again bool) {
			l, err := Campaign(ctx, c, name, o)
			if err == nil {
				defer l.Resign() //nolint:errcheck // its lease expires anyway
			}
			return ctx.Err() == nil && yield(l, err)
		}
		for ctx.Err() == nil && term() {
			sleep(ctx, time.Second)
		}
	}
}

func electionPrefix(name string) string { return elections + url.PathEscape(name) + "/" }

// Proclaim changes the value that observers see. It returns [client.ErrLeaseLost] if another
// candidate may be the leader by now.
func (l *Leadership) Proclaim(ctx context.Context, value []byte) error {
	put := client.OpPut(l.key, value)
	put.Lease = l.lease.ID()
	done, err := l.client.Txn().If(l.Held()).Then(put).Commit(ctx)
	if err == nil && !done.Succeeded || errors.Is(err, client.ErrLeaseNotFound) {
		return fmt.Errorf("%w: another candidate may be the leader by now", client.ErrLeaseLost)
	}
	return err
}

// Resign hands leadership to the next candidate, like [Lock.Release].
func (l *Leadership) Resign() error { return l.Release() }

// Leader describes the leader of an election.
type Leader struct {
	// Value is the leader's latest value.
	Value []byte
	// Token is the leader's fencing token, or 0 if there is no leader.
	Token uint64

	modRevision uint64
}

// Observe yields the current leader of an election, and again whenever the leader or its value
// changes, until ctx ends. Once started, it keeps reconnecting while no node is reachable. An
// error ends the sequence; [FollowLeader] goes on.
func Observe(ctx context.Context, c *client.Client, name string) iter.Seq2[Leader, error] {
	return func(yield func(Leader, error) bool) {
		o := observer{client: c, keys: client.Prefix(electionPrefix(name)), yield: yield}
		for {
			err := o.observe(ctx)
			if o.stopped {
				return
			}
			if !errors.Is(err, client.ErrCompacted) {
				yield(Leader{}, err)
				return
			}
			if errors.Is(err, client.ErrReplaced) {
				o.last = nil // a different leader may have the same revisions
			}
		}
	}
}

// FollowLeader is like [Observe], but an error does not end the sequence: unless the caller leaves the
// loop, FollowLeader tries again a second later, and yields the leader anew.
func FollowLeader(ctx context.Context, c *client.Client, name string) iter.Seq2[Leader, error] {
	return func(yield func(Leader, error) bool) {
		for ctx.Err() == nil {
			for leader, err := range Observe(ctx, c, name) {
				if ctx.Err() != nil || !yield(leader, err) {
					return
				}
			}
			sleep(ctx, time.Second)
		}
	}
}

// observer is one iteration over leaders.
type observer struct {
	client  *client.Client
	keys    client.Range
	yield   func(Leader, error) bool
	places  map[string]api.KeyValue
	last    *Leader // most recently yielded
	stopped bool    // the caller left the loop
}

// observe follows the election from its current state until it fails or the caller stops.
func (o *observer) observe(ctx context.Context) error {
	o.places = map[string]api.KeyValue{}
	return readChanges(ctx, o.client, o.keys, func(next changes) bool {
		for key, kv := range next.keys {
			if kv == nil {
				delete(o.places, key)
			} else {
				o.places[key] = *kv
			}
		}
		o.report()
		return !o.stopped
	})
}

// report yields the leader if it has changed.
func (o *observer) report() {
	var first Leader
	for _, kv := range o.places {
		if first.Token == 0 || kv.CreateRevision < first.Token {
			first = Leader{kv.Value, kv.CreateRevision, kv.ModRevision}
		}
	}
	if o.last == nil || o.last.Token != first.Token || o.last.modRevision != first.modRevision {
		o.last = &first
		o.stopped = !o.yield(first, nil)
	}
}
