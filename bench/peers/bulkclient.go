package main

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/forkbikash/keyval/client"
)

// bulkClient is the Go client of a store.
type bulkClient interface {
	put(ctx context.Context, key string, value []byte) error
	// txn puts a value at all keys, in one transaction.
	txn(ctx context.Context, keys []string, value []byte) error
	// list returns the number of keys that it has read below bulkPrefix.
	list(ctx context.Context) (int, error)
	// watch returns the number of past events that it has read there, once that is bulkKeys.
	watch(ctx context.Context) (int, error)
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

// bulkCommand makes this program run one call, so that its CPU time is that of the client alone:
//
//	peers bulk-client etcd|keyval ADDR list|watch
const bulkCommand = "bulk-client"

func runBulk(ctx context.Context, peer, addr, call string) error {
	c, err := dialBulk(peer, addr)
	if err != nil {
		return err
	}
	defer c.close()
	read := c.list
	if call == "watch" {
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

type keyvalBulk struct{ c *client.Client }

func (k keyvalBulk) close() { k.c.Close() }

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
