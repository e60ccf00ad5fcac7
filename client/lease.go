package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// Lease keeps alive the keys that are written with [WithLease]. The client renews it until it
// is closed or lost. It is safe for concurrent use.
//
// Work that relies on the lease must stop when its context ends. That happens before the
// cluster can expire the lease, by a fifth of the TTL or 5 seconds, whichever is less. The
// time is measured from when the last successful renewal was sent, on a clock that stops while
// the machine is suspended. To be safe even then, also use a fencing token: see package
// recipes.
type Lease struct {
	client *Client
	state  *clusterState // the cluster that granted it
	id     string
	ttl    time.Duration

	held  context.Context
	end   context.CancelCauseFunc
	alarm *time.Timer // ends the lease unless it is renewed

	keeping sync.WaitGroup
	mu      sync.Mutex
	since   time.Time // when the last successful renewal was sent
	failed  error     // the latest failure since then
}

// GrantLease grants a lease and keeps it alive. The lease lasts for ttl, rounded up to whole
// seconds, after each renewal. A lease shorter than 10 seconds may be lost whenever the
// cluster elects a leader. The context applies only to the grant.
func (c *Client) GrantLease(ctx context.Context, ttl time.Duration) (*Lease, error) {
	if ttl <= 0 {
		return nil, fmt.Errorf("keyval: a lease cannot last %v: give at least a second", ttl)
	}
	if err := checkDuration("the TTL of a lease", ttl); err != nil {
		return nil, err
	}
	body, err := json.Marshal(api.LeaseRequest{TTL: uint64((ttl + time.Second - 1) / time.Second)})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	for {
		var granted api.Lease
		sent := time.Now()
		r := &call{method: http.MethodPost, path: "/leases", body: body, routine: true}
		if err := c.change(ctx, r, &granted); err != nil {
			return nil, err
		}
		if l := c.keep(granted, sent, r.state); l != nil {
			return l, nil
		}
		l, err := c.KeepLease(ctx, granted.ID)
		if !errors.Is(err, ErrLeaseNotFound) { // otherwise it expired in transit
			return l, err
		}
	}
}

// KeepLease renews an existing lease and keeps it alive. The context applies only to the first
// renewal. It returns [ErrLeaseNotFound] if the lease has ended.
func (c *Client) KeepLease(ctx context.Context, id string) (*Lease, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	for {
		sent := time.Now()
		r := renewal(id, c.state.Load())
		a, err := c.do(ctx, r)
		if err != nil {
			return nil, err
		}
		var renewed api.Lease
		if err := unmarshal(a.body, &renewed); err != nil {
			return nil, err
		}
		if l := c.keep(renewed, sent, r.state); l != nil {
			return l, nil
		}
	}
}

// RevokeLease ends a lease and deletes its keys. It returns [ErrLeaseNotFound] if the lease
// has already ended.
func (c *Client) RevokeLease(ctx context.Context, id string) (Written, error) {
	return c.revoke(ctx, id, c.state.Load())
}

func (c *Client) revoke(ctx context.Context, id string, state *clusterState) (Written, error) {
	return c.write(ctx, &call{method: http.MethodDelete, path: leasePath(id), routine: true, state: state, bound: true})
}

// Lease returns a lease's remaining time and attached keys.
func (c *Client) Lease(ctx context.Context, id string) (l api.Lease, err error) {
	err = c.doJSON(ctx, &call{method: http.MethodGet, path: leasePath(id) + leaderQuery, bound: true}, &l)
	return l, err
}

// Leases lists all leases in the order they were granted, without their keys.
func (c *Client) Leases(ctx context.Context) ([]api.Lease, error) {
	var all api.Leases
	err := c.getJSON(ctx, "/leases"+leaderQuery, &all)
	return all.Leases, err
}

// leaderQuery directs a read to the leader, the only node that knows the remaining time of
// leases.
const leaderQuery = "?" + paramConsistency + "=leader"

func leasePath(id string) string { return "/leases/" + url.PathEscape(id) }

// renewal returns a keep-alive request, which is idempotent.
func renewal(id string, state *clusterState) *call {
	return &call{method: http.MethodPost, path: leasePath(id) + "/keepalive", idempotent: true, renews: true, state: state, bound: true}
}

// keep starts renewing a lease. It returns nil if the last renewal was sent too long ago to be
// relied on.
func (c *Client) keep(granted api.Lease, sent time.Time, state *clusterState) *Lease {
	l := &Lease{client: c, state: state, id: granted.ID, ttl: time.Duration(granted.TTL) * time.Second, since: sent}
	l.held, l.end = context.WithCancelCause(state.valid)
	left := time.Until(l.lostAt())
	if left <= 0 {
		l.end(context.Canceled)
		return nil
	}
	l.alarm = time.AfterFunc(left, l.lose)
	l.keeping.Go(l.renew)
	return l
}

// ID returns the lease's ID, for [WithLease].
func (l *Lease) ID() string { return l.id }

// TTL returns how long the lease lasts after each renewal.
func (l *Lease) TTL() time.Duration { return l.ttl }

// Until returns the earliest time at which the cluster may expire the lease, as far as the
// client knows. It advances with each renewal, and is in the past once the cluster has
// reported that the lease ended.
func (l *Lease) Until() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.Err(); errors.Is(err, ErrLeaseNotFound) || errors.Is(err, ErrReplaced) {
		return l.since
	}
	return l.since.Add(l.ttl)
}

// lostAt returns the time at which the lease counts as lost.
func (l *Lease) lostAt() time.Time { return l.Until().Add(-min(l.ttl/5, 5*time.Second)) }

// Done returns a channel that is closed when the lease is closed or may be lost.
func (l *Lease) Done() <-chan struct{} { return l.held.Done() }

// Err returns nil while the lease is held. After that it returns [ErrLeaseLost] with the
// reason, or [context.Canceled] if the lease was closed.
func (l *Lease) Err() error { return context.Cause(l.held) }

// Context returns a context that is canceled with parent, or when the lease is closed or may
// be lost. [context.Cause] reports which.
func (l *Lease) Context(parent context.Context) context.Context {
	ctx, cancel := context.WithCancelCause(parent)
	forget := context.AfterFunc(l.held, func() { cancel(l.Err()) })
	context.AfterFunc(ctx, func() { forget() })
	return ctx
}

// Close revokes the lease and deletes its keys. It tries for 5 seconds, or for 1 second if the
// lease may be lost. Renewals stop even if Close fails, so the keys are then deleted when the
// lease expires.
func (l *Lease) Close() error {
	within := 5 * time.Second
	if errors.Is(l.Err(), ErrLeaseLost) {
		within = time.Second
	}
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	_, err := l.Revoke(ctx)
	return err
}

// Revoke is like [Lease.Close], but tries until ctx ends and reports what was deleted.
func (l *Lease) Revoke(ctx context.Context) (Written, error) {
	l.Detach()
	ended, err := l.client.revoke(ctx, l.id, l.state)
	if errors.Is(err, ErrLeaseNotFound) || errors.Is(err, ErrReplaced) {
		err = nil
	}
	return ended, err
}

// Detach stops renewing the lease without revoking it. The lease expires unless another client
// keeps it alive.
func (l *Lease) Detach() {
	l.end(context.Canceled)
	l.keeping.Wait()
	l.alarm.Stop()
}

// maxRenewalInterval limits how much a renewal is rounded down. Those of one interval are sent together, which
// costs the node less.
const maxRenewalInterval = 100 * time.Millisecond

// renew renews the lease until it ends. Jitter spreads out the renewals of leases that were
// granted together.
func (l *Lease) renew() {
	var refused refusals                  // since the last renewal
	took := l.ttl - time.Until(l.Until()) // by the grant, and then by the last renewal
	for failures := 0; ; {
		if failures == 0 {
			due := l.Until().Sub(l.client.created) - l.ttl*2/3 - rand.N(l.ttl/12)
			sleep(l.held, time.Until(l.client.created.Add(due.Truncate(min(l.ttl/50, maxRenewalInterval)))))
		} else {
			// Near the deadline, a full backoff would leave no time for another attempt.
			sleep(l.held, min(backoff(failures), max(time.Until(l.lostAt())/4, initialBackoff)))
		}
		if l.held.Err() != nil {
			return
		}
		sent := time.Now()
		r := renewal(l.id, l.state)
		r.refusals = refused
		// Leave time for several attempts, unless the cluster is too far away for that.
		left := time.Until(l.lostAt())
		_, err := l.client.try(l.held, r, min(attemptTimeout, max(left/3, min(took*3/2, left*3/4))))
		if err != nil {
			err = l.client.checkReplaced(l.held, r, err) // ends the lease if the cluster was replaced
		}
		switch {
		case err == nil:
			failures, refused, took = 0, nil, time.Since(sent)
			l.renewed(sent)
		case errors.Is(err, ErrLeaseNotFound):
			l.end(fmt.Errorf("%w: %w", ErrLeaseLost, err))
		default:
			failures, refused = failures+1, r.refusals
			l.mu.Lock()
			l.failed = refused.explain(err)
			l.mu.Unlock()
		}
	}
}

func (l *Lease) renewed(sent time.Time) {
	if !l.alarm.Stop() {
		return // too late: the holder was already notified
	}
	l.mu.Lock()
	l.since, l.failed = sent, nil
	l.mu.Unlock()
	l.alarm.Reset(time.Until(l.lostAt()))
}

// lose notifies the holder that the lease was not renewed in time.
func (l *Lease) lose() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failed == nil { // the process was paused, or the first response is still in flight
		l.failed = context.DeadlineExceeded
	}
	l.end(fmt.Errorf("%w: it was not renewed in time: %w", ErrLeaseLost, l.failed))
}
