package membership

import (
	"context"
	"iter"
	"net/http"
	"sync"
	"time"
)

// stagger is how long an address may take to answer before the next is tried beside it.
const stagger = 250 * time.Millisecond

// askEach yields the result of ask for each address as it arrives. It asks the next address after a
// result, or after the given delay.
func askEach[T any](ctx context.Context, addrs []string, delay time.Duration, ask func(context.Context, string) T) iter.Seq2[string, T] {
	return func(yield func(string, T) bool) {
		var asking sync.WaitGroup
		defer asking.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		results, done := make([]T, len(addrs)), make(chan int, len(addrs))
		for started, yielded := 0, 0; yielded < len(addrs); {
			var next <-chan time.Time
			if i := started; i < len(addrs) {
				started, next = i+1, time.After(delay)
				asking.Go(func() {
					results[i] = ask(ctx, addrs[i])
					done <- i
				})
			}
			select {
			case <-next:
			case i := <-done:
				if yielded++; !yield(addrs[i], results[i]) {
					return
				}
			}
		}
	}
}

// InTurn yields addresses for a request that must go to one at a time. Packets to an old address may just
// vanish, so one that is slow to answer loses its turn. One that stays silent comes with an error.
func (c *Client) InTurn(ctx context.Context, addrs []string) iter.Seq2[string, error] {
	return askEach(ctx, addrs, stagger, func(ctx context.Context, addr string) error {
		if len(addrs) == 1 {
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
		defer cancel()
		if err := c.Call(ctx, RequestTimeout, http.MethodGet, addr, "/healthz", nil, new(struct{})); ctx.Err() != nil {
			return err
		}
		return nil // the request itself reports any other failure
	})
}
