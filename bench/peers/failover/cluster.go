package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/forkbikash/keyval/bench/peers/internal/servers"
)

// A cluster is a running store.
type cluster struct {
	store
	servers.Cluster
	client *clientv3.Client // of all members
}

// open starts the members, and returns when all of them serve reads. Call close even if it fails.
func (c *cluster) open(ctx context.Context, parent string, nodes int) (err error) {
	if c.Dir, err = os.MkdirTemp(parent, "keyval-failover-"); err != nil {
		return err
	}
	if err := c.Open(ctx, nodes, append(slices.Clip(c.command), servers.LargeQuota)...); err != nil {
		return err
	}
	// With gRPC's default backoff, the client might still avoid the victim of one fault during the next.
	c.client, err = c.Dial(c.Endpoints(), servers.Reconnect(200*time.Millisecond), grpc.WithChainUnaryInterceptor(notePeer))
	return err
}

func (c *cluster) close() error {
	if c.client != nil {
		_ = c.client.Close() // its calls have ended
	}
	c.KillAll()
	return os.RemoveAll(c.Dir)
}

// restart starts a member that has exited, and waits until it has caught up.
func (c *cluster) restart(ctx context.Context, i int) error {
	if err := c.Nodes[i].Start(); err != nil {
		return err
	}
	return c.AwaitMember(ctx, i)
}

// fill writes size bytes of random values, and waits until all members have them.
func (c *cluster) fill(ctx context.Context, size int64) error {
	const valueSize, batch = 10_000, 100
	value := make([]byte, valueSize)
	for written := int64(0); written < size; written += valueSize * batch {
		puts := make([]clientv3.Op, batch)
		for i := range puts {
			_, _ = rand.Read(value) // it never fails
			puts[i] = clientv3.OpPut(fmt.Sprintf("data/%d/%d", written, i), string(value))
		}
		err := c.Await(ctx, "a write", 50*time.Millisecond, func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, callTimeout)
			defer cancel()
			_, err := c.client.Txn(ctx).Then(puts...).Commit()
			return err
		})
		if err != nil {
			return err
		}
	}
	return c.AwaitAll(ctx)
}
