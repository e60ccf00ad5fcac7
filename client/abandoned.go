package client

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/forkbikash/keyval/client/api"
)

// A caller that gives up on a write may then write a newer value, while the node sends the first write to the
// next leader. A node does not do that once the write's connection is closed. But a stream stays open for its
// other callers, so later writes to the same key wait until the node has answered, or the stream has ended.

// unanswered is an attempt that was left on a stream.
type unanswered struct {
	at   *endpoint
	done <-chan struct{} // see [mux.PendingError]
}

// abandonedWrites are the attempts of failed writes that nodes may still serve. Each has a channel, which is
// closed when it has ended.
type abandonedWrites struct {
	mu     sync.Mutex
	keys   map[string][]chan struct{}
	ranges map[chan struct{}][]Range // other than single keys
}

// add makes later writes to the changed keys wait until end is called.
func (a *abandonedWrites) add(changes []Range) (end func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.keys == nil {
		a.keys, a.ranges = map[string][]chan struct{}{}, map[chan struct{}][]Range{}
	}
	ended := make(chan struct{})
	for _, r := range changes {
		if r.kind == oneKey {
			a.keys[r.from] = append(a.keys[r.from], ended)
		} else {
			a.ranges[ended] = append(a.ranges[ended], r)
		}
	}
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		for _, r := range changes {
			if a.keys[r.from] = slices.DeleteFunc(a.keys[r.from], func(c chan struct{}) bool { return c == ended }); len(a.keys[r.from]) == 0 {
				delete(a.keys, r.from)
			}
		}
		delete(a.ranges, ended)
		close(ended)
	}
}

// before returns what a write must wait for.
func (a *abandonedWrites) before(changes []Range) (earlier []chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range changes {
		for ended, ranges := range a.ranges {
			if slices.ContainsFunc(ranges, r.Overlaps) {
				earlier = append(earlier, ended)
			}
		}
		if r.kind == oneKey {
			earlier = append(earlier, a.keys[r.from]...)
			continue
		}
		for key, attempts := range a.keys {
			if r.Overlaps(Key(key)) {
				earlier = append(earlier, attempts...)
			}
		}
	}
	return earlier
}

// appendChanges appends the keys that a transaction may change.
func appendChanges(changes []Range, t *api.TxnRequest) []Range {
	for _, branch := range [...][]api.Operation{t.Success, t.Failure} {
		for i := range branch {
			switch o := &branch[i]; {
			case o.Op == api.OpPut, o.Op == api.OpDelete:
				changes = append(changes, Key(o.Key))
			case o.Op == api.OpDeleteRange && o.Prefix != "":
				changes = append(changes, Prefix(o.Prefix))
			case o.Op == api.OpDeleteRange:
				changes = append(changes, Between(o.Key, o.To))
			case o.Txn != nil:
				changes = appendChanges(changes, o.Txn)
			}
		}
	}
	return changes
}

// doInOrder is [Client.doOnce] for a write that no abandoned one must replace.
func (c *Client) doInOrder(ctx context.Context, r *call) (response, error) {
	if earlier := c.abandoned.before(r.changes); len(earlier) > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout+r.extraTime)
		defer cancel()
		for _, ended := range earlier {
			select {
			case <-ended:
			case <-ctx.Done():
				return response{}, fmt.Errorf("%w: %w: the write was not sent, because an earlier one that could replace it has no answer yet", ErrUnavailable, ctx.Err())
			}
		}
	}
	a, err := c.doOnce(ctx, r)
	if err != nil { // after a success, the cluster refuses the other attempts
		for _, u := range r.unanswered {
			c.join(u.at, &u.at.callers, callSilence) // so that a frozen node's stream is ended
			end := c.abandoned.add(r.changes)
			go func() {
				<-u.done
				u.at.callers.leave()
				end()
			}()
		}
	}
	return a, err
}
