package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/forkbikash/keyval/client"
)

// bulkClient is the Go client of a store.
type bulkClient interface {
	get(ctx context.Context, key string, stale bool) error
	revision(ctx context.Context) (int64, error)
	put(ctx context.Context, key string, value []byte) error
	// replace puts a value in a transaction, if the key exists.
	replace(ctx context.Context, key string, value []byte) error
	// txn puts a value at all keys, in one transaction.
	txn(ctx context.Context, keys []string, value []byte) error
	// list returns the number of keys that it has read below bulkPrefix.
	list(ctx context.Context) (int, error)
	// watch returns the number of past events that it has read there, once that is bulkKeys.
	watch(ctx context.Context) (int, error)
	// watchKey calls seen for each change of a key after a revision, until it fails.
	watchKey(ctx context.Context, key string, after int64, seen func()) error
	// lease keeps a new lease alive until ctx ends. Its function reports whether there was a renewal since the
	// last call.
	lease(ctx context.Context, ttl time.Duration) (renewed func() bool, err error)
	close()
}

func dialBulk(peer, addr string) (bulkClient, error) {
	if peer == "etcd" {
		c, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}, Logger: zap.NewNop()})
		return etcdBulk{c}, err
	}
	c, err := client.New([]string{addr}, client.Options{})
	return keyvalBulk{c}, err
}

// bulkCommand makes this program run one call, so that its CPU time and memory are those of the client alone:
//
//	peers bulk-client etcd|keyval ADDR list|watch|watchers
//	peers bulk-client etcd|keyval DIR embedded
const bulkCommand = "bulk-client"

func (p plan) runBulk(ctx context.Context, peer, addr, call string) error {
	own := costs{plan: p, peer: peer}
	if call == "embedded" {
		return own.embedded(ctx, addr)
	}
	c, err := dialBulk(peer, addr)
	if err != nil {
		return err
	}
	defer c.close()
	read := c.list
	switch call {
	case "watchers":
		return own.watchers(ctx, call, c)
	case "watch":
		read = c.watch
	}
	n, err := read(ctx)
	if err == nil && n != bulkKeys {
		err = fmt.Errorf("%s has read %d keys, not %d", call, n, bulkKeys)
	}
	return err
}

type etcdBulk struct{ c *clientv3.Client }

func (e etcdBulk) close() { _ = e.c.Close() } // its calls have ended

func (e etcdBulk) get(ctx context.Context, key string, stale bool) error {
	var options []clientv3.OpOption
	if stale {
		options = append(options, clientv3.WithSerializable())
	}
	_, err := e.c.Get(ctx, key, options...)
	return err
}

func (e etcdBulk) revision(ctx context.Context) (int64, error) {
	r, err := e.c.Get(ctx, bulkPrefix)
	if err != nil {
		return 0, err
	}
	return r.Header.Revision, nil
}

func (e etcdBulk) replace(ctx context.Context, key string, value []byte) error {
	_, err := e.c.Txn(ctx).If(clientv3.Compare(clientv3.Version(key), ">", 0)).Then(clientv3.OpPut(key, string(value))).Commit()
	return err
}

func (e etcdBulk) put(ctx context.Context, key string, value []byte) error {
	_, err := e.c.Put(ctx, key, string(value))
	return err
}

func (e etcdBulk) txn(ctx context.Context, keys []string, value []byte) error {
	var puts []clientv3.Op
	for _, key := range keys {
		puts = append(puts, clientv3.OpPut(key, string(value)))
	}
	_, err := e.c.Txn(ctx).Then(puts...).Commit()
	return err
}

func (e etcdBulk) list(ctx context.Context) (int, error) {
	r, err := e.c.Get(ctx, bulkPrefix, clientv3.WithPrefix())
	if err != nil {
		return 0, err
	}
	return len(r.Kvs), nil
}

func (e etcdBulk) watch(ctx context.Context) (n int, err error) {
	for r := range e.c.Watch(ctx, bulkPrefix, clientv3.WithPrefix(), clientv3.WithRev(1)) {
		if n += len(r.Events); r.Err() != nil || n >= bulkKeys {
			return n, r.Err()
		}
	}
	return n, ctx.Err()
}

var errWatchEnded = errors.New("a watch has ended")

func (e etcdBulk) watchKey(ctx context.Context, key string, after int64, seen func()) error {
	for r := range e.c.Watch(ctx, key, clientv3.WithRev(after+1)) {
		if r.Err() != nil {
			return r.Err()
		}
		for range r.Events {
			seen()
		}
	}
	return cmp.Or(ctx.Err(), errWatchEnded)
}

func (e etcdBulk) lease(ctx context.Context, ttl time.Duration) (func() bool, error) {
	l, err := e.c.Grant(ctx, int64(ttl.Seconds()))
	if err != nil {
		return nil, err
	}
	renewals, err := e.c.KeepAlive(ctx, l.ID)
	return func() (renewed bool) {
		for len(renewals) > 0 {
			_, renewed = <-renewals
		}
		return renewed
	}, err
}

type keyvalBulk struct{ c *client.Client }

func (k keyvalBulk) close() { k.c.Close() }

func (k keyvalBulk) get(ctx context.Context, key string, stale bool) error {
	var options []client.ReadOption
	if stale {
		options = append(options, client.Stale(0))
	}
	_, err := k.c.Get(ctx, key, options...)
	return err
}

func (k keyvalBulk) revision(ctx context.Context) (int64, error) {
	_, revision, err := k.c.Count(ctx, client.Key(bulkPrefix))
	return int64(revision), err
}

func (k keyvalBulk) replace(ctx context.Context, key string, value []byte) error {
	_, err := k.c.Txn().If(client.Exists(key)).Then(client.OpPut(key, value)).Commit(ctx)
	return err
}

func (k keyvalBulk) put(ctx context.Context, key string, value []byte) error {
	_, err := k.c.Put(ctx, key, value)
	return err
}

func (k keyvalBulk) txn(ctx context.Context, keys []string, value []byte) error {
	t := k.c.Txn()
	for _, key := range keys {
		t.Then(client.OpPut(key, value))
	}
	_, err := t.Commit(ctx)
	return err
}

func (k keyvalBulk) list(ctx context.Context) (n int, err error) {
	for page, err := range k.c.List(ctx, client.Prefix(bulkPrefix)) {
		if err != nil {
			return n, err
		}
		n += len(page.Items)
	}
	return n, nil
}

func (k keyvalBulk) watch(ctx context.Context) (n int, err error) {
	for _, err := range k.c.Watch(ctx, client.Prefix(bulkPrefix), client.AfterRevision(0)) {
		if n++; err != nil || n == bulkKeys {
			return n, err
		}
	}
	return n, ctx.Err()
}

func (k keyvalBulk) watchKey(ctx context.Context, key string, after int64, seen func()) error {
	for _, err := range k.c.Watch(ctx, client.Key(key), client.AfterRevision(uint64(after))) {
		if err != nil {
			return err
		}
		seen()
	}
	return cmp.Or(ctx.Err(), errWatchEnded)
}

func (k keyvalBulk) lease(ctx context.Context, ttl time.Duration) (func() bool, error) {
	l, err := k.c.GrantLease(ctx, ttl)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, l.Detach)
	until := l.Until()
	return func() bool {
		before := until
		until = l.Until()
		return until.After(before)
	}, nil
}
