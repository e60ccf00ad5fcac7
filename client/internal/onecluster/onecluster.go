// Package onecluster keeps a series of calls within one cluster.
//
// When any of its calls finds that the cluster was replaced, a client moves on to the new one. A
// revision that another goroutine has just read would mean something else there.
package onecluster

import (
	"context"
	"sync/atomic"
)

type key struct{}

// Context returns a context whose calls must all go to the same cluster as the first.
func Context(parent context.Context) context.Context {
	return context.WithValue(parent, key{}, new(atomic.Value))
}

// Allows reports whether a call with ctx may go to the cluster that the given pointer identifies.
func Allows(ctx context.Context, cluster any) bool {
	first, ok := ctx.Value(key{}).(*atomic.Value)
	return !ok || first.CompareAndSwap(nil, cluster) || first.Load() == cluster
}
