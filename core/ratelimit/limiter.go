package ratelimit

import (
	"fmt"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// Client is who is counted: a user by id, or a network where nobody has to log in.
type Client struct {
	User uint64
	From netip.Prefix
}

// At is the client at an address. Of IPv6, one has the first 64 bits for itself. The zero
// address is one client, too.
func At(a netip.Addr) Client {
	bits := 64
	if a = a.Unmap(); a.Is4() {
		bits = 32
	}
	from, _ := a.Prefix(bits) // the zero address has none
	return Client{From: from}
}

// Limits of each client. 0 is any number.
type Limits struct{ PerSecond, AtOnce uint64 }

// Kind is what a place is taken for. Watches go on for as long as their clients like, so they
// have places of their own: else whoever has them all could not even raise the limit.
type Kind int

// The kinds of places.
const (
	Request Kind = iota
	Watch
	kinds
)

// ExceededError says that a client has sent too much. Nothing was begun.
type ExceededError struct {
	// After is when to try again.
	After time.Duration
	// Limit is the one that was met, and AtOnce says which of the two it is.
	Limit  uint64
	AtOnce bool
}

func (e *ExceededError) Error() string {
	if e.AtOnce {
		return fmt.Sprintf("more than %d requests from this client are in flight", e.Limit)
	}
	return fmt.Sprintf("this client sent more than %d requests a second", e.Limit)
}

// Limiter counts the requests of clients. The zero value is ready, and safe for concurrent
// use.
type Limiter struct {
	mu      sync.Mutex
	clients map[Client]*client
	sweepAt int // clients
}

// client has a bucket of tokens, one for each request. It holds as many as the limit of a
// second, so who was quiet may send them all together.
type client struct {
	tokens   *rate.Limiter
	underWay [kinds]uint64
}

// Place is that of a request under way. The zero value is none.
type Place struct {
	limiter *Limiter
	client  *client
	kind    Kind
}

// Begin counts a request, and takes a place for it that [Place.End] gives back. The error is
// an [*ExceededError].
func (l *Limiter) Begin(who Client, kind Kind, limits Limits) (Place, error) {
	if limits == (Limits{}) {
		return Place{}, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.find(who)
	if limits.AtOnce > 0 && c.underWay[kind] >= limits.AtOnce {
		return Place{}, &ExceededError{After: time.Second, Limit: limits.AtOnce, AtOnce: true}
	}
	if limits.PerSecond > 0 {
		if wait := c.take(limits.PerSecond); wait > 0 {
			return Place{}, &ExceededError{After: wait, Limit: limits.PerSecond}
		}
	}
	c.underWay[kind]++
	return Place{l, c, kind}, nil
}

// End gives the place back.
func (p Place) End() {
	if p.limiter == nil {
		return
	}
	p.limiter.mu.Lock()
	defer p.limiter.mu.Unlock()
	p.client.underWay[p.kind]--
}

// take takes a token, or says how long there will be none.
func (c *client) take(perSecond uint64) time.Duration {
	now, limit := time.Now(), rate.Limit(perSecond)
	if c.tokens == nil || c.tokens.Limit() != limit {
		c.tokens = rate.NewLimiter(limit, int(perSecond)) //nolint:gosec // no limit is near what an int holds
	}
	r := c.tokens.ReserveN(now, 1)
	wait := r.DelayFrom(now)
	if wait > 0 {
		r.CancelAt(now)
	}
	return wait
}

// sweepFrom is how many clients there must be before those are looked for that are gone.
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

// sweep forgets who has nothing under way and all tokens, which is to be new again. So there
// are hardly more than twice as many as were seen in a second.
func (l *Limiter) sweep() {
	now := time.Now()
	for who, c := range l.clients {
		if c.underWay == [kinds]uint64{} && (c.tokens == nil || c.tokens.TokensAt(now) >= float64(c.tokens.Burst())) {
			delete(l.clients, who)
		}
	}
	l.sweepAt = max(sweepFrom, 2*len(l.clients))
}
