package ratelimit

import (
	"fmt"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// Client identifies a client: by user id, or by network if it is not authenticated.
type Client struct {
	User uint64
	From netip.Prefix
}

// At returns the client for an address. IPv6 addresses are grouped by their /64 prefix. The zero
// address counts as one client.
func At(a netip.Addr) Client {
	bits := 64
	if a = a.Unmap(); a.Is4() {
		bits = 32
	}
	from, _ := a.Prefix(bits) // the zero address has none
	return Client{From: from}
}

// Limits are the limits for each client. Zero means unlimited.
type Limits struct{ PerSecond, AtOnce uint64 }

// Kind is the type of a concurrency slot. Watches stay open indefinitely, so they are counted
// separately. Otherwise a client whose watches used all its slots could not even raise the limit.
type Kind int

// The kinds of slots.
const (
	Request Kind = iota
	Watch
	kinds
)

// ExceededError means that a client has exceeded a limit. The request was not started.
type ExceededError struct {
	// After is when to try again.
	After time.Duration
	// Limit is the limit that was reached. AtOnce is true if it is the concurrency limit.
	Limit  uint64
	AtOnce bool
}

func (e *ExceededError) Error() string {
	if e.AtOnce {
		return fmt.Sprintf("more than %d requests from this client are in flight", e.Limit)
	}
	return fmt.Sprintf("this client sent more than %d requests per second", e.Limit)
}

// Limiter counts the requests of clients. The zero value is ready, and safe for concurrent
// use.
type Limiter struct {
	mu      sync.Mutex
	clients map[Client]*client
	sweepAt int // number of clients that triggers the next sweep
	refused uint64
}

// Refused returns the number of requests that have exceeded a limit.
func (l *Limiter) Refused() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.refused
}

// client has a token bucket with one token per request. The burst is one second's limit, so an idle
// client may send that many at once.
type client struct {
	tokens   *rate.Limiter
	inFlight [kinds]uint64
}

// Place is the concurrency slot of a request in flight. The zero value holds none.
type Place struct {
	limiter *Limiter
	client  *client
	kind    Kind
}

// Begin counts a request and takes a slot for it, which [Place.End] releases. The error is an
// [*ExceededError].
func (l *Limiter) Begin(who Client, kind Kind, limits Limits) (Place, error) {
	if limits == (Limits{}) {
		return Place{}, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.find(who)
	if limits.AtOnce > 0 && c.inFlight[kind] >= limits.AtOnce {
		l.refused++
		return Place{}, &ExceededError{After: time.Second, Limit: limits.AtOnce, AtOnce: true}
	}
	if limits.PerSecond > 0 {
		if wait := c.take(limits.PerSecond); wait > 0 {
			l.refused++
			return Place{}, &ExceededError{After: wait, Limit: limits.PerSecond}
		}
	}
	c.inFlight[kind]++
	return Place{l, c, kind}, nil
}

// End releases the slot.
func (p Place) End() {
	if p.limiter == nil {
		return
	}
	p.limiter.mu.Lock()
	defer p.limiter.mu.Unlock()
	p.client.inFlight[p.kind]--
}

// take takes a token, or returns how long it will be until one is available.
func (c *client) take(perSecond uint64) time.Duration {
	now, limit := time.Now(), rate.Limit(perSecond)
	if c.tokens == nil || c.tokens.Limit() != limit {
		c.tokens = rate.NewLimiter(limit, int(perSecond))
	}
	r := c.tokens.ReserveN(now, 1)
	wait := r.DelayFrom(now)
	if wait > 0 {
		r.CancelAt(now)
	}
	return wait
}

// sweepFrom is the minimum number of clients before idle ones are swept.
const sweepFrom = 1024

func (l *Limiter) find(who Client) *client {
	if c := l.clients[who]; c != nil {
		return c
	}
	if l.clients == nil {
		l.clients, l.sweepAt = map[Client]*client{}, sweepFrom
	}
	if len(l.clients) >= l.sweepAt {
		l.sweep()
	}
	c := &client{}
	l.clients[who] = c
	return c
}

// sweep drops the clients with nothing in flight and a full bucket, which are the same as new ones.
// That keeps the map to about twice the number of clients seen in a second.
func (l *Limiter) sweep() {
	now := time.Now()
	for who, c := range l.clients {
		if c.inFlight == [kinds]uint64{} && (c.tokens == nil || c.tokens.TokensAt(now) >= float64(c.tokens.Burst())) {
			delete(l.clients, who)
		}
	}
	l.sweepAt = max(sweepFrom, 2*len(l.clients))
}
