package workload

import (
	"context"
	"fmt"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/recipes"
)

const (
	leasePrefix = "lease/"
	lockName    = "guard"
	lockPrefix  = "_locks/" + lockName + "/"
	fencedKey   = "guarded"
)

// lease keeps a key alive for a while and then lets its lease expire.
func (s *session) lease(ctx context.Context) {
	l, err := s.client.GrantLease(ctx, time.Duration(5+s.rand.IntN(10))*time.Second)
	if err != nil {
		return
	}
	key, value := leasePrefix+s.value(), s.value()
	o := s.begin()
	o.Writes = []check.Item{{Key: key, Value: value, Leased: true}}
	done, err := s.client.Put(ctx, key, []byte(value), client.WithLease(l.ID()))
	o.Revision = done.Revision
	s.end(o, err)
	select {
	case <-time.After(time.Duration(s.rand.IntN(20)) * time.Second):
	case <-l.Done():
	case <-ctx.Done():
	}
	l.Detach()
	s.w.History.AddLease(check.Lease{ID: l.ID(), Key: key, Until: l.Until().Sub(s.w.start)})
}

// lock acquires the lock, writes the guarded key a few times, and tries to release it.
func (s *session) lock(ctx context.Context) {
	l, err := recipes.Acquire(ctx, s.client, lockName, recipes.Options{TTL: time.Duration(5+s.rand.IntN(5)) * time.Second})
	if err != nil {
		return
	}
	for range 1 + s.rand.IntN(5) {
		if !s.pause(ctx) {
			break
		}
		o := s.begin()
		o.Writes = []check.Item{{Key: fencedKey, Value: fmt.Sprintf("%d#%s", l.Token(), s.value())}}
		s.commit(ctx, s.client.Txn().If(l.Held()), o)
	}
	_ = l.Release() // on failure the lock expires
}
