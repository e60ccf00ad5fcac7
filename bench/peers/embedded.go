package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"

	"github.com/forkbikash/keyval/apps/keyval/embedded"
	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

// startEmbedded starts a node in this process, and returns its client. The node runs until the process exits.
func startEmbedded(ctx context.Context, peer, dir string) (bulkClient, error) {
	addrs, err := fleet.FreeAddrs(2)
	if err != nil {
		return nil, err
	}
	if peer == "keyval" {
		node, err := embedded.Start(ctx, embedded.Config{Dir: dir, HTTPAddr: addrs[0], RaftAddr: addrs[1]})
		if err != nil {
			return nil, err
		}
		return keyvalBulk{node.Client()}, nil
	}
	c := embed.NewConfig()
	clients, peers := []url.URL{{Scheme: "http", Host: addrs[0]}}, []url.URL{{Scheme: "http", Host: addrs[1]}}
	c.Dir, c.LogLevel = dir, "error"
	c.ListenClientUrls, c.AdvertiseClientUrls, c.ListenPeerUrls, c.AdvertisePeerUrls = clients, clients, peers, peers
	c.InitialCluster = c.InitialClusterFromName(c.Name)
	node, err := embed.StartEtcd(c)
	if err != nil {
		return nil, err
	}
	select {
	case <-node.Server.ReadyNotify():
		return etcdBulk{v3client.New(node.Server)}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// embedded measures the calls of a node in this process. Their CPU time includes the client's.
func (c costs) embedded(ctx context.Context, dir string) error {
	client, err := startEmbedded(ctx, c.peer, dir)
	if err != nil {
		return err
	}
	if err := fillBulk(ctx, client, keys); err != nil {
		return err
	}
	value := make([]byte, valueSize)
	for _, call := range []struct {
		what    string
		callers int
		do      func(key string) error
	}{
		// Lone calls come first, because concurrent ones may change how a client connects.
		{"get", 1, func(key string) error { return client.get(ctx, key, false) }},
		{"stale-get", 1, func(key string) error { return client.get(ctx, key, true) }},
		{"put", 4, func(key string) error { return client.put(ctx, key, value) }},
		{"txn", 4, func(key string) error { return client.replace(ctx, key, value) }},
	} {
		var calls atomic.Int64
		before, end := fleet.CPUOf(os.Getpid()), time.Now().Add(c.duration)
		err := concurrently(call.callers, func(int) (err error) {
			for ; err == nil && time.Now().Before(end); calls.Add(1) {
				err = call.do(bulkKey(rand.IntN(keys)))
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", call.what, err)
		}
		c.report("embedded-"+call.what, us(fleet.CPUOf(os.Getpid())-before)/float64(calls.Load()), "CPU-µs")
	}
	return c.watchers(ctx, "embedded-watchers", client)
}

// concurrently calls f in n goroutines, with their numbers.
func concurrently(n int, f func(i int) error) error {
	errs := make([]error, n)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { errs[i] = f(i) })
	}
	all.Wait()
	return errors.Join(errs...)
}
