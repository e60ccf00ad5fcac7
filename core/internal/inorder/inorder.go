// Package inorder lets writes be pipelined without losing their order. Each is started once the one before it is
// queued: on a follower in the stream to the leader, and on the leader for the log. Those queues are first in,
// first out for a write whose context comes from [NewContext].
package inorder

import (
	"context"
	"sync"
)

const (
	// Header is in the response to a follower's stream if the leader understands [Field].
	Header = "Keyval-In-Order"
	// Field is the first field of an operation that must not overtake the previous one that had it.
	Field = "\n" + Header + ": true"
)

type key struct{}

// NewContext returns the context for one write. Queued is called at most once, when no write that starts later
// can overtake it. It is not called if the write fails before that.
func NewContext(ctx context.Context, queued func()) context.Context {
	return context.WithValue(ctx, key{}, sync.OnceFunc(queued))
}

// FromContext returns the function to call once a write is queued, or nil if its order does not matter.
func FromContext(ctx context.Context) (queued func()) {
	queued, _ = ctx.Value(key{}).(func())
	return queued
}
