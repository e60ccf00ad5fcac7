package watch

import (
	"errors"
	"fmt"
	"math"

	"github.com/forkbikash/keyval/core/fsm"
)

var (
	// ErrTooMany means that a hub has reached its watch limit.
	ErrTooMany = errors.New("too many watches")
	// ErrOverShare is an [ErrTooMany] for a client that holds most of what the hub allows. The rest is
	// kept for other clients.
	ErrOverShare = fmt.Errorf("%w of one client", ErrTooMany)
)

// Limits bound the watches of a hub.
type Limits struct {
	Watches int
	Bytes   int64 // of their estimated memory; 0 means no limit
}

// Owner is the client that a group's watches count against.
type Owner struct {
	Client any    // a comparable value, such as a user or a host
	Conn   string // one of that client's connections; empty if only the client's share applies
}

// These estimates include what the APIs hold. BenchmarkManyWatches in etcdapi measures the first.
const (
	watchBytes = 768      // without its keys
	groupBytes = 16 << 10 // goroutines and buffers; charged while a group has watches
)

// A connection may hold connShare times as much as is still free, and so 80% of a hub. A client may
// hold 90%. What is left goes to the others by the same rule, so several greedy ones still leave some.
const (
	connShare   = 4
	clientShare = 9
)

// usage is an amount of what [Limits] bound.
type usage struct{ watches, bytes int64 }

func (u usage) plus(v usage) usage  { return usage{u.watches + v.watches, u.bytes + v.bytes} }
func (u usage) minus(v usage) usage { return usage{u.watches - v.watches, u.bytes - v.bytes} }

// within reports whether u is less than share times free.
func (u usage) within(share int64, free usage) bool {
	return u.watches/share < free.watches && u.bytes/share < free.bytes
}

// budget enforces the limits. It is guarded by the hub's lock.
type budget struct {
	free    usage
	conns   map[Owner]usage
	clients map[any]usage
}

func newBudget(l Limits) budget {
	if l.Bytes == 0 {
		l.Bytes = math.MaxInt64
	}
	return budget{usage{int64(l.Watches), l.Bytes}, map[Owner]usage{}, map[any]usage{}}
}

// take charges a watch to an owner, which may be nil.
func (b *budget) take(o *Owner, cost usage) error {
	if b.free.watches < cost.watches || b.free.bytes < cost.bytes {
		return ErrTooMany
	}
	if o != nil {
		conn, client := b.conns[*o], b.clients[o.Client]
		if o.Conn != "" && !conn.within(connShare, b.free) || !client.within(clientShare, b.free) {
			return ErrOverShare
		}
		b.conns[*o], b.clients[o.Client] = conn.plus(cost), client.plus(cost)
	}
	b.free = b.free.minus(cost)
	return nil
}

func (b *budget) release(o *Owner, cost usage) {
	b.free = b.free.plus(cost)
	if o != nil {
		subtract(b.conns, *o, cost)
		subtract(b.clients, o.Client, cost)
	}
}

func subtract[K comparable](held map[K]usage, key K, cost usage) {
	if held[key] = held[key].minus(cost); held[key].watches == 0 {
		delete(held, key)
	}
}

// costOf returns the cost of a watch that g does not count among its watches.
func (g *Group) costOf(keys fsm.Range) usage {
	cost := usage{1, watchBytes + g.extra + int64(len(keys.From)+len(keys.To))}
	if g.watches == 0 {
		cost.bytes += groupBytes
	}
	return cost
}
