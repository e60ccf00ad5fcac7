package client

import (
	"context"
	"fmt"
	"strings"
	"sync"
)

// A caller that gives up on a write may then write a newer value, while the node sends the first write to the
// next leader. A node does not do that once the write's connection is closed. But a stream stays open for its
// other callers, so later writes to the same key wait until the node has answered, or the stream has ended.

// anyKey stands for the keys of a write that is not a put or a deletion of one key.
const anyKey = ""

// unanswered is an attempt that was left on a stream.
type unanswered struct {
	at   *endpoint
	done <-chan struct{} // see [mux.PendingError]
}

// abandonedWrites are the attempts of failed writes that nodes may still serve.
type abandonedWrites struct {
	mu sync.Mutex
	// Each channel is closed once an attempt and all earlier ones of its kind have ended.
	byKey map[string]chan struct{}
	all   chan struct{}
}

// changedKey returns the path of the key that a write changes, or anyKey.
func (c *call) changedKey() string {
	if path, _, _ := strings.Cut(c.path, "?"); strings.HasPrefix(path, "/key/") {
		return path
	}
	return anyKey
}

// add makes later writes to key wait for done, and then calls ended.
func (a *abandonedWrites) add(key string, done <-chan struct{}, ended func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byKey == nil {
		a.byKey = map[string]chan struct{}{}
	}
	beforeOfKey, beforeOfAll := a.byKey[key], a.all
	ofKey, ofAll := make(chan struct{}), make(chan struct{})
	a.byKey[key], a.all = ofKey, ofAll
	go func() {
		<-done
		ended()
		closeAfter(ofKey, beforeOfKey)
		closeAfter(ofAll, beforeOfAll)
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.byKey[key] == ofKey {
			delete(a.byKey, key)
		}
		if a.all == ofAll {
			a.all = nil
		}
	}()
}

func closeAfter(c, earlier chan struct{}) {
	if earlier != nil {
		<-earlier
	}
	close(c)
}

// before returns what a write to key must wait for. Either may be nil.
func (a *abandonedWrites) before(key string) [2]chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if key == anyKey {
		return [2]chan struct{}{a.all}
	}
	return [2]chan struct{}{a.byKey[key], a.byKey[anyKey]}
}

// doInOrder is [Client.doOnce] for a write that no abandoned one must replace.
func (c *Client) doInOrder(ctx context.Context, r *call) (response, error) {
	key := r.changedKey()
	if earlier := c.abandoned.before(key); earlier != [2]chan struct{}{} {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout+r.extraTime)
		defer cancel()
		for _, ended := range earlier {
			if ended == nil {
				continue
			}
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
			c.abandoned.add(key, u.done, u.at.callers.leave)
		}
	}
	return a, err
}
